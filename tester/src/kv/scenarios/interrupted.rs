//! Scenarios in which a write loses its leader or times out, so that its clerk cannot know whether
//! it was executed.
//!
//! The clerks `a`, `b` and so on are those that the report calls A, B and so on. `begin_story`
//! returns a new key with the value "a", and `start_write(key, "a", 'b', limit)` begins to turn it
//! into "ab". The `note` methods only record steps for the report. Pauses assume a heartbeat about
//! every 100 ms.

use std::time::Duration;

use labrpc::LinkFaults;

use super::calls::{Clerk, Write};
use super::story::Hint;
use super::{ANSWER_TIME, Scenarios, cut_replies, cut_requests, sleep_ms};
use crate::kv::harness::KvHarness;

/// The deadline of a call that is meant to time out. It leaves the servers time to execute it.
const DOOMED_CALL_TIME: Duration = Duration::from_millis(700);

/// The speed of the servers' clocks, in percent, at which even an election timeout of a second ends
/// within the 500 ms for which a clerk must wait for a reply.
const QUICK_ELECTION_CLOCK_RATE: u32 = 300;
const NORMAL_CLOCK_RATE: u32 = 100;

impl Scenarios {
    /// The leader of three servers replicates a write to one follower, and hears no reply. The
    /// other follower returns with a later term, so the clerk is sent on before it would time out,
    /// and the next leader commits the write.
    ///
    /// This catches the belief that a rejected request has had no effect.
    pub fn outlive_a_leader(&mut self) {
        let a = self.clerks[0].clone();
        let group = self.group.clone();
        let key = self.begin_story(&a);
        let leader = self.leader();
        let near = (leader + 1) % 3;
        let away = (leader + 2) % 3;

        // One follower raises its term while it is cut off.
        group.disconnect_all(away);
        self.note_on_server(away, format!("S{away} is cut off"));
        sleep_ms(1500); // longer than any election timeout

        // The write reaches the other follower, with the next heartbeat at the latest.
        group.set_link(leader, near, cut_replies());
        let write = a.start_write(&key, "a", 'b', ANSWER_TIME);
        let Write { caller, call, .. } = &write;
        self.note_on_server(leader, format!("S{near}'s replies to S{leader} are lost"));
        self.note(caller, format!("{caller} calls {call}"));
        sleep_ms(120);

        // The later term deposes the leader.
        group.connect_one(away);
        self.note_on_server(
            leader,
            format!("S{away} is reconnected, after the time for an election"),
        );
        sleep_ms(300); // a few heartbeats, whose replies carry that term
        self.heal();

        let hint = match a {
            Clerk::Versioned(_) => Hint::Clerk(
                "does the clerk, or rsm, take `WrongLeader` to mean that nothing was executed?",
            ),
            Clerk::Append(_) => Hint::Server(
                "a write may be executed despite `WrongLeader`. Does its retry keep its number, \
                 and does the state machine recognise that number?",
            ),
        };
        self.check_write(write, "ab", hint);
    }

    /// The leader replicates a write, and is cut off before it hears a reply. The others usually
    /// elect its successor before the clerk gives up on it, so the clerk gets its answer before it
    /// has tried every server.
    ///
    /// This catches a clerk that notices a retry only after a whole round, or only at some
    /// positions in its list. A few repetitions move the leader in both directions.
    pub fn retry_at_the_next_leader(&mut self) {
        let a = self.clerks[0].clone();
        let key = self.begin_story(&a);
        let leader = self.leader();

        self.set_links(&[leader], &cut_replies());
        let write = a.start_write(&key, "a", 'b', ANSWER_TIME);
        let Write { caller, call, .. } = &write;
        self.note(
            caller,
            format!("{caller} calls {call}; the other servers' replies to S{leader} are lost"),
        );
        sleep_ms(60); // time for the write to reach the followers

        self.set_clock_rates(QUICK_ELECTION_CLOCK_RATE);
        self.group.disconnect_all(leader);
        self.note_on_server(leader, format!("S{leader} is cut off from the other servers"));
        write.wait_for_a_retry();
        self.set_clock_rates(NORMAL_CLOCK_RATE);

        self.heal();
        let hint = "does the clerk count each request after the first as a retry?";
        self.check_write(write, "ab", Hint::Clerk(hint));
    }

    /// A write times out, once after it was executed and once without reaching a server, and its
    /// clerk makes another.
    ///
    /// This catches a number that is used again, and a table that allows no gaps.
    pub fn follow_a_timeout(&mut self) {
        let a = self.clerks[0].clone();
        for (faults, lost) in [(cut_replies(), "replies"), (cut_requests(), "requests")] {
            let key = self.begin_story(&a);
            let other_key = self.new_key();

            // The first write times out.
            a.client().set_links_to(&self.group, &faults);
            let Write { caller, call, task, .. } =
                a.start_write(&other_key, "", 'a', DOOMED_CALL_TIME);
            let (_, time) = KvHarness::join(task);
            let text = format!("{call} has ended, while all its {lost} were lost");
            self.note_at(time.end, caller, text);

            // The next one, on a working network, must be executed.
            a.client().set_links_to(&self.group, &LinkFaults::default());
            let hint = "is the write mistaken for a retry of the one before it?";
            self.check_write(a.start_write(&key, "a", 'b', ANSWER_TIME), "ab", Hint::Server(hint));
        }
    }

    /// Sets the speed of all servers' clocks. On threads, the scenario runs at the true speed.
    fn set_clock_rates(&self, percent: u32) {
        if !labrt::is_simulated() {
            return;
        }
        for server in 0..self.group.n() {
            self.group.set_clock_rate(server, percent);
        }
    }
}
