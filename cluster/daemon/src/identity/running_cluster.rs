//! How `init` and `restore` find out that a server's cluster is running, so that they do not begin
//! a second one beside it.
//!
//! They ask the servers in their options, but the cluster may have grown since those were written,
//! or may have replaced all of them. So they also listen at the server's address for a moment,
//! where the other members keep calling.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Mutex, Persister};
use wire::{Introduction, Verdict};

use super::disk::DiskSummary;
use super::rules::Handshake;
use super::stored::{Founders, Stored};
use crate::config::Config;
use crate::membership::join::{UsedCluster, find_used_cluster};
use crate::server::lone_server;
use crate::server::resources::{bind, server_options};

/// How long a command listens. Running servers try to reach a missing member at least once a
/// second.
const LISTEN_TIME: Duration = Duration::from_millis(1500);

/// A command listens up to this long if a connection is open, as its handshake may be slow.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(5);

/// Looks for a cluster that may have executed requests. Only asks if it cannot listen.
pub(super) fn find_running_cluster(config: &Config) -> anyhow::Result<Option<UsedCluster>> {
    if let Some(cluster) = find_used_cluster(config)? {
        return Ok(Some(cluster));
    }

    // If the system chooses the port, no other server can know the address.
    let has_fixed_port = config.listen.iter().all(|address| address.port() != 0);
    let Some(listener) = bind(&config.listen).ok().filter(|_| has_fixed_port) else {
        return Ok(None);
    };
    let callers = Arc::new(Callers {
        own: Stored::new(&config.name, config.id, config.members.keys(), None),
        with_data: Mutex::default(),
    });

    // A peer that has just been filled ends the wait too, because its command has listened already.
    let began = labrt::now();
    let introduction = Arc::clone(&callers) as _;
    lone_server::answer_handshakes(server_options(config), introduction, &listener, |endpoint| {
        let has_caller = endpoint.incoming_connections() > 0;
        let limit = if has_caller { LISTEN_TIME_MAX } else { LISTEN_TIME };
        Ok(callers.with_data.lock().is_some() || began.elapsed() >= limit)
    })?;

    let member = callers.with_data.lock().take().filter(Handshake::is_from_used_cluster);
    Ok(member.map(|Handshake { stored, .. }| UsedCluster {
        server: stored.id,
        initial_state: stored.initial_state(),
    }))
}

/// Refuses every server, as an empty data directory would, and notes one that has data.
struct Callers {
    own: Stored,
    with_data: Mutex<Option<Handshake>>,
}

impl Introduction for Callers {
    fn facts(&self, _peer: u32, refusal: Option<&str>) -> Vec<u8> {
        let empty_disk = DiskSummary::of(&Persister::new());
        let mut handshake = Handshake::new(&self.own, empty_disk, &Founders::new());
        handshake.refusal = refusal.map(str::to_owned);
        serde_json::to_vec(&handshake).unwrap_or_default()
    }

    fn judge(&self, _from: u32, handshake: &[u8], _is_connected: bool) -> Verdict {
        if let Ok(handshake) = serde_json::from_slice::<Handshake>(handshake)
            && handshake.has_data
        {
            self.with_data.lock().get_or_insert(handshake);
        }
        Verdict::Refused(format!("server {} has not started yet", self.own.id))
    }
}
