//! The scenario in which calls are stranded at a leader that has lost its majority.
//!
//! ```text
//!   old leader's side   E: Get ── A: write, retried ── C: write, D: Get ── leader is deposed
//!   majority's side                  B: changes the key that D and E read
//! ```
//!
//! The clerks `a`, `b` and so on are those that the report calls A, B and so on. `begin_story`
//! returns a new key with the value "a", and `start_write(key, "a", 'b', limit)` begins to turn it
//! into "ab". The `note` methods only record steps for the report. Pauses assume a heartbeat about
//! every 100 ms.

use std::time::Duration;

use runner::{Finding, run_time};

use super::calls::{Clerk, PendingRead, Write};
use super::story::{Hint, RIGHT_VALUE};
use super::{ANSWER_TIME, Scenarios, cut_requests, sleep_ms};
use crate::kv::deposed::restrict;
use crate::kv::harness::KvHarness;

/// The hint for a call that was waiting when its leader was deposed.
const ERROR_HINT: &str = "what does the handler reply if `submit` returns an error?";
/// The hint for a write that was retried at the old leader.
const RETRY_HINT: &str = "is a repeated request answered before its first copy is committed?";

impl Scenarios {
    /// The leader loses its majority. It gets a Get at once, and a clerk then repeats a write
    /// there. Another write and another Get are waiting at the moment when it learns of its
    /// successor, which has none of their entries.
    ///
    /// This catches a lease, a server that answers a repeated request from a note of its arrival,
    /// and a handler that turns an error of `submit` into an answer.
    pub fn strand_calls(&mut self) {
        // Every clerk but B gets to know the leader, and is then cut off together with it.
        let [a, b, c, d, e] = self.clerks.clone();
        let retried_key = self.begin_story(&a);
        let waiting_key = self.begin_story(&c);
        let changed_key = self.begin_story(&d);
        let _ = e.read(&changed_key, ANSWER_TIME);
        let leader = self.leader();
        let majority = self.cut_off_leader(leader, &[&a, &c, &d, &e]);
        let early_get = self.start_unanswered_get(&e, &changed_key, leader);

        // A repeats a write in the minority, while B changes a key in the majority.
        let retried_write = a.start_write(&retried_key, "a", 'b', ANSWER_TIME);
        let sent_at = run_time();
        let change = self.write(&b, &changed_key, "a", 'b');
        let caller = b.client().node();
        let text = format!("{caller}, on the majority's side, calls {change}");
        self.note_at(sent_at, caller, text);
        retried_write.wait_for_a_retry();

        // The calls of C and D are waiting when the old leader learns of its successor.
        let waiting_write = c.start_write(&waiting_key, "a", 'b', ANSWER_TIME);
        let asked_at = run_time();
        let waiting_get = d.start_read(&changed_key);
        sleep_ms(50); // both requests reach the old leader
        self.depose_by_replies(leader, &majority);
        self.heal();
        let _ = KvHarness::join(early_get); // it overlaps B's write, so either value is right

        // Both writes must take effect at most once, and D must see B's change.
        self.check_stranded_write(waiting_write, asked_at, leader, ERROR_HINT);
        self.check_stranded_write(retried_write, sent_at, leader, RETRY_HINT);
        let call = format!("Get({changed_key})");
        let found = self.finish_stranded_get(waiting_get, &d, &call, asked_at, leader);
        if found != "ab" {
            let value = if found.is_empty() { "nothing".to_owned() } else { format!("{found:?}") };
            let observed = format!("{call} has found {value}, after {change}");
            self.fail(Finding::new(RIGHT_VALUE, observed).hint(ERROR_HINT));
        }
    }

    /// Puts `leader` and `clerks` into a minority, and B into the majority, which it returns.
    fn cut_off_leader(&mut self, leader: usize, clerks: &[&Clerk]) -> Vec<usize> {
        let (majority, minority) = self.group.make_partition(leader);
        for clerk in clerks {
            restrict(&self.cluster, &self.group, clerk.client(), &minority);
        }
        restrict(&self.cluster, &self.group, self.observer().client(), &majority);

        self.group.partition(&majority, &minority);
        self.note_on_server(leader, format!("the leader S{leader} is cut off from the majority"));
        sleep_ms(20); // messages in flight arrive
        majority
    }

    /// Starts a Get in the minority. It must go unanswered, even if no lease can have expired yet.
    fn start_unanswered_get(&self, clerk: &Clerk, key: &str, leader: usize) -> PendingRead {
        let get = clerk.start_read(key);
        sleep_ms(200); // ample for an answer that needs no other server
        if get.is_finished() {
            let (result, _) = KvHarness::join(get);
            self.fail_for_answer_in_minority(leader, key, &result);
        }
        get
    }

    /// Lets the old leader learn of the later term from replies alone. It receives no entries, so
    /// its state stays out of date.
    fn depose_by_replies(&mut self, leader: usize, majority: &[usize]) {
        self.set_links(majority, &cut_requests());
        self.group.connect_all();
        self.note_on_server(leader, format!("S{leader} can send to the others again"));
        sleep_ms(700); // a heartbeat, and the 500 ms in which `submit` returns
    }

    /// Checks a write. If it is right, its steps are removed from the story again, because they
    /// would only distract from a later failure.
    fn check_stranded_write(
        &mut self,
        write: Write,
        began: Duration,
        leader: usize,
        hint: &'static str,
    ) {
        let common_steps = self.story.len();
        self.note_stranded_call(began, &write.caller, &write.call, leader);
        self.check_write(write, "ab", Hint::Server(hint));
        self.story.truncate(common_steps);
    }

    /// Waits for a Get, which the story describes as `call`, and returns its value.
    fn finish_stranded_get(
        &mut self,
        get: PendingRead,
        clerk: &Clerk,
        call: &str,
        began: Duration,
        leader: usize,
    ) -> String {
        let (result, ended) = KvHarness::join(get);
        let caller = clerk.client().node();
        self.note_stranded_call(began, &caller, call, leader);
        result.unwrap_or_else(|error| self.fail_for_error(&caller, call, error, began..ended))
    }

    fn note_stranded_call(&mut self, at: Duration, caller: &str, call: &str, leader: usize) {
        self.note_at(at, caller.to_owned(), format!("{caller} calls {call} on S{leader}'s side"));
    }
}
