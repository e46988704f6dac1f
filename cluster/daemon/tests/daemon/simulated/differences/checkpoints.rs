//! A harmless change of a service is rolled out, and a build with an edited request refuses to
//! start (docs/services/differences.md). A server that withdraws fails the run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use daemon::{Client, Exit};
use labrt::{JoinHandle, sleep};

use super::journal::{
    Clock, Edited, First, Grown, Journal, Request, Reworded, SERIALIZING_TIME, Versioned,
    VersionedAndEdited, program, with_after_restore,
};
use crate::simulated::fixture::{
    ALL, Cluster, EXIT_FAILED, EXIT_MISCONFIGURED, PLAIN, Program, STUCK, STUCK_REQUEST_TIME,
    TINY_LOG, assert_failed, member_list, next_server, simulate, simulate_once, wait_for,
    wait_until_ready,
};

const FIRST: Program = program::<Journal<First>>;
const REWORDED: Program = program::<Journal<Reworded>>;
const EDITED: Program = program::<Journal<Edited>>;
const VERSIONED: Program = program::<Journal<Versioned<1>>>;

const DESPITE_DIFFERENCES: &str = "--serve-despite-differences";

/// Long enough for an election, and for all servers to execute what is committed.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// Only a call that cannot succeed takes this long.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

fn connect() -> Client<Journal<First>> {
    Client::connect_to("Sum", &member_list(ALL), None).unwrap()
}

/// Executes a request `count` times, and lets all servers catch up.
fn call(request: Request, count: usize) {
    let client = connect();
    for _ in 0..count {
        let reply = client.call_within(CALL_TIMEOUT, request.clone()).unwrap();
        assert_eq!(reply.is_err(), matches!(request, Request::Fail));
    }
    sleep(SETTLING_TIME);
}

fn history() -> Vec<u64> {
    connect().query_within(CALL_TIMEOUT, ()).unwrap().unwrap()
}

/// A client that keeps writing, and fails the run if a call fails or the history is rewritten.
struct SteadyClient {
    is_done: Arc<AtomicBool>,
    /// Returns the time of its slowest round.
    task: JoinHandle<Duration>,
}

impl SteadyClient {
    fn start() -> SteadyClient {
        let is_done = Arc::new(AtomicBool::new(false));
        let must_stop = Arc::clone(&is_done);
        let task = labrt::spawn(move || {
            let client = connect();
            let mut seen = Vec::new();
            let mut slowest = Duration::ZERO;
            while !must_stop.load(Ordering::Relaxed) {
                let began = labrt::now();
                client.call_within(CALL_TIMEOUT, Request::Write).unwrap().unwrap();
                client.call_within(CALL_TIMEOUT, Request::Fail).unwrap().unwrap_err();
                let history = client.query_within(CALL_TIMEOUT, ()).unwrap().unwrap();
                assert!(history.starts_with(&seen), "{seen:?} has become {history:?}");
                seen = history;
                slowest = slowest.max(began.elapsed());
                sleep(Duration::from_millis(50));
            }
            slowest
        });
        sleep(SETTLING_TIME);
        SteadyClient { is_done, task }
    }

    fn stop(self) -> Duration {
        self.is_done.store(true, Ordering::Relaxed);
        self.task.join().unwrap()
    }
}

/// Starts a server with `build`, without waiting for it.
fn start(cluster: &mut Cluster, id: u8, build: Program, options: &str) {
    cluster.program = build;
    cluster.serve(id, &format!("--cluster {} {options}", member_list(ALL)));
}

/// Stops these servers in turn, unless they have exited, and starts them with `build`. Each must
/// become ready.
fn roll_out(cluster: &mut Cluster, ids: &[u8], build: Program, options: &str) {
    for &id in ids {
        stop_if_running(cluster, id);
        start(cluster, id, build, options);
        wait_until_ready(id);
        sleep(SETTLING_TIME / 4);
    }
}

fn stop_if_running(cluster: &mut Cluster, id: u8) {
    if cluster.servers.contains_key(&id) {
        cluster.stop(id);
    }
}

/// Checks that `build` exits with the alarm, and with a code after which systemd does not retry.
#[track_caller]
fn assert_refused(cluster: &mut Cluster, id: u8, build: Program, options: &str) {
    stop_if_running(cluster, id);
    start(cluster, id, build, options);
    let exit = cluster.wait_for_exit(id);
    assert_failed(&exit, EXIT_MISCONFIGURED, "differ from those of the previous build");
    assert!(!exit.text.contains("requests:"), "any request may be the cause: {}", exit.text);
}

/// Restarts the leader until server `id` leads, so that clients see its state.
fn let_lead(cluster: &mut Cluster, id: u8, build: Program) {
    wait_for(&format!("server {id} to lead"), || {
        let leader = cluster.leader();
        if leader != id {
            roll_out(cluster, &[leader], build, "");
        }
        (leader == id).then_some(())
    });
}

#[test]
fn a_reworded_error_is_rolled_out_and_back_with_and_without_snapshots() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        let client = SteadyClient::start();
        for options in ["", TINY_LOG] {
            roll_out(cluster, ALL, REWORDED, options);
            roll_out(cluster, ALL, FIRST, options);
        }
        client.stop();
    });
}

#[test]
fn a_grown_state_is_rolled_out_after_going_back() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        let client = SteadyClient::start();

        // The snapshots lack the new field, so the next replay gives it other values.
        roll_out(cluster, &[1, 2], program::<Grown<First>>, "");
        cluster.run("snapshot", ALL, "");
        roll_out(cluster, &[1, 2], program::<Grown<Reworded>>, "");
        roll_out(cluster, &[2, 1], FIRST, "");

        roll_out(cluster, ALL, program::<Grown<Versioned<1>>>, "");
        roll_out(cluster, ALL, program::<Grown<Versioned<2>>>, "");
        client.stop();
        assert_eq!(history().last(), Some(&2));
    });
}

#[test]
fn an_edit_halts_at_the_first_server_which_goes_back_with_its_whole_past() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        let client = SteadyClient::start();

        let builds = [EDITED, program::<Grown<Edited>>, program::<Grown<VersionedAndEdited>>];
        for (id, build) in ALL.iter().copied().zip(builds) {
            assert_refused(cluster, id, build, "");

            sleep(SETTLING_TIME / 4);
            roll_out(cluster, &[id], FIRST, "");
            let_lead(cluster, id, FIRST);
        }
        client.stop();
        assert!(history().iter().all(|number| *number == 1));
    });
}

#[test]
fn a_snapshot_that_is_due_in_the_replay_does_not_destroy_the_way_back() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Write, 200);

        assert_refused(cluster, 1, EDITED, TINY_LOG);
        sleep(SETTLING_TIME);
        roll_out(cluster, &[1], FIRST, "");
        let_lead(cluster, 1, FIRST);
        assert_eq!(history(), [1; 200]);
    });
}

#[test]
fn a_new_build_must_reach_its_checkpoint_although_the_leader_has_a_later_snapshot() {
    simulate(FIRST, |cluster| {
        cluster.start_with(ALL, TINY_LOG);
        call(Request::Write, 5);
        cluster.stop(1);
        call(Request::Write, 200);

        assert_refused(cluster, 1, EDITED, "");
        roll_out(cluster, &[1], REWORDED, "");

        // Its next checkpoint counts again.
        call(Request::Write, 1);
        assert_refused(cluster, 1, EDITED, "");
    });
}

/// The entries that its start has replayed must not be executed again when Raft delivers them.
#[test]
fn a_new_build_executes_each_entry_once_and_then_takes_snapshots() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Write, 200);
        roll_out(cluster, &[1], REWORDED, TINY_LOG);
        call(Request::Fail, 1);
        let_lead(cluster, 1, REWORDED);
        assert_eq!(history(), [1; 200]);

        // The log has no write any more that could reveal an edit.
        roll_out(cluster, &[1], EDITED, "");
    });
}

#[test]
fn a_refusal_survives_restarts_and_crashes_of_the_previous_build() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Write, 1);

        assert_refused(cluster, 1, EDITED, "");
        assert_refused(cluster, 1, EDITED, "");
        roll_out(cluster, &[1], FIRST, "");
        cluster.kill(1);
        assert_refused(cluster, 1, EDITED, "");
        roll_out(cluster, &[1], REWORDED, "");
    });
}

#[test]
fn an_edited_request_that_comes_late_halts_the_second_server_and_costs_the_first_its_disk() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Note, 1);
        let first = next_server(cluster.leader());
        let second = next_server(first);
        roll_out(cluster, &[first], EDITED, "");
        call(Request::Write, 1);

        assert_refused(cluster, second, EDITED, "");
        roll_out(cluster, &[second], FIRST, "");
        assert_refused(cluster, first, FIRST, "");

        cluster.directories.remove(&first);
        roll_out(cluster, &[first], FIRST, "");
        let_lead(cluster, first, FIRST);
        assert_eq!(history(), [1]);
    });
}

/// After a snapshot, the previous build has nothing to replay, and cannot notice the edit.
#[test]
fn going_back_with_a_new_disk_repairs_a_server_that_has_an_edit_in_its_snapshot() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Note, 1);
        let first = next_server(cluster.leader());
        let second = next_server(first);
        roll_out(cluster, &[first], EDITED, "");
        call(Request::Write, 1);
        assert_refused(cluster, second, EDITED, "");
        roll_out(cluster, &[second], FIRST, "");
        cluster.run("snapshot", ALL, "");

        cluster.lose_disk(first);
        roll_out(cluster, &[first], FIRST, "");
        let_lead(cluster, first, FIRST);
        assert_eq!(history(), [1]);
    });
}

#[test]
fn the_option_finishes_a_rollout_whose_edit_clients_have_seen() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Note, 1);
        let old_leader = cluster.leader();
        let first = next_server(old_leader);
        let second = next_server(first);
        roll_out(cluster, &[first, second], EDITED, "");
        call(Request::Write, 1);

        assert_refused(cluster, old_leader, EDITED, "");
        assert_eq!(history(), [2]);
        roll_out(cluster, &[old_leader], EDITED, DESPITE_DIFFERENCES);
        roll_out(cluster, &[old_leader], EDITED, "");
        let_lead(cluster, old_leader, EDITED);
        assert_eq!(history(), [2]);
    });
}

#[test]
fn clients_do_not_wait_for_the_checkpoint_of_a_leader() {
    simulate(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Fill, 1);
        let client = SteadyClient::start();

        let began = labrt::now();
        cluster.stop(cluster.leader());
        assert!(began.elapsed() >= SERIALIZING_TIME);
        let slowest = client.stop();
        assert!(slowest < Duration::from_millis(250), "a round has taken {slowest:?}");
    });
}

#[test]
fn a_stuck_machine_does_not_keep_its_server_from_stopping() {
    simulate_once(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        let leader = cluster.leader();
        cluster.try_run("call", ALL, &format!("--seconds 1 [1,{STUCK:?}]"));

        let began = labrt::now();
        cluster.stop(leader);
        assert!(began.elapsed() < STUCK_REQUEST_TIME / 2, "{:?}", began.elapsed());
    });
}

/// Stores notes that the build `refused` cannot reproduce, and follows the manual's way forward.
fn get_past_stored_notes(cluster: &mut Cluster, refused: Program) {
    let previous = cluster.program;
    cluster.start(ALL);
    call(Request::Note, 2);
    cluster.run("snapshot", ALL, "");
    call(Request::Note, 1);
    assert_refused(cluster, 1, refused, "");
    roll_out(cluster, &[1], previous, "");

    let client = SteadyClient::start();
    roll_out(cluster, ALL, VERSIONED, DESPITE_DIFFERENCES);
    wait_for("the activation", || (history().last() == Some(&2)).then_some(()));
    roll_out(cluster, ALL, VERSIONED, "");

    // The next build needs no option, and all servers agree on the notes.
    roll_out(cluster, ALL, program::<Journal<Versioned<2>>>, "");
    let notes = connect().call_within(CALL_TIMEOUT, Request::ReadNotes);
    assert_eq!(notes, Ok(Err("E1 E1 E1".to_owned())));
    sleep(SETTLING_TIME);
    client.stop();
    for &id in ALL {
        wait_until_ready(id);
    }
}

#[test]
fn a_state_with_the_text_of_an_error_has_a_way_forward() {
    simulate(FIRST, |cluster| get_past_stored_notes(cluster, REWORDED));
}

#[test]
fn a_state_with_the_time_of_a_clock_has_a_way_forward() {
    simulate(program::<Journal<Clock<1>>>, |cluster| {
        get_past_stored_notes(cluster, program::<Journal<Clock<2>>>);
    });
}

/// Restores the cluster's backup with `build`, for a cluster of server 1 alone.
fn restore(cluster: &mut Cluster, build: Program, options: &str) -> Exit {
    cluster.program = build;
    cluster.directories.remove(&1);
    cluster.launch(1, "restore /backup", &format!("--cluster {} {options}", member_list(&[1])));
    cluster.wait_for_exit(1)
}

#[test]
fn restore_refuses_an_edited_build_unless_it_gets_the_option() {
    simulate_once(FIRST, |cluster| {
        cluster.start(ALL);
        call(Request::Write, 2);
        cluster.stop(1);
        cluster.kill_all(&[2, 3]);
        cluster.backup = cluster.directories[&1].after_kill();

        let restored_history = |cluster: &mut Cluster, build, options| {
            let Exit { code, text, .. } = restore(cluster, build, options);
            assert_eq!(code, 0, "{text}");
            cluster.start(&[1]);
            let history = cluster.run("call", &[1], "--query null");
            cluster.kill(1);
            history
        };
        for edited in [EDITED, with_after_restore::<Journal<Edited>>] {
            let refusal = "differ from those of the previous build";
            assert_failed(&restore(cluster, edited, ""), EXIT_FAILED, refusal);
            assert_eq!(restored_history(cluster, edited, DESPITE_DIFFERENCES), "[2,2]\n");
        }
        for reworded in [REWORDED, with_after_restore::<Journal<Reworded>>] {
            assert_eq!(restored_history(cluster, reworded, ""), "[1,1]\n");
        }
    });
}
