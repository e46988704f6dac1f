//! The scenario in which a write is executed, but its reply is lost.
//!
//! ```text
//!   clerk A   write ──▶ executed, reply lost ···· retries held back ····▶ retry ──▶ checked
//!   clerk B                         overwrites the key
//!   servers                                      `Meanwhile`
//! ```
//!
//! The clerks `a`, `b` and so on are those that the report calls A, B and so on. `begin_story`
//! returns a new key with the value "a", and `start_write(key, "a", 'b', limit)` begins to turn it
//! into "ab". The `note` methods only record steps for the report. Pauses assume a heartbeat about
//! every 100 ms.

use labrpc::LinkFaults;
use runner::run_time;

use super::calls::{Clerk, Write};
use super::story::Hint;
use super::{
    ANSWER_TIME, Filler, Meanwhile, RETRY_TIME, Scenarios, cut_replies, cut_requests, sleep_ms,
};
use crate::kv::deposed::restrict;

/// The hint for the versioned service. Its servers need not recognise a retry, so the clerk is the
/// likely culprit.
const VERSIONED_HINT: &str = "the first copy got no reply. If the retry is rejected with \
    ErrVersion, does the clerk return ErrMaybe?";

impl Scenarios {
    /// The leader executes a write, but the reply is lost, and a retry gets through only after
    /// `meanwhile`.
    ///
    /// This catches a clerk that forgets its first request, and servers that recognise retries by a
    /// table which is not replicated, or not in their snapshots.
    pub fn lose_a_reply(&mut self, meanwhile: Meanwhile) {
        let a = self.clerks[0].clone();
        let group = self.group.clone();
        let key = self.begin_story(&a);
        let leader = self.leader();
        let away = (leader + 1) % group.n();
        if matches!(meanwhile, Meanwhile::InstalledSnapshot(_)) {
            sleep_ms(200); // two heartbeats, so that `away` applies the clerk's earlier write
            group.disconnect_all(away);
        }

        let write = self.execute_without_reply(&a, &key);

        // B writes next, so that the key's value no longer equals that of the retry.
        let is_overwritten = meanwhile != Meanwhile::Nothing && self.read(&key) == "ab";
        if is_overwritten {
            self.write_as_observer(&key, "ab", 'c', "has seen that write, and follows it with");
        }

        self.carry_out(meanwhile, leader, away);
        self.read(&key); // waits until the group has a leader again

        // Let the retry through, at first only to the leader. A `WrongLeader` from another server
        // would remind the clerk that it is retrying, and so hide the bug.
        restrict(&self.cluster, &group, a.client(), &[self.leader()]);
        a.client().set_links_to(&group, &LinkFaults::default());
        write.wait_for_a_retry();
        a.client().connect_all();

        let hint = match a {
            Clerk::Versioned(_) => Hint::Clerk(VERSIONED_HINT),
            Clerk::Append(_) => Hint::Server(server_hint(meanwhile)),
        };
        self.check_write(write, if is_overwritten { "abc" } else { "ab" }, hint);
        if meanwhile == Meanwhile::NewLeader {
            group.start_server(leader);
        }
        self.heal();
    }

    /// Lets the leader execute a write of `clerk`, drops the reply, and holds back all retries.
    fn execute_without_reply(&mut self, clerk: &Clerk, key: &str) -> Write {
        clerk.client().set_links_to(&self.group, &cut_replies());
        let write = clerk.start_write(key, "a", 'b', ANSWER_TIME);
        let deadline = run_time() + RETRY_TIME;
        let Write { caller, call, .. } = &write;
        self.note(caller, format!("{caller} calls {call}; replies to it are lost"));

        while self.read(key) == "a" && run_time() < deadline {
            sleep_ms(10);
        }
        sleep_ms(100); // a handler that has stalled sends its reply, which must be lost too
        clerk
            .client()
            .set_links_to(&self.group, &LinkFaults { cut_requests: true, ..cut_replies() });
        write
    }

    /// Carries out `meanwhile` on the `leader`, or on the follower `away`.
    fn carry_out(&mut self, meanwhile: Meanwhile, leader: usize, away: usize) {
        match meanwhile {
            Meanwhile::Nothing => {}
            Meanwhile::NewLeader => {
                self.note_on_server(leader, format!("S{leader} is shut down"));
                self.group.shutdown_server(leader);
            }
            Meanwhile::Restart => self.restart("all servers restart"),
            Meanwhile::RestartFromSnapshots(limit) => {
                self.fill_log(limit, Filler::Writes);
                self.restart("all servers restart, after requests that exceed the log's limit");
            }
            Meanwhile::InstalledSnapshot(limit) => {
                self.fill_log(limit, Filler::Writes);
                self.catch_up_and_elect(leader, away);
            }
        }
    }

    /// In a group of three, lets the follower `away` catch up, and then makes it the leader. Each
    /// read only serves to wait until the group commits again.
    fn catch_up_and_elect(&mut self, leader: usize, away: usize) {
        let third = 3 - leader - away; // the three indexes add up to 3

        // Nothing is committed in this majority before `away` has caught up.
        self.group.partition(&[leader, away], &[third]);
        self.read("unused");

        // From now on, only `away` can ask for votes.
        self.set_links(&[leader, third], &cut_requests());
        self.group.connect_all();
        self.note_on_server(
            away,
            format!("only S{away}, which was cut off, can now ask for votes"),
        );
        self.read("unused");
    }
}

/// The hint for a service whose servers fail to recognise the retry after `meanwhile`.
fn server_hint(meanwhile: Meanwhile) -> &'static str {
    match meanwhile {
        Meanwhile::Nothing => "how does the leader recognise the retry?",
        Meanwhile::NewLeader => "what does the next leader know of the first copy?",
        Meanwhile::Restart => "what does a restarted server know of the first copy?",
        Meanwhile::RestartFromSnapshots(_) | Meanwhile::InstalledSnapshot(_) => {
            "if the servers recognise retries, does a snapshot restore their table?"
        }
    }
}
