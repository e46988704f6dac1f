//! The periodic work that the framework does for a running program, about every 100 ms.
//!
//! Every server follows changes of its address, and repairs damaged files. A leader has two further
//! duties: it writes an entry in its own term even if no client does, and it gives up its
//! leadership if its disk is full.

use std::collections::BTreeMap;
use std::time::Duration;

use labrt::Instant;
use labrt::net::Listener;
use log::warn;
use raft::ServerId;

use crate::config::Config;
use crate::peer::Role;
use crate::server::group::Group;
use crate::server::repair::Repair;
use crate::server::running::Running;
use crate::server::watch::watch;

/// The minimum interval between attempts of a leader with a full disk to transfer its leadership.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(3);

/// Does the periodic work of a server until it stops. If the server's address changes, `add_port`
/// receives a listener at the new one.
pub(super) fn supervise<R: Running>(
    running: &R,
    config: &Config,
    group: &Group,
    add_port: impl Fn(Listener),
) {
    let raft = running.rsm().raft();
    let mut duties = LeaderDuties { running, group, next_handover: labrt::now() };
    let mut repair = Repair::default();

    watch(config, group, running.rsm(), |new_listener| {
        if let Some(listener) = new_listener {
            add_port(listener);
        }
        running.tick();
        repair.poll(running, group);
        if raft.state().is_leader() {
            // Until a new leader has committed an entry, its state is stale and it cannot recover
            // other servers (§5.4.2). There may be no client to write one.
            running.rsm().write_first_entry_of_term();
            duties.hand_over_if_disk_is_full();
        }
    });
}

/// The work that a server does only while it is the leader.
struct LeaderDuties<'a, R> {
    running: &'a R,
    group: &'a Group,
    /// The earliest time for the next attempt to transfer the leadership.
    next_handover: Instant,
}

impl<R: Running> LeaderDuties<'_, R> {
    /// Transfers the leadership to a voter with free disk space, if this server has none.
    fn hand_over_if_disk_is_full(&mut self) {
        if labrt::now() < self.next_handover {
            return;
        }

        // The program ranks the servers that have space, but only if its own disk is full.
        let ranks = self.running.successors();
        let peers = self.group.peers();
        let voters: Vec<u32> =
            peers.iter().filter(|peer| peer.role == Role::Voter).map(|peer| peer.number).collect();
        let Some(next_leader) = successor(&voters, &ranks) else { return };

        self.next_handover = labrt::now() + HANDOVER_INTERVAL;
        warn!(target: "server", "the disk is full, and others have space: transferring leadership");
        // If the transfer fails, this server stays the leader and tries again.
        let _ = self.running.rsm().raft().transfer_leadership(Some(ServerId::new(next_leader)));
    }
}

/// The voter with the highest rank, provided that a majority of the voters has a rank. Without a
/// majority that can store entries, another leader would not help.
fn successor(voters: &[u32], ranks: &BTreeMap<u32, u64>) -> Option<u32> {
    let ranked: Vec<_> =
        voters.iter().filter_map(|number| Some((ranks.get(number)?, *number))).collect();
    if ranked.len() <= voters.len() / 2 {
        return None;
    }
    ranked.into_iter().max().map(|(_, number)| number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_leader_hands_over_only_to_a_majority_with_space() {
        let choose = |ranks: &[(u32, u64)]| successor(&[0, 1, 2], &ranks.iter().copied().collect());
        assert_eq!(choose(&[(1, 3000), (2, 2000)]), Some(1));
        assert_eq!(choose(&[(1, 2000)]), None, "server 2 is full too, or does not answer");
        assert_eq!(choose(&[(1, 2000), (3, 3000)]), None, "server 3 has no vote");
    }
}
