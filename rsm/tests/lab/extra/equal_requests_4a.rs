//! Part 4A: two leaders propose equal requests at the same indexes.
//!
//! ```text
//!   old leader, cut off   Inc Inc Inc Inc   never committed: its callers must get errors
//!   new leader            Inc Inc Inc Inc   committed, and later copied to the old leader
//! ```
//!
//! The old leader's *reader*, the task that executes committed entries, then meets requests that
//! look just like those of its own callers.

use std::time::Duration;

use labrt::JoinHandle;
use rsm::{Rsm, SubmitError};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{TestOptions, fatal, lab_test};

use super::{
    PROGRESS_TIME, catch_up, drop_requests_from, heal_links_from, strict, wait_for_callers,
    wait_for_leader,
};
use crate::counter::{Counter, Reply, Request};
use crate::harness::{Conditions, Fixture};
use crate::witness::OWN_REPLY_RULE;

/// The number of callers of the old leader, and of increments that the new one commits.
const CALLERS: usize = 4;

/// The pause after the new leader has failed a request.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A task that waits in `submit` at the old leader.
type Caller = JoinHandle<Result<Reply, SubmitError>>;

/// A reply that a caller of the new leader has got.
struct Answer {
    reply: Reply,
    new_leader: usize,
    returned_at: Duration,
}

/// The entries of a leader that is cut off are replaced by entries with the same requests. These
/// are the first calls of `submit` at both servers, and come in pairs at the same instant. So
/// counters and clocks agree as well. Catches: a reader that recognises a caller's entry by its
/// request, or by an id that another server can choose too, and one that skips a request because it
/// equals the one before.
#[test]
fn an_equal_request_answers_no_other_caller_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let conditions = Conditions { is_plain_raft: true, ..strict(None) };
        let fixture = Fixture::with("Test equal requests at two leaders", conditions);
        submit_at_two_leaders(&fixture);

        // Repeat it after a restart, which resets any counters of ids.
        fixture.group().shutdown();
        fixture.group().start_servers();
        submit_at_two_leaders(&fixture);

        catch_up(&fixture);
        fixture.finish();
    });
}

/// Calls `Rsm::submit` directly, because the fixture would give each request a number.
fn increment(rsm: &Rsm<Counter>) -> Result<Reply, SubmitError> {
    rsm.submit(Request::Inc)
}

/// Cuts off the leader, submits equal requests to it and to its successor, and reconnects it.
fn submit_at_two_leaders(fixture: &Fixture) {
    // The election comes first, so that the old leader's callers have no time to give up.
    let old_leader = wait_for_leader(fixture);
    fixture.group().disconnect_all(old_leader);
    wait_for_leader(fixture);

    let called_at = run_time();
    let (callers, answers) = submit_in_pairs(fixture, old_leader);

    // Because the old leader's own requests are dropped, it learns of the new term and of these
    // entries at nearly the same moment.
    drop_requests_from(fixture, old_leader);
    fixture.group().connect_one(old_leader);
    if !wait_for_callers(&callers) {
        fatal!("`submit` at S{old_leader} still waits long after its server was reconnected");
    }
    heal_links_from(fixture, old_leader);

    // No caller of the old leader may have got the reply to a request at the new one.
    for caller in callers {
        let Ok(Ok(reply)) = caller.join() else { continue };
        if let Some(answer) = answers.iter().find(|answer| answer.reply == reply) {
            fail_shared_reply(fixture, old_leader, called_at, answer);
        }
    }
}

/// Submits an increment to both leaders at the same instant, [`CALLERS`] times. Returns the old
/// leader's callers, which cannot be answered, and the new leader's answers.
fn submit_in_pairs(fixture: &Fixture, old_leader: usize) -> (Vec<Caller>, Vec<Answer>) {
    let deadline = labrt::now() + PROGRESS_TIME;
    let mut callers = Vec::new();
    let mut answers = Vec::new();
    while answers.len() < CALLERS && labrt::now() < deadline {
        let old_rsm = fixture.rsm(old_leader);
        let new_leader = wait_for_leader(fixture);
        if callers.len() < CALLERS {
            callers.push(labrt::spawn_named("submitter", move || old_rsm.call(increment)));
        }
        match fixture.rsm(new_leader).call(increment) {
            Ok(reply) => answers.push(Answer { reply, new_leader, returned_at: run_time() }),
            Err(_) => labrt::sleep(RETRY_PAUSE),
        }
    }

    if answers.len() < CALLERS {
        fatal!(
            "of many equal requests at a connected majority, only {} got a reply within {} s",
            answers.len(),
            PROGRESS_TIME.as_secs()
        );
    }
    (callers, answers)
}

/// Fails the test, because a caller of the old leader has got the same reply as in `answer`.
fn fail_shared_reply(
    fixture: &Fixture,
    old_leader: usize,
    called_at: Duration,
    answer: &Answer,
) -> ! {
    let Answer { reply, new_leader, returned_at } = *answer;
    let observed = format!(
        "`submit` at the deposed leader S{old_leader} has returned {reply:?}, the same reply as an \
         equal request of another caller has got at S{new_leader}"
    );
    let submitted = format!("callers submit Inc to S{old_leader}, which is cut off");
    let answered = format!("another caller gets {reply:?} for its Inc at S{new_leader}");

    let old_name = fixture.group().server_name(old_leader);
    let new_name = fixture.group().server_name(new_leader);
    let finding = Finding::new(OWN_REPLY_RULE, observed)
        .nodes([old_name])
        .step(called_at, [old_name], submitted)
        .step(returned_at, [new_name], answered)
        .hint(
            "two requests can be equal, and so can the counters and clocks of two servers. What \
             tells the reader that an entry is its caller's?",
        );
    Findings::of_run().fail(finding);
}
