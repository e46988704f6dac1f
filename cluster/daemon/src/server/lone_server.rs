//! Lets a cluster find a server whose options list only itself.
//!
//! Such a server may be the first one of a cluster that has grown since. With an empty data
//! directory it knows nobody to call, so it answers the handshakes of others before its program has
//! started. Connections in any other protocol than [`wire`]'s are closed meanwhile.

use std::sync::Arc;
use std::time::Duration;

use labrt::net::Listener;
use wire::{Endpoint, Introduction};

use crate::advice::Advice;
use crate::identity::Identity;

/// The interval at which the server checks whether it may stop waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the server's data directory belongs to a cluster, and logs each new piece of advice.
pub(super) fn wait_for_cluster(
    identity: &Arc<Identity>,
    options: wire::Options,
    listener: &Listener,
) -> anyhow::Result<()> {
    // After `init` or `restore`, the server bootstraps its cluster in this call.
    if identity.waits_for().is_none() {
        return Ok(());
    }

    let mut last_advice = Advice::Wait;
    answer_handshakes(options, Arc::clone(identity) as _, listener, |_| {
        let Some(objection) = identity.waits_for() else { return Ok(true) };
        if let Some(problem) = identity.reason_to_exit() {
            return Err(problem);
        }
        if objection.advice != last_advice && objection.advice != Advice::Wait {
            let text = objection.give();
            log::warn!(target: "server", "{text}");
            last_advice = objection.advice;
        }
        Ok(false)
    })
}

/// Answers handshakes at `listener` until `is_done` returns true or fails. The listener can be used
/// again afterwards.
pub(crate) fn answer_handshakes(
    options: wire::Options,
    introduction: Arc<dyn Introduction>,
    listener: &Listener,
    mut is_done: impl FnMut(&Endpoint) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let endpoint = Endpoint::introduced(options.clone(), introduction)?;
    // Setting the members, even to the same ones, also lets unlisted servers call.
    endpoint.set_members(&options.members);
    endpoint.listen_on(listener.try_clone()?)?;

    while !is_done(&endpoint)? {
        labrt::sleep(POLL_INTERVAL);
    }

    endpoint.stop();
    labrt::sleep(POLL_INTERVAL); // until the endpoint accepts no more connections
    Ok(())
}
