//! Tells the operator why a cluster has no leader.
//!
//! Raft retries its elections silently and for ever. When they have failed for a while, the server
//! asks the other members for their state ([`Report`]), and logs the likely cause with [`Advice`].

use std::collections::BTreeMap;
use std::time::Duration;

use raft::Raft;

use super::Group;
use crate::advice::{Advice, IF_LOST};
use crate::membership::report::{self, Report};

/// After this time without a leader, the server logs the likely reason and what to do.
const NO_LEADER_WARNING: Duration = Duration::from_secs(10);

impl Group {
    /// Warns once in each period of more than [`NO_LEADER_WARNING`] without a leader.
    pub(super) fn warn_if_leaderless(&self, raft: &Raft) {
        let mut leader_seen_at = self.leader_seen_at.lock();
        if raft.inspect(|node| node.leader().is_some()) {
            *leader_seen_at = Some(labrt::now());
        } else if leader_seen_at.is_some_and(|time| time.elapsed() > NO_LEADER_WARNING) {
            *leader_seen_at = None;
            let reason = self.why_no_leader(raft);
            log::warn!(target: "server", "no server leads: {reason}");
            if let Some(warning) = &self.loopback_warning {
                log::warn!(target: "server", "{warning}");
            }
        }
    }

    /// The likely reason why there is no leader, with advice.
    fn why_no_leader(&self, raft: &Raft) -> String {
        if let Some(objection) = self.identity.as_ref().and_then(|identity| identity.waits_for()) {
            return objection.give();
        }

        let absent = self.endpoint.peers().into_iter().filter(|peer| !peer.connected);
        let absent: Vec<u32> = absent.map(|peer| peer.peer).collect();
        if !absent.is_empty() {
            return format!("too few servers answer. {}. {IF_LOST}", Advice::Start(absent).give());
        }

        let reports = self.collect_reports(raft);
        let full: Vec<u32> =
            reports.iter().filter(|(_, report)| !report.has_room).map(|(id, _)| *id).collect();
        if !full.is_empty() {
            return format!("a disk is full. {}", Advice::MakeRoom(full).give());
        }

        // If no server has data, the cluster is still waiting for its first leader.
        let servers_with_data = reports.values().filter(|report| !report.lacks_data).count();
        let has_majority_with_data = servers_with_data > reports.len() / 2;
        if servers_with_data > 0 && !has_majority_with_data {
            format!("too few servers have data. {}", Advice::Restore.give())
        } else {
            "all servers answer. Check their logs for a slow disk or a slow network".to_owned()
        }
    }

    /// The reports of this server and of all members that answer, by id.
    fn collect_reports(&self, raft: &Raft) -> BTreeMap<u32, Report> {
        let others: Vec<_> = raft.other_members().into_iter().map(|(_, end)| end).collect();
        let mut reports: BTreeMap<u32, Report> = report::ask_all(&others)
            .into_iter()
            .filter_map(|(end, report)| Some((end.server_id()?, report)))
            .collect();
        if let Some(disk) = self.disk.get() {
            reports.insert(self.id, self.report(raft, disk));
        }
        reports
    }
}
