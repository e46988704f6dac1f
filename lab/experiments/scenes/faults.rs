//! The network faults and crashes that a script can order.
//!
//! Most of them also describe themselves: `say` adds a sentence to the story of the scene, and
//! `shade` marks on its timeline how long a server is cut off.

use labrpc::LinkFaults;
use labrt::Instant;

use crate::stage::{DELAY, LATENCY, STEP_PAUSE, Stage};

impl Stage {
    /// Cuts a server off from the other servers. Clients still reach it.
    pub fn cut_off(&self, server: usize) {
        self.group().disconnect_all(server);
        self.shade(self.node(server), Some("cut off"));
        self.say(server, format!("S{server} is cut off from the other servers"));
    }

    /// Undoes [`cut_off`](Stage::cut_off).
    pub fn reconnect(&self, server: usize) {
        self.reconnect_and_say(server, &format!("S{server} is back"));
    }

    pub fn reconnect_and_say(&self, server: usize, text: &str) {
        self.group().connect_one(server);
        self.shade(self.node(server), None);
        self.say(server, text);
    }

    /// Drops the requests from one server to another, but not those in the other direction.
    pub fn drop_requests(&self, from: usize, to: usize) {
        self.group().set_link(from, to, LinkFaults { cut_requests: true, ..LinkFaults::default() });
    }

    /// Brings back a leader that was cut off, but drops its own requests. So it learns from its
    /// successor's heartbeat that it is deposed, and not from a reply to its own.
    pub fn reconnect_to_successor(&self, server: usize) {
        let others = self.all_servers().into_iter().filter(|&other| other != server);
        for other in others {
            self.drop_requests(server, other);
        }
        self.reconnect(server);
    }

    pub fn repair_link(&self, from: usize, to: usize) {
        self.group().set_link(from, to, LinkFaults::default());
    }

    /// Delays the requests that `from` sends to `to` during `action`, so that later ones overtake
    /// them. Returns the earliest time at which one of them can arrive.
    pub fn delay_requests(&self, from: usize, to: usize, action: impl FnOnce()) -> Instant {
        let arrival = labrt::now() + DELAY + LATENCY;
        self.group().set_link(from, to, delayed());
        action();
        self.repair_link(from, to);
        arrival
    }

    /// Crashes a server without mentioning it in the story.
    fn stop(&self, server: usize) {
        self.group().crash_server(server).expect("scenes are simulated");
        self.shade(self.node(server), None);
    }

    pub fn crash(&self, server: usize) {
        self.stop(server);
        self.say(server, format!("S{server} crashes"));
    }

    /// Crashes one server, and at the same instant reconnects another that was cut off.
    pub fn crash_and_reconnect(&self, crashes: usize, returns: usize) {
        self.stop(crashes);
        self.reconnect_and_say(returns, &format!("S{crashes} crashes, and S{returns} is back"));
    }

    /// Crashes a server and starts it again. The script says what it finds on its disk.
    pub fn restart(&self, server: usize) {
        self.stop(server);
        labrt::sleep(STEP_PAUSE);
        self.group().start_server(server);
        self.group().connect_one(server);
    }

    /// Replaces a leader in a way that keeps all servers in the scene: it restarts as a follower,
    /// and `next` times out first.
    pub fn replace_leader(&self, leader: usize, next: usize) {
        self.restart(leader);
        self.say(leader, format!("S{leader} crashes and restarts, so it no longer leads"));
        self.elect(next);
    }
}

/// A link on which every request takes [`DELAY`] longer.
pub fn delayed() -> LinkFaults {
    LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..LinkFaults::default() }
}
