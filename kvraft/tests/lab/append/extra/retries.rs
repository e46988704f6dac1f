//! Scenarios in which a reply is lost, so that the servers get the same request twice.
//!
//! Most tests of duplicate detection run [`Stage::retry_write`], and differ only in the fault that
//! they inject before the retry. With Appends, it goes like this:
//!
//! ```text
//!   clerk A                        clerk B        value
//!   Append "a", reply is lost                     "a"
//!                                  Append "b"     "ab"
//!             ... the test's fault ...
//!   retries Append "a"                            "ab", or "aba" if it is executed again
//!   Append "c"                                    "abc"
//! ```
//!
//! Clerk B is the stage's `reader`, whose messages are never lost. The steps that a scenario adds
//! to the [`Stage`] appear in the report if a check fails, together with a hint for the student.

use std::ops::Range;
use std::time::Duration;

use kvapi::append::Clerk as _;
use tester::ServerName;
use tester::kv::append::AppendHarness;
use tester::safety::Finding;
use tester::timeline::run_time;

use super::calls::{Call, DELAYED_ANSWER_TIME, POLL_INTERVAL, PendingWrite, Write};
use super::stage::{Stage, short_name};
use super::tap::TappedClerk;
use super::wrong_values::Hints;

/// The hint for a solution that executes a plain retry.
pub const NO_DETECTION: &str =
    "how does the state machine recognise a write that it has already executed?";

/// The hint for a solution that answers a plain retry of a Get wrongly.
pub const DUPLICATE_GET: &str = "what does the state machine reply to a duplicate Get?";

impl Stage {
    /// Checks a retry without any other fault. Several tests begin with this, so that they give
    /// their own hints only to a solution that handles the simple case.
    #[track_caller]
    pub fn check_plain_retry(&mut self, clerk_a: &TappedClerk) {
        self.retry_write(clerk_a, Write::Append, "key", NO_DETECTION, |_, _| {});
        self.next_scenario();
    }

    /// Runs the scenario at the top of this file, and gives `hint` if the retry is executed.
    /// `make_write` is [`Write::Put`] or [`Write::Append`]. `inject_fault` is told which server was
    /// the leader at the beginning.
    #[track_caller]
    pub fn retry_write(
        &mut self,
        clerk_a: &TappedClerk,
        make_write: fn(&'static str) -> Write,
        key: &str,
        hint: &'static str,
        inject_fault: impl FnOnce(&mut Stage, ServerName),
    ) {
        /// Step 0 is clerk A's first request. Clerk B's read and write follow it.
        const STEPS_OF_CLERK_B: Range<usize> = 1..3;

        // Make sure that the clerk knows the leader, and that the servers know the clerk.
        self.next_scenario();
        let leader = self.wait_for_leader();
        self.write_unrelated_key(clerk_a);

        // Clerk B's write makes a second execution of clerk A's visible, even if that is a Put.
        let write = make_write("a");
        let pending = self.write_without_reply(clerk_a, write, key, leader);
        self.write(&self.reader.clone(), make_write("b"), key);
        inject_fault(self, leader);

        // The retry must succeed without changing the value.
        clerk_a.reconnect();
        let hints = Hints::of_retry(pending.join_retry(self), hint);
        let expected = match write {
            Write::Put(_) => "b",
            Write::Append(_) => "ab",
        };
        self.expect_value(key, expected, &format!("a retried {}", write.describe(key)), hints);

        // The clerk's next write must not be mistaken for one more retry.
        self.forget_steps(STEPS_OF_CLERK_B); // a report has room for only six steps
        let final_value = format!("{expected}c");
        self.write_and_expect(clerk_a, Write::Append("c"), key, &final_value, Hints::default());
    }

    /// Lets `leader` execute clerk A's write of "a", but loses the reply. The clerk is left cut
    /// off, with its call still in progress.
    #[track_caller]
    fn write_without_reply(
        &mut self,
        clerk_a: &TappedClerk,
        write: Write,
        key: &str,
        leader: ServerName,
    ) -> PendingWrite {
        clerk_a.lose_replies_starting_with(key);
        let pending = PendingWrite::begin(clerk_a, write, key);
        let first_copy = pending.first_copy_to(leader);
        self.wait_for_execution(&pending, key);
        clerk_a.cut_off();

        // The report may name the leader only if the clerk has really sent the request there.
        let call_text = write.describe(key);
        let leader_name = short_name(leader);
        let (sent_at, action) = match first_copy {
            Some(copy) => (copy.at, format!("sends {call_text} to the leader {leader_name}")),
            None => (pending.began, format!("calls {call_text}")),
        };
        let text = format!("clerk A {action}, but any reply is lost");
        self.add_step(sent_at, &[&clerk_a.node(), &leader], text);

        // So far, the write must have taken effect exactly once.
        let hints = Hints { is_unacknowledged: true, ..Hints::default() };
        self.expect_value(key, "a", &format!("one {call_text} that got no reply"), hints);
        let text = format!("clerk B sees the first execution: Get({key}) returns \"a\"");
        self.add_step_now(&[&self.reader.node()], text);
        pending
    }

    /// Waits until `key` has a value or the call has returned. A solution may lose the write, so
    /// the wait is bounded, and the caller must check the value.
    #[track_caller]
    fn wait_for_execution(&mut self, pending: &PendingWrite, key: &str) {
        // On threads, which a loaded machine can delay, wait as long as the call may take.
        let max_wait =
            if labrt::is_simulated() { Duration::from_secs(5) } else { DELAYED_ANSWER_TIME };
        let deadline = run_time() + max_wait;
        while self.read(key).is_empty() && !pending.has_returned() && run_time() < deadline {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Loses the replies to a Get of clerk A until `inject_fault` has run. Gives `hint` if the
    /// retry then returns a wrong value.
    #[track_caller]
    pub fn retry_get(
        &mut self,
        clerk_a: &TappedClerk,
        key: &'static str,
        hint: &'static str,
        inject_fault: impl FnOnce(&mut Stage),
    ) {
        self.next_scenario();
        self.write_and_expect(clerk_a, Write::Put("a"), key, "a", Hints::default());

        // Start a Get whose clerk hears nothing.
        clerk_a.lose_replies_starting_with(key);
        let began = run_time();
        let deadline = labrt::now() + DELAYED_ANSWER_TIME;
        let get = tester::spawn({
            let clerk_a = clerk_a.clone();
            move || (clerk_a.clerk.get_until(deadline, key), run_time())
        });
        let call_text = Call::Get.describe(key);
        let text = format!("clerk A calls {call_text}, but the replies are lost");
        self.add_step(began, &[&clerk_a.node()], text);

        labrt::sleep(Duration::from_millis(500)); // until the leader has executed the Get
        inject_fault(self);

        // The retry must return the value, although it is a duplicate.
        clerk_a.reconnect();
        let (result, ended) = AppendHarness::join(get);
        let found = self.expect_answer(clerk_a, &call_text, began..ended, result);
        if found != "a" {
            self.add_step(ended, &[&clerk_a.node()], format!("the call has returned {found:?}"));
            let observed = format!("{call_text} has returned {found:?} instead of \"a\"");
            let finding = Finding::new("a Get returns the value despite lost replies", observed);
            self.fail(finding.hint(hint));
        }
    }
}
