//! Keeps a client's list of servers up to date while the members of the cluster change.
//!
//! A background task refreshes the list ([`follow_members`]). The client's clerk never notices,
//! because it sends its calls through a fixed number of [`Slot`]s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrpc::transport::{Answer, Request, Transport};
use labrt::Mutex;
use labrt::channel::{Receiver, RecvTimeoutError};

use super::gate::{Gate, fail_unsent};
use super::withdrawals::{WITHDRAWN, Withdrawals};
use crate::config::for_clients;
use crate::membership::report;
use crate::peer::Peer;

/// While a server is unreachable, the client asks this often whether the members have changed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The servers that a client calls.
pub(super) struct Servers {
    pub(super) gate: Arc<Gate>,
    /// The addresses that the user gave, by id.
    pub(super) given: BTreeMap<u32, String>,
    /// The addresses that are in use, by id.
    pub(super) current: Mutex<BTreeMap<u32, String>>,
    pub(super) withdrawals: Withdrawals,
}

/// Keeps `servers` up to date until the client is dropped.
pub(super) fn follow_members(servers: &Servers, stopped: &Receiver<()>) {
    while stopped.recv_timeout(REFRESH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        servers.refresh();
    }
}

impl Servers {
    /// Updates the members if a server is unreachable. A removed server exits, so a lost connection
    /// is the sign that they may have changed.
    fn refresh(&self) {
        let gate = &self.gate;
        let (up, down): (Vec<_>, Vec<_>) = gate
            .endpoint
            .peers()
            .into_iter()
            .partition(|stats| stats.connected && !gate.is_foreign(stats.peer));
        if down.is_empty() {
            return;
        }

        let committed = self.fetch_members(&up);
        let mut members = self.current.lock().clone();
        for peer in &committed {
            if !peer.is_member() {
                members.remove(&peer.id);
            } else if up.iter().all(|stats| stats.peer != peer.id) {
                let address = self.next_address(peer, members.get(&peer.id));
                members.insert(peer.id, address);
            }
        }
        gate.set_members(&members);
        *self.current.lock() = members;
    }

    /// The address to try for an unreachable member. The user's address may be the only one that
    /// works from here, or it may be outdated, so it alternates with the one in the cluster's list.
    fn next_address(&self, peer: &Peer, last_tried: Option<&String>) -> String {
        let listed = for_clients(&peer.address);
        let has_listed_failed = last_tried.is_some_and(|address| address == listed);
        match self.given.get(&peer.id) {
            Some(given) if has_listed_failed => given.clone(),
            _ => listed.to_owned(),
        }
    }

    /// The newest committed members that these servers know. Empty if they have never changed.
    fn fetch_members(&self, servers: &[wire::PeerStats]) -> Vec<Peer> {
        let ends: Vec<_> = servers.iter().map(|stats| self.gate.endpoint.end(stats.peer)).collect();
        let mut reports = report::ask_all(&ends);
        report::keep_cluster(&mut reports, self.gate.cluster());

        let from_log =
            reports.into_iter().map(|(_, report)| report).filter(|report| report.has_changed);
        let Some(newest) = from_log.max_by_key(|report| report.committed_at) else {
            return Vec::new();
        };
        self.gate.stay_with(newest.cluster_id);
        newest.committed
    }
}

/// A clerk has a fixed list of client ends, so each one is a slot that forwards calls to whichever
/// member is currently at its position, if any.
pub(super) struct Slot {
    pub(super) servers: Arc<Servers>,
    pub(super) index: usize,
}

impl Transport for Slot {
    fn send(&self, request: Request, answer: Answer) {
        let Servers { gate, withdrawals, .. } = &*self.servers;
        let is_searching = withdrawals.moves_to(self.index);
        let Some(id) = self.server_id() else { return fail_unsent(answer) };
        if is_searching {
            withdrawals.ask(id, &gate.endpoint.end(id));
        }
        gate.send(id, request, answer);
    }

    fn problem(&self) -> Option<&'static str> {
        let id = *self.servers.current.lock_briefly().keys().nth(self.index)?;
        self.servers.withdrawals.contains(id).then_some(WITHDRAWN)
    }

    fn server_id(&self) -> Option<u32> {
        self.servers.current.lock().keys().nth(self.index).copied()
    }
}
