//! Starts a server inside another program, such as a test, which runs the front end itself.
//!
//! These are the entry points of earlier releases. New programs call [`crate::command::run`].
//! A [`Ground`] holds a server's open resources: its connections, its disk and its port. A [`Site`]
//! is the same, except that its port may be simulated.

use std::sync::Arc;

use anyhow::Context as _;
use daemon::config::Founding;
use daemon::{Ground, Process, Site, host, listen};

use super::Kvd;
use crate::config::Config;
use crate::front::{Front, Limits};
use crate::service::Service;
use crate::stats::Stats;

/// Starts a server, which answers clients once [`Front::run`] is called.
pub fn start(config: &Config, limits: Limits) -> anyhow::Result<(Front, Arc<Service>)> {
    start_with(config, Founding::default(), limits)
}

/// [`start`] with a choice of the servers that may bootstrap a cluster.
pub fn start_with(
    config: &Config,
    founding: Founding,
    limits: Limits,
) -> anyhow::Result<(Front, Arc<Service>)> {
    let (kvd, Site { endpoint, options, listener, group, .. }) =
        host::open(Kvd::default(), &config.server, &founding.into())?;
    let listener = listener.into_std().context("a simulated server has no front end")?;
    start_on(config, limits, kvd.stats, Ground { endpoint, options, listener, group })
}

/// [`start`] with connections and a disk that are already open, such as those of a test.
pub fn start_on(
    config: &Config,
    limits: Limits,
    stats: Arc<Stats>,
    ground: Ground,
) -> anyhow::Result<(Front, Arc<Service>)> {
    let Ground { options, listener, group, .. } = ground;
    let monitoring = config.metrics.as_deref().map(listen).transpose()?;
    let server = host::start(Kvd::from_config(config, stats), &config.server, &group, options)?;
    host::supervise_in_background(&server, &config.server, &group, server.port_adder());
    let service = Arc::clone(&server.service);
    Ok((Front::new(Arc::clone(&service), limits, listener, monitoring)?, service))
}

/// Runs a server without a front end until it stops. `started` gets the running server.
pub fn run_without_front(
    config: &Config,
    founding: Founding,
    process: &Process,
    started: impl FnOnce(&Arc<Service>),
) -> anyhow::Result<()> {
    let kvd = Kvd::from_config(config, Arc::default());
    host::run(kvd, &config.server, founding.into(), process, |server| started(&server.service))
}
