//! The functions for programs that assemble their server by hand, as earlier releases required.
//!
//! New programs use [`App`](crate::App) or [`host`](crate::host) instead. Each function here adds
//! one capability to the one before it, and all of them end in [`open_resources`].

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

use super::resources::{Runner, Site, open_resources};
use crate::config::{Config, Founding};
use crate::membership::group::Group;

/// The resources of a server: its connections, its disk and its port.
#[derive(Debug)]
pub struct Ground {
    /// The connections to the other servers. Requests are accepted after [`wire::Endpoint::serve`].
    pub endpoint: wire::Endpoint,
    /// The options for [`rsm::Rsm::start`]. They hold a `ClientEnd` for each server, this server's
    /// number in Raft, and its disk.
    pub options: rsm::Options,
    /// The port for clients and servers. Pass it to [`wire::Endpoint::listen`], or to a front end
    /// with several protocols.
    pub listener: TcpListener,
    /// The members, for a cluster whose membership can change: see [`Group::directory`].
    pub group: Arc<Group>,
}

/// Opens the data directory and the port, and starts to connect to the other servers.
///
/// `deadlines` lists, by `Service.Method`, the RPCs that may take longer than the usual 2 s.
///
/// # Errors
/// [`Unfit`](crate::identity::Unfit) if the data belongs to another server. Others if the data is
/// damaged, belongs to a newer build or is in use, or if an address or a thread is not available.
/// The data is then unchanged.
///
/// The other servers may later reveal that this one must not take part in the cluster. It must then
/// stop ([`wire::Endpoint::unfit`]).
///
/// A server that has an empty directory and lists only itself first listens for 3 s. If a server
/// with data calls it during that time, it belongs to a cluster that has since grown, and it waits
/// for a majority of that cluster.
pub fn open(
    config: &Config,
    after_sync: wal::AfterSync,
    deadlines: BTreeMap<String, Duration>,
) -> anyhow::Result<Ground> {
    open_with(config, Founding::default(), after_sync, deadlines)
}

/// [`open`] with a choice of the servers that may bootstrap a cluster.
///
/// # Errors
/// Those of [`open`].
pub fn open_with(
    config: &Config,
    founding: Founding,
    after_sync: wal::AfterSync,
    deadlines: BTreeMap<String, Duration>,
) -> anyhow::Result<Ground> {
    let Site { endpoint, options, listener, group } =
        open_site(config, founding, after_sync, deadlines)?;
    let listener = listener.into_std().context("a simulated server must call open_site")?;
    Ok(Ground { endpoint, options, listener, group })
}

/// [`open_with`] that also works in a simulation.
///
/// # Errors
/// Those of [`open`].
pub fn open_site(
    config: &Config,
    founding: Founding,
    after_sync: wal::AfterSync,
    deadlines: BTreeMap<String, Duration>,
) -> anyhow::Result<Site> {
    open_resources(config, founding, after_sync, deadlines, Runner::Program)
}
