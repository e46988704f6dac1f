//! How `init` and `restore` find out that a server's cluster is running, so that they do not begin
//! a second one beside it.
//!
//! They ask the servers in their options, but the cluster may have grown since those were written,
//! or may have replaced all of them. So they also listen at the server's address for a moment,
//! where the other members keep calling.

use std::sync::Arc;
use std::time::Duration;

use crate::config::Config;
use crate::identity::{Callers, UsedCluster};
use crate::membership::join::find_used_cluster;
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
    let callers = Arc::new(Callers::new(config));

    // A peer that has just been filled ends the wait too, because its command has listened already.
    let began = labrt::now();
    let introduction = Arc::clone(&callers) as _;
    lone_server::answer_handshakes(server_options(config), introduction, &listener, |endpoint| {
        let has_caller = endpoint.incoming_connections() > 0;
        let limit = if has_caller { LISTEN_TIME_MAX } else { LISTEN_TIME };
        Ok(callers.has_one_with_data() || began.elapsed() >= limit)
    })?;
    Ok(callers.used_cluster())
}
