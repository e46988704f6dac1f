//! Part 4A: the simulator stalls a task between two critical sections, while everything else keeps
//! running. On threads, nothing stalls.
//!
//! A stall stretches the gap between two steps of `submit`, such as proposing a request and
//! registering its caller, until a commit or an election fits into it. Every caller must still
//! return, and the witness (`witness.rs`) fails the run if one gets the wrong reply.

use std::time::Duration;

use labrt::JoinHandle;
use tester::{Finding, Findings, fatal, lab_test};

use super::{
    Load, catch_up, drop_requests_from, heal_all_links, heal_links_from, rig_election_for, strict,
    wait_until,
};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, SERVERS};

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
    task: JoinHandle<()>,
}

impl StalledCallers {
    pub fn start(fixture: &Fixture, server: usize, stall: Duration) -> StalledCallers {
        let mut callers = Vec::new();
        for point in 0..=STALL_POINTS {
            let fixture = fixture.clone();
            let number = fixture.witness.record_submission(server);
            let submit = move || drop(fixture.submit_numbered(server, number, point, stall));
            callers.push(Caller { number, task: labrt::spawn_named("submitter", submit) });
        }
        StalledCallers { server, callers, stall }
    }

    /// All callers must return soon after `event`, which has just happened.
    pub fn must_return(self, fixture: &Fixture, event: &str) {
        let first_waiting = || self.callers.iter().position(|caller| !caller.task.is_finished());
        wait_until(self.stall + RETURN_TIME, || first_waiting().is_none());
        if let Some(nth) = first_waiting() {
            self.fail_still_waiting(fixture, nth, event);
        }
    }

    /// Fails the test, because caller `nth` has not returned after `event`.
    fn fail_still_waiting(&self, fixture: &Fixture, nth: usize, event: &str) -> ! {
        let server = self.server;
        let number = self.callers[nth].number;
        let is_executed = fixture.witness.is_executed(number);
        let executed = if is_executed {
            format!(", and S{server} has executed its request")
        } else {
            String::new()
        };
        let stalled = match nth {
            0 => String::new(),
            _ => format!("; the test stalls it for at most {:?} inside `submit`", self.stall),
        };
        let observed =
            format!("`submit` at S{server} still waits after {event}{executed}{stalled}");

        let mut finding = Finding::new("every caller returns", observed)
            .not_safety()
            .nodes([fixture.group().server_name(server)]);
        if nth > 0 {
            finding = finding.hint(if is_executed {
                "can the caller miss its reply during a stall?"
            } else {
                "does a waiting caller notice a change of the term, even one during a stall?"
            });
        }
        Findings::of_run().fail(fixture.witness.with_request(finding, number));
    }
}

/// The entry of a stalled caller is committed and executed before the caller goes on.
#[test]
fn a_reply_comes_before_its_caller_waits_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test replies for stalled callers", strict(None));
        for _ in 0..3 {
            fixture.inc();
            let stall = Duration::from_millis(150); // long enough for a commit
            let callers = StalledCallers::start(&fixture, fixture.raft_leader(), stall);
            callers.must_return(&fixture, "a call without a fault");
        }
        catch_up(&fixture);
        fixture.finish();
    });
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

/// In the first rounds the next leader replaces only the first of the callers' entries, and in the
/// later rounds all of them.
#[test]
fn a_leader_is_deposed_while_its_callers_stall_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test stalled callers of a deposed leader", strict(None));
        for commits in [1, 1, STALLED_CALLERS, STALLED_CALLERS, STALLED_CALLERS] {
            depose_with_callers(&fixture, commits);
        }
        catch_up(&fixture);
        fixture.finish();
    });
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

/// While the callers are stalled, their server is deposed, their entries are replaced, and the
/// server is elected again. Catches: a caller that checks only its server's role, and not the term.
#[test]
fn a_leader_is_re_elected_while_its_callers_stall_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test stalled callers of a re-elected leader", strict(None));
        catch_up(&fixture);

        // The stall must outlast two elections.
        let leader = fixture.disconnect_leader();
        let callers = StalledCallers::start(&fixture, leader, 2 * LONG_STALL);
        depose_and_re_elect(&fixture, leader);
        callers.must_return(&fixture, RE_ELECTION_EVENT);

        heal_all_links(&fixture);
        catch_up(&fixture);
        fixture.finish();
    });
}

/// The server is shut down while its callers are stalled, and none of them can be answered.
#[test]
fn a_server_ends_while_its_callers_stall_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test stalled callers at a shutdown", strict(None));
        fixture.inc();

        // The shutdown comes early in the stall.
        let leader = fixture.disconnect_leader();
        let callers = StalledCallers::start(&fixture, leader, Duration::from_secs(1));
        labrt::sleep(Duration::from_millis(200));
        fixture.group().shutdown_server(leader);
        callers.must_return(&fixture, "the shutdown of its server");
        fixture.finish();
    });
}

/// The same server leads before and after a restart. After the restart it replays its old log while
/// a new caller is waiting. Catches: request ids that start over at each restart, so that an old
/// entry answers the new caller.
#[test]
fn an_old_entry_answers_no_new_caller_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test callers after a restart", strict(None));
        // Only S0 can ask for votes.
        drop_requests_from(&fixture, 1);
        drop_requests_from(&fixture, 2);

        for _ in 0..2 {
            // Submit only once S0 leads. A rejected call might use up a request id, and then the
            // new ids would not collide with the old ones.
            let leads = || fixture.state(0).is_leader();
            for _ in 0..3 {
                if !wait_until(Duration::from_secs(40), leads) {
                    fatal!("only S0 can ask for votes, and is not elected in 40 s");
                }
                let _ = fixture.submit(0, Request::Inc);
            }

            fixture.group().shutdown();
            fixture.group().start_servers();
        }
        fixture.finish();
    });
}

/// Any task of rsm may stall for a second, while one server after the other is cut off.
pub fn stall_all_tasks(title: &str, max_raft_state: Option<usize>) {
    let fixture =
        Fixture::with(title, Conditions { has_long_stalls: true, ..strict(max_raft_state) });
    let load = Load::start(&fixture, 5, Duration::from_millis(20));
    let stalling = tester::stall_tasks("rsm/src", 100, Duration::from_secs(1));

    // Each server is cut off twice, for longer than an election takes.
    for away in (0..SERVERS).cycle().take(2 * SERVERS) {
        labrt::sleep(Duration::from_secs(1));
        fixture.group().disconnect_all(away);
        labrt::sleep(Duration::from_millis(1500));
        fixture.group().connect_one(away);
    }

    drop(stalling);
    load.end();
    catch_up(&fixture);
    fixture.finish();
}

/// Catches: races in the reader and in any other task of rsm, which the tests above do not stall.
#[test]
fn any_task_may_stall_4a() {
    lab_test!(|| stall_all_tasks("Test stalled tasks", None));
}
