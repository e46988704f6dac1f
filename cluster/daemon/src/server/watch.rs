//! The monitoring loop of every running server, and its shutdown.

use std::time::Duration;

use labrt::Instant;
use labrt::net::Listener;
use log::{info, warn};
use raft::{Raft, Term};
use rsm::{Rsm, StateMachine};

use crate::config::Config;
use crate::process::Process;
use crate::server::group::Group;
use crate::server::own_address::OwnAddress;

/// The interval at which a server checks its own state.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

const DAY: Duration = Duration::from_hours(24);

/// The log warns once a day if the server's certificate expires within this many days.
const CERTIFICATE_WARNING_DAYS: u32 = 30;

/// Supervises a server until it stops: saves its members, and stops it if the other servers reveal
/// that it must not take part in the cluster.
///
/// `on_tick` is called every 100 ms. If the server's address has changed, `on_tick` receives a
/// listener at the new address, and should accept connections there too.
pub fn watch<S: StateMachine>(
    config: &Config,
    group: &Group,
    rsm: &Rsm<S>,
    mut on_tick: impl FnMut(Option<Listener>),
) {
    let mut address = OwnAddress::new(config);
    let mut status_log = StatusLog::default();
    while !rsm.raft().state().is_stopped() {
        // A handshake has shown that this server has the wrong data directory, or was removed.
        if group.endpoint.unfit().is_some() {
            rsm.kill();
        }
        group.look(rsm.raft());
        status_log.log_leader_change(group, rsm.raft());
        status_log.log_role_change(group);
        status_log.warn_about_certificate(group);
        on_tick(address.follow(group));
        labrt::sleep(WATCH_INTERVAL);
    }
}

/// What the log has last said about this server. A leader that lasts less than [`WATCH_INTERVAL`]
/// may be missed, which shows as a gap in the terms.
#[derive(Default)]
struct StatusLog {
    leader: Option<Leader>,
    is_learner: bool,
    certificate_warning: Option<CertificateWarning>,
}

#[derive(Clone, Copy, PartialEq)]
struct Leader {
    id: u32,
    term: Term,
}

struct CertificateWarning {
    logged_at: Instant,
    had_expired: bool,
}

impl StatusLog {
    fn log_leader_change(&mut self, group: &Group, raft: &Raft) {
        let term = raft.state().term;
        let leader = group.leader(raft).map(|id| Leader { id, term });
        if leader == self.leader {
            return;
        }

        if let Some(Leader { id, .. }) = leader {
            let own = if id == group.id { " (this server)" } else { "" };
            info!(target: "server", "server {id}{own} is the leader in term {}", term.get());
        } else if let Some(Leader { id, .. }) = self.leader
            && !raft.state().is_stopped()
        {
            info!(target: "server", "lost the leader, server {id}: waiting for an election");
        }
        self.leader = leader;
    }

    fn log_role_change(&mut self, group: &Group) {
        let is_learner = group.is_learner();
        if is_learner && !self.is_learner {
            info!(target: "server", "this server has no vote until `member promote`");
        } else if !is_learner && self.is_learner {
            info!(target: "server", "this server is no longer a learner");
        }
        self.is_learner = is_learner;
    }

    /// Warns daily if the certificate expires soon, and immediately when it has expired.
    fn warn_about_certificate(&mut self, group: &Group) {
        let Some(time_left) = group.certificate_time_left() else { return };
        if time_left >= DAY * CERTIFICATE_WARNING_DAYS {
            return;
        }
        let has_expired = time_left.is_zero();
        if let Some(last) = &self.certificate_warning
            && last.logged_at.elapsed() < DAY
            && last.had_expired == has_expired
        {
            return;
        }

        self.certificate_warning =
            Some(CertificateWarning { logged_at: labrt::now(), had_expired: has_expired });
        let state = if has_expired {
            "has expired".to_owned()
        } else {
            format!("expires in {} hours", time_left.as_secs() / 3600)
        };
        warn!(
            target: "server",
            "the certificate of this server {state}: remove it from the directory of the \
             authority, together with client.pem if that is as old, and run `certs` again. Then \
             install the new files, and restart the server"
        );
    }
}

/// Closes the connections of a server that has stopped, and saves the end of its log.
///
/// # Errors
/// The reason why the server has stopped, unless `process` was asked to stop it.
pub fn finish(group: &Group, raft: &Raft, process: &Process) -> anyhow::Result<()> {
    group.endpoint.stop();
    group.finish(raft);
    if let Some(problem) = group.unfit() {
        return Err(problem);
    }
    anyhow::ensure!(process.is_stopping(), "this server has stopped: the log above has the reason");
    Ok(())
}
