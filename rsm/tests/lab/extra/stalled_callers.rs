//! Callers that the simulator *stalls* (pauses for a long time) inside `submit`, and the changes of
//! leadership that tests put into that gap.
//!
//! A test does not know where the rsm under test has a race. So it starts one caller for each point
//! at which `submit` holds no lock, and each of them stalls at a different one. This file checks
//! that they all return. Their replies are checked by the fixture's witness.

use std::time::Duration;

use labrt::JoinHandle;
use tester::safety::{Finding, Findings};

use super::{catch_up, drop_requests_from, heal_links_from, rig_election_for, wait_until};
use crate::harness::Fixture;
use crate::stall::Stall;

/// A caller can stall at any point in `submit` at which it holds no lock. The tests try each of the
/// first `STALL_POINTS` of them.
const STALL_POINTS: u32 = 8;

/// The size of [`StalledCallers`]: one caller for each point, and one that does not stall.
pub const STALLED_CALLERS: usize = STALL_POINTS as usize + 1;

/// A stall that is long enough for an election and several commits.
pub const LONG_STALL: Duration = Duration::from_secs(4);

/// How long a caller may wait after its stall, once its server knows that it no longer leads.
const RETURN_TIME: Duration = Duration::from_secs(2);

/// Concurrent callers of one server. Caller `n` stalls at the `n`th point of `submit` at which it
/// holds no lock, and caller 0 does not stall.
pub struct StalledCallers {
    server: usize,
    callers: Vec<Caller>,
    stall: Duration,
}

struct Caller {
    /// The number by which the witness knows its request.
    number: usize,
    is_stalled: bool,
    task: JoinHandle<()>,
}

impl StalledCallers {
    /// Starts the callers, each of which submits one increment to `server`.
    pub fn start(fixture: &Fixture, server: usize, stall: Duration) -> StalledCallers {
        let mut callers = Vec::new();
        for point in 0..=STALL_POINTS {
            let fixture = fixture.clone();
            let number = fixture.witness.record_submission(server);
            let is_stalled = point > 0 && !stall.is_zero();
            let plan = is_stalled.then_some(Stall { point, length: stall });
            let submit = move || drop(fixture.submit_numbered(server, number, plan));
            let task = labrt::spawn_named("submitter", submit);
            callers.push(Caller { number, is_stalled, task });
        }
        StalledCallers { server, callers, stall }
    }

    /// All callers must return soon after `event`, which has just happened.
    pub fn must_return(self, fixture: &Fixture, event: &str) {
        let first_waiting = || self.callers.iter().find(|caller| !caller.task.is_finished());
        wait_until(self.stall + RETURN_TIME, || first_waiting().is_none());
        if let Some(caller) = first_waiting() {
            self.fail_still_waiting(fixture, caller, event);
        }
    }

    /// Fails the test, because `caller` has not returned after `event`.
    fn fail_still_waiting(&self, fixture: &Fixture, caller: &Caller, event: &str) -> ! {
        let server = self.server;
        let Caller { number, is_stalled, .. } = *caller;
        let is_executed = fixture.witness.is_executed(number);
        let executed = if is_executed {
            format!(", and S{server} has executed its request")
        } else {
            String::new()
        };
        let stalled = if is_stalled {
            format!("; the test stalls it for at most {:?} inside `submit`", self.stall)
        } else {
            String::new()
        };
        let observed =
            format!("`submit` at S{server} still waits after {event}{executed}{stalled}");

        let mut finding = Finding::new("every caller returns", observed)
            .not_safety()
            .nodes([fixture.group().server_name(server)]);
        let group = fixture.group();
        if !group.is_running(server) {
            finding = finding.hint("does a kill wake every caller, even one that registers later?");
        } else if group.node(server).has_received_snapshot() {
            finding = finding.hint("does a caller return if a snapshot has covered its entry?");
        } else if is_stalled {
            finding = finding.hint(if is_executed {
                "can the caller miss its reply during a stall?"
            } else {
                "does a waiting caller notice a change of the term, even one during a stall? Or \
                 does it depend on a reader that is blocked?"
            });
        }
        Findings::of_run().fail(fixture.witness.with_request(finding, number));
    }
}

/// The leader is deposed while its callers are stalled. The next leader commits `commits` entries,
/// and then nothing more. The old leader's requests are dropped, so it learns of the new term and
/// of these entries at nearly the same moment.
pub fn depose_with_callers(fixture: &Fixture, commits: usize) {
    catch_up(fixture);
    let leader = fixture.disconnect_leader();
    let callers = StalledCallers::start(fixture, leader, LONG_STALL);
    for _ in 0..commits {
        fixture.inc();
    }

    drop_requests_from(fixture, leader);
    fixture.group().connect_one(leader);
    callers.must_return(fixture, "its server was cut off, replaced as leader, and reconnected");
    heal_links_from(fixture, leader);
}

/// Cuts off the leader, lets a successor commit `commits` entries if any, and returns the old
/// leader. Callers that begin after such commits are deposed within a heartbeat of its return, so
/// they neither time out first, nor use up their stalls on polls.
pub fn isolate_leader(fixture: &Fixture, commits: usize) -> usize {
    catch_up(fixture);
    let leader = fixture.disconnect_leader();
    for _ in 0..commits {
        fixture.inc();
    }
    leader
}

/// What [`depose_and_re_elect`] does, for a report.
pub const RE_ELECTION_EVENT: &str =
    "its server was replaced as leader, and then alone could ask for votes";

/// Lets a new leader replace the entries of `leader`, which is cut off. Then only `leader` can ask
/// for votes, so that it is elected again.
pub fn depose_and_re_elect(fixture: &Fixture, leader: usize) {
    let value = fixture.inc();
    drop_requests_from(fixture, leader);
    fixture.group().connect_one(leader);
    wait_until(RETURN_TIME, || fixture.counters()[leader] >= value);
    rig_election_for(fixture, leader);
}
