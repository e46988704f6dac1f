//! What the witness knows about one state machine. The counter keeps this record up to date.

use std::time::Duration;

use labrt::Node;
use tester::timeline::run_time;

/// The state machine of one server, from a start of the server to its next shutdown.
#[derive(Clone)]
pub struct Machine {
    pub server: usize,
    pub(super) node: Node,
    /// The number of requests that its state includes.
    pub request_count: usize,
    /// The last thing that has happened to it.
    pub last_event: MachineEvent,
    pub(super) started_at: Duration,
}

/// Something that has happened to a state machine.
#[derive(Clone, Copy)]
pub enum MachineEvent {
    /// Its server has started, with or without a snapshot on its disk.
    Start { has_snapshot: bool },
    /// It has executed a request.
    Request,
    /// It has restored the snapshot that the server `maker` took at `made_at`.
    Restore { maker: usize, made_at: Duration, at: Duration },
}

impl Machine {
    /// The machine of a server that is starting. Call this on the server's node.
    pub fn new(server: usize, has_snapshot: bool) -> Machine {
        let last_event = MachineEvent::Start { has_snapshot };
        Machine {
            server,
            node: Node::current(),
            request_count: 0,
            last_event,
            started_at: run_time(),
        }
    }

    /// Notes that the machine has executed one more request.
    pub fn count_request(&mut self) {
        self.request_count += 1;
        self.last_event = MachineEvent::Request;
    }

    /// Whether a snapshot could explain a mistake of this machine.
    pub(super) fn is_snapshot_involved(&self) -> bool {
        matches!(
            self.last_event,
            MachineEvent::Restore { .. } | MachineEvent::Start { has_snapshot: true }
        ) || self.node.has_received_snapshot()
    }
}
