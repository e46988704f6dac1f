//! The loop of every running server, and its end.

use std::time::Duration;

use labrt::net::Listener;
use raft::Raft;
use rsm::{Rsm, StateMachine};

use crate::address::OwnAddress;
use crate::config::Config;
use crate::group::Group;
use crate::process::Process;

/// The interval at which a server looks at itself.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Looks after a server until it stops: saves its members, and stops it if the other servers know
/// why it must not take part.
///
/// `duties` is called every 100 ms. It gets a further port if the server has got another address.
pub fn watch<S: StateMachine>(
    config: &Config,
    group: &Group,
    rsm: &Rsm<S>,
    mut duties: impl FnMut(Option<Listener>),
) {
    let mut address = OwnAddress::new(config);
    while !rsm.raft().state().is_stopped() {
        if group.endpoint.unfit().is_some() {
            rsm.kill();
        }
        group.look(rsm.raft());
        duties(address.follow(group));
        labrt::sleep(WATCH_INTERVAL);
    }
}

/// Closes the connections of a server that has stopped, and saves the end of its log.
///
/// # Errors
/// The reason why it has stopped, unless `process` was asked to.
pub fn finish(group: &Group, raft: &Raft, process: &Process) -> anyhow::Result<()> {
    group.endpoint.stop();
    group.finish(raft);
    if let Some(problem) = group.unfit() {
        return Err(problem);
    }
    anyhow::ensure!(process.is_stopping(), "this server has stopped: the log above has the reason");
    Ok(())
}
