//! Part 4A: the simulator stalls a task between two critical sections, while everything else keeps
//! running. On threads, nothing stalls.

use std::time::Duration;

use labrt::JoinHandle;
use tester::{Finding, Findings, fatal, lab_test};

use super::{Load, catch_up, mute, strict, within};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, SERVERS};

/// A caller can stall at any point in `submit` at which it holds no lock. The tests try each of the
/// first `POINTS` of them.
pub const POINTS: u32 = 8;

/// A stall that is long enough for an election and several commits.
pub const LONG_STALL: Duration = Duration::from_secs(4);

/// How long a caller may wait after its stall, once its server knows that it no longer leads.
const SOON: Duration = Duration::from_secs(2);
/// What [`lead_again`] does, for a report.
pub const LEADS_AGAIN: &str =
    "its server was replaced as leader, and then alone could ask for votes";

/// Concurrent callers of one server. Caller `n` stalls at the `n`th point of `submit` at which it
/// holds no lock, and caller 0 does not stall.
pub struct Callers {
    server: usize,
    /// For each caller, the number of its request and its task.
    tasks: Vec<(usize, JoinHandle<()>)>,
    stall: Duration,
}

impl Callers {
    pub fn start(f: &Fixture, server: usize, stall: Duration) -> Callers {
        let start = |nth| {
            let (f, number) = (f.clone(), f.witness.submits(server));
            let submit = move || drop(f.submit_numbered(server, number, nth, stall));
            (number, labrt::spawn_named("submitter", submit))
        };
        Callers { server, tasks: (0..=POINTS).map(start).collect(), stall }
    }

    /// All callers must return soon after `event`, which has just happened.
    pub fn must_return(self, f: &Fixture, event: &str) {
        let waiting = || self.tasks.iter().position(|(_, task)| !task.is_finished());
        within(self.stall + SOON, || waiting().is_none());
        let Some(nth) = waiting() else { return };
        let server = self.server;
        let is_executed = f.witness.is_executed(self.tasks[nth].0);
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
        let finding = Finding::new("every caller returns", observed)
            .not_safety()
            .nodes([f.group().server_name(server)]);
        let hint = (nth > 0).then_some(if is_executed {
            "can the caller miss its reply during a stall?"
        } else {
            "does a waiting caller notice a change of the term, even one during a stall?"
        });
        let finding = hint.into_iter().fold(finding, Finding::hint);
        Findings::of_run().fail(f.witness.with_request(finding, self.tasks[nth].0));
    }
}

/// The entry of a stalled caller is committed and executed before the caller goes on.
#[test]
fn a_reply_comes_before_its_caller_waits_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test replies for stalled callers", strict(None));
        for _ in 0..3 {
            f.inc();
            let callers = Callers::start(&f, f.raft_leader(), Duration::from_millis(150));
            callers.must_return(&f, "a call without a fault");
        }
        catch_up(&f);
        f.finish();
    });
}

/// The leader is deposed while its callers are stalled. The next leader commits `commits` entries,
/// and then nothing more. The old leader's requests are dropped, so it learns of the new term and
/// of these entries at nearly the same moment.
pub fn depose_with_callers(f: &Fixture, commits: usize) {
    catch_up(f);
    let leader = f.disconnect_leader();
    let callers = Callers::start(f, leader, LONG_STALL);
    for _ in 0..commits {
        f.inc();
    }
    mute(f, leader, true);
    f.group().connect_one(leader);
    callers.must_return(f, "its server was cut off, replaced as leader, and reconnected");
    mute(f, leader, false);
}

/// In the first rounds the next leader replaces only the first of the callers' entries, and in the
/// later rounds all of them.
#[test]
fn a_leader_is_deposed_while_its_callers_stall_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test stalled callers of a deposed leader", strict(None));
        for commits in [1, 1, POINTS + 1, POINTS + 1, POINTS + 1] {
            depose_with_callers(&f, commits as usize);
        }
        catch_up(&f);
        f.finish();
    });
}

/// Lets a new leader replace the entries of `leader`, which is cut off. Then only `leader` can ask
/// for votes, so that it is elected again.
pub fn lead_again(f: &Fixture, leader: usize) {
    let value = f.inc();
    mute(f, leader, true);
    f.group().connect_one(leader);
    within(SOON, || f.counters()[leader] >= value);
    (0..SERVERS).for_each(|server| mute(f, server, server != leader));
}

/// While the callers are stalled, their server is deposed, their entries are replaced, and the
/// server is elected again. Catches: a caller that checks only its server's role, and not the term.
#[test]
fn a_leader_is_re_elected_while_its_callers_stall_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test stalled callers of a re-elected leader", strict(None));
        catch_up(&f);
        let leader = f.disconnect_leader();
        let callers = Callers::start(&f, leader, 2 * LONG_STALL);
        lead_again(&f, leader);
        callers.must_return(&f, LEADS_AGAIN);
        (0..SERVERS).for_each(|server| mute(&f, server, false));
        catch_up(&f);
        f.finish();
    });
}

/// The server is shut down while its callers are stalled, and none of them can be answered.
#[test]
fn a_server_ends_while_its_callers_stall_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test stalled callers at a shutdown", strict(None));
        f.inc();
        let leader = f.disconnect_leader();
        let callers = Callers::start(&f, leader, Duration::from_secs(1));
        labrt::sleep(Duration::from_millis(200));
        f.group().shutdown_server(leader);
        callers.must_return(&f, "the shutdown of its server");
        f.finish();
    });
}

/// The same server leads before and after a restart. After the restart it replays its old log while
/// a new caller is waiting. Catches: request ids that start over at each restart, so that an old
/// entry answers the new caller.
#[test]
fn an_old_entry_answers_no_new_caller_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test callers after a restart", strict(None));
        // Only S0 can ask for votes.
        mute(&f, 1, true);
        mute(&f, 2, true);
        for _ in 0..2 {
            // Submit only once S0 leads. A rejected call might use up a request id, and then the
            // new ids would not collide with the old ones.
            let leads = || f.state(0).is_leader();
            for _ in 0..3 {
                if !within(Duration::from_secs(40), leads) {
                    fatal!("only S0 can ask for votes, and is not elected in 40 s");
                }
                let _ = f.submit(0, Request::Inc);
            }
            f.group().shutdown();
            f.group().start_servers();
        }
        f.finish();
    });
}

/// Any task of rsm may stall for a second, while one server after the other is cut off.
pub fn stall_all_tasks(title: &str, max_raft_state: Option<usize>) {
    let f = Fixture::with(title, Conditions { has_long_stalls: true, ..strict(max_raft_state) });
    let load = Load::start(&f, 5, Duration::from_millis(20));
    let stalling = tester::stall_tasks("rsm/src", 100, Duration::from_secs(1));
    for away in (0..SERVERS).cycle().take(6) {
        labrt::sleep(Duration::from_secs(1));
        f.group().disconnect_all(away);
        labrt::sleep(Duration::from_millis(1500));
        f.group().connect_one(away);
    }
    drop(stalling);
    load.end();
    catch_up(&f);
    f.finish();
}

#[test]
fn any_task_may_stall_4a() {
    lab_test!(|| stall_all_tasks("Test stalled tasks", None));
}
