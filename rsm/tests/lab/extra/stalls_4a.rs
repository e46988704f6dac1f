//! Part 4A: the simulator stalls a task between two critical sections, while everything else keeps
//! running. On threads, nothing stalls.
//!
//! A stall stretches the gap between two steps of `submit`, such as proposing a request and
//! registering its caller, until a commit or an election fits into it. Every caller must still
//! return, and the fixture's witness fails the run if one gets the wrong reply.
//!
//! [`StalledCallers`] has one caller for each such gap. The servers replicate a counter, and
//! [`catch_up`] checks that all of them execute a new increment.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::{fatal, lab_test};

use super::stalled_callers::{
    LONG_STALL, RE_ELECTION_EVENT, STALLED_CALLERS, StalledCallers, depose_and_re_elect,
    depose_with_callers, isolate_leader,
};
use super::{
    Load, catch_up, drop_requests_from, heal_all_links, rig_election_for, set_links_from, strict,
    wait_for_leader, wait_until,
};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, SERVERS};

/// The entry of a stalled caller is committed and executed before the caller goes on.
#[test]
fn a_reply_comes_before_its_caller_waits_4a() {
    const ROUNDS: usize = 3;

    lab_test!(|| {
        let fixture = Fixture::with("Test replies for stalled callers", strict(None));
        for _ in 0..ROUNDS {
            fixture.inc();
            let stall = Duration::from_millis(150); // long enough for a commit
            let callers = StalledCallers::start(&fixture, fixture.raft_leader(), stall);
            callers.must_return(&fixture, "a call without a fault");
        }
        catch_up(&fixture);
        fixture.finish();
    });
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

/// While the callers are stalled, their server is deposed, their entries are replaced, and the
/// server is elected again. Catches: a caller that checks only its server's role, and not the term.
#[test]
fn a_leader_is_re_elected_while_its_callers_stall_4a() {
    lab_test!(|| {
        let conditions = Conditions { is_plain_raft: true, ..strict(None) };
        let fixture = Fixture::with("Test stalled callers of a re-elected leader", conditions);
        for commits in [0, STALLED_CALLERS] {
            // The stall must outlast two elections.
            let leader = isolate_leader(&fixture, commits);
            let callers = StalledCallers::start(&fixture, leader, 2 * LONG_STALL);
            depose_and_re_elect(&fixture, leader);
            callers.must_return(&fixture, RE_ELECTION_EVENT);
            heal_all_links(&fixture);
        }
        catch_up(&fixture);
        fixture.finish();
    });
}

/// Every task of rsm that polls is stalled while the leader is deposed and elected again. It then
/// stays idle in the first round, and always has a new caller in the second. Catches: a task that
/// watches only the role for all callers, and one that ends the new term's callers with the old.
#[test]
fn a_leader_is_re_elected_while_its_tasks_stall_4a() {
    /// Each stall lasts at least half of this, which is enough for two elections.
    const STALL: Duration = Duration::from_secs(16);
    /// A task that watches the term must wake up within this time.
    const POLL_TIME: Duration = Duration::from_millis(500);

    lab_test!(|| {
        tester::verdicts::require_simulator("stall a task");
        let conditions = Conditions { is_plain_raft: true, has_long_stalls: true, ..strict(None) };
        let fixture = Fixture::with("Test stalled tasks of a re-elected leader", conditions);
        for is_busy in [false, true] {
            let leader = isolate_leader(&fixture, 0);
            let callers = StalledCallers::start(&fixture, leader, Duration::ZERO);
            labrt::sleep(Duration::from_millis(100)); // lets them propose their requests

            let stalling = tester::stalls::stall_tasks("rsm/src", 1, STALL);
            labrt::sleep(POLL_TIME);
            drop(stalling);

            let successor = wait_for_leader(&fixture);
            let successor_term = fixture.state(successor).term;
            rig_election_for(&fixture, leader);
            fixture.group().connect_one(leader);
            wait_until(STALL / 4, || fixture.state(leader).term > successor_term);
            let load = is_busy.then(|| {
                let latency = Duration::from_millis(50);
                set_links_from(&fixture, leader, LinkFaults { latency, ..LinkFaults::default() });
                Load::start(&fixture, 1, Duration::ZERO)
            });

            labrt::sleep(STALL);
            callers
                .must_return(&fixture, "its tasks were stalled while it was deposed and elected");
            heal_all_links(&fixture);
            if let Some(load) = load {
                load.end();
            }
        }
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
    const REQUESTS_PER_ROUND: usize = 3;

    lab_test!(|| {
        let fixture = Fixture::with("Test callers after a restart", strict(None));
        // Only S0 can ask for votes.
        drop_requests_from(&fixture, 1);
        drop_requests_from(&fixture, 2);

        // The first round writes the entries that the second one replays.
        for _ in 0..2 {
            // Submit only once S0 leads. A rejected call might use up a request id, and then the
            // new ids would not collide with the old ones.
            let leads = || fixture.state(0).is_leader();
            for _ in 0..REQUESTS_PER_ROUND {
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
    const CALLERS: usize = 5;
    const REQUEST_PAUSE: Duration = Duration::from_millis(20);
    /// A task stalls at one in this many opportunities.
    const STALL_ONE_IN: u32 = 100;

    let fixture =
        Fixture::with(title, Conditions { has_long_stalls: true, ..strict(max_raft_state) });
    let load = Load::start(&fixture, CALLERS, REQUEST_PAUSE);
    let stalling = tester::stalls::stall_tasks("rsm/src", STALL_ONE_IN, Duration::from_secs(1));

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

/// Catches: races in rsm's own tasks, such as the one that executes entries.
#[test]
fn any_task_may_stall_4a() {
    lab_test!(|| stall_all_tasks("Test stalled tasks", None));
}
