//! Sessions end in the order of the log, and later requests of an ended session are rejected.
//!
//! A session holds the number of a client's last write, so that the servers can detect duplicates.
//! To bound their memory, they count writes in *windows* of a fixed size, and end a session after
//! one to two windows without a write of its client. A later request of that session could be a
//! duplicate, so it must be rejected. These tests choose tiny windows.
//!
//! The harness checks a history of all calls for linearizability, except those of `clerk.bare()`.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use kvraft::Reads;
use kvraft::append::{
    Change, Clerk, Machine, PutAppend, PutAppendArgs, PutAppendError, PutAppendReply, RequestId,
    SessionId, Sessions, Stamp, Time, TimeReply,
};
use labrpc::{ClientEnd, Network, Server, Service};
use rsm::Snapshot as _;
use rsm::typed::Request as _;
use tester::kv::ELECTION_TIMEOUT;
use tester::kv::append::{AppendHarness, element};
use tester::safety::check_snapshots;
use tester::{Group, assert_eq, lab_test};

use crate::harness::{Running, Servers};

/// Values for `max_raft_state`, the size of the log in bytes that causes a snapshot.
const SNAPSHOT_AFTER_EVERY_COMMAND: Option<usize> = Some(1);
const FREQUENT_SNAPSHOTS: Option<usize> = Some(500);

/// The Append with this `number` in a session that was opened before any write.
fn append_args(session: u64, number: u64, key: &str, value: &str) -> PutAppendArgs {
    let write = RequestId { session: SessionId::new(session), opened: Stamp::ZERO, number };
    PutAppendArgs { write, key: key.to_owned(), change: Change::Append(value.to_owned()) }
}

// ---- A whole cluster ----

/// Sends a write to all three servers without a clerk, and returns the answer of the only leader.
fn send_to_leader(
    harness: &AppendHarness,
    group: &Group,
    args: &PutAppendArgs,
) -> Result<(), PutAppendError> {
    let client = harness.cluster().make_client();
    let mut decided = Vec::new();
    for server in 0..group.n() {
        if let Ok(reply) = client.call::<PutAppend>(group.server_name(server), args)
            && reply.outcome != Err(PutAppendError::WrongLeader)
        {
            decided.push(reply.outcome);
        }
    }
    assert_eq!(decided.len(), 1, "{decided:?}");
    decided[0]
}

/// An executed request arrives again after its session has ended. Every leader rejects it, with and
/// without snapshots, and all servers have the same sessions. Active clients are not affected.
#[test]
fn a_late_duplicate_of_an_ended_session_is_refused() {
    for max_raft_state in [None, SNAPSHOT_AFTER_EVERY_COMMAND] {
        lab_test!(move || check_late_duplicate(max_raft_state));
    }
}

fn check_late_duplicate(max_raft_state: Option<usize>) {
    const WINDOW: u64 = 20;

    let (harness, replicas) =
        Servers { max_raft_state, ..Servers::new(3) }.set_up_with(Reads::Logged, WINDOW);
    let group = harness.cluster().group(0);
    harness.cluster().begin("Test: a late duplicate of an ended session");
    let clerk = harness.make_clerk();
    let idle_clerk = harness.make_clerk();
    harness.append(&idle_clerk, "idle", "a");
    harness.append(&clerk, "k", "");

    // A third client writes once, and repeats its request.
    let unused_session = 77;
    let late = append_args(unused_session, 1, "late", "once");
    let send_copy = || send_to_leader(&harness, &group, &late);
    assert_eq!(send_copy(), Ok(()));
    assert_eq!(send_copy(), Ok(()), "a repetition while the session lives");

    // Two windows of other writes end its session.
    for number in 0..2 * WINDOW {
        harness.append(&clerk, "k", &number.to_string());
    }
    let answer = send_copy();
    assert_matches!(
        answer,
        Err(PutAppendError::SessionEnded { .. }),
        "the answer to a late duplicate of an ended session"
    );

    // The rule also holds after a restart.
    group.shutdown();
    group.start_servers();
    harness.append(&clerk, "k", "!");
    let answer = send_copy();
    assert_matches!(
        answer,
        Err(PutAppendError::SessionEnded { .. }),
        "after a restart, a late duplicate of an ended session gets {answer:?}: the sessions are \
         lost"
    );
    // The history lacks the third client's write, so it must not have this read either.
    assert_eq!(clerk.bare().get("late"), "once", "the late duplicate was executed");

    // A client that was idle for as long opens a new session, and its caller notices
    // nothing. Its Get finds the leader, so that the Append is sent only once.
    harness.check(&idle_clerk, "idle", "a");
    harness.append(&idle_clerk, "idle", "b");
    harness.check(&idle_clerk, "idle", "ab");

    check_servers_have_same_sessions(&replicas, WINDOW);
    harness.cleanup();
}

/// Checks that all three servers have ended the same sessions, and keep two windows at most.
fn check_servers_have_same_sessions(replicas: &Running<Machine>, window: u64) {
    labrt::sleep(ELECTION_TIMEOUT); // until the followers have caught up

    let sessions = |server| replicas.with_machine(server, |machine| machine.sessions().clone());
    assert_eq!(sessions(0), sessions(1));
    assert_eq!(sessions(0), sessions(2));
    assert!(sessions(0).len() as u64 <= 2 * window);
}

/// Clients come and go all the time, on an unreliable network with restarts, and some of their
/// sessions end. Each append is executed once, or at most once if the clerk cannot know.
#[test]
fn appends_are_executed_once_while_sessions_end() {
    lab_test!(|| {
        const CLIENTS: usize = 5;
        const APPENDS: usize = 20;
        const WINDOW: u64 = 3;
        let (harness, _) =
            Servers { reliable: false, max_raft_state: FREQUENT_SNAPSHOTS, ..Servers::new(3) }
                .set_up_with(Reads::Logged, WINDOW);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: sessions end while clients append");

        // Not recorded in the history. The check below is exact, whereas a history with so many
        // uncertain writes would permit too much.
        let clients = harness.spawn_clients(CLIENTS, move |me, clerk| {
            let mut uncertain = Vec::new();
            for number in 0..APPENDS {
                if clerk.bare().append(&me.to_string(), &element(me, number)).is_err() {
                    uncertain.push(number);
                }
                labrt::sleep(Duration::from_millis(labrt::random_range(0..200)));
            }
            uncertain
        });
        labrt::sleep(Duration::from_secs(1));
        group.shutdown();
        group.start_servers();

        let clerk = harness.make_clerk();
        for (me, client) in clients.into_iter().enumerate() {
            let uncertain = AppendHarness::join(client);
            let value = clerk.bare().get(&me.to_string());
            for number in 0..APPENDS {
                let times = value.matches(&element(me, number)).count();
                let is_allowed = times == 1 || (times == 0 && uncertain.contains(&number));
                assert!(is_allowed, "{} is there {times} times in {value}", element(me, number));
            }
        }
        harness.cleanup();
    });
}

/// A client was idle for a long time, and the group has a new leader. The client's write reaches
/// the wrong server first, but its result must still be certain.
#[test]
fn a_client_that_was_idle_writes_with_certainty() {
    lab_test!(|| {
        const ROUNDS: usize = 3;
        const WINDOW: u64 = 5;
        let (harness, replicas) = Servers::new(3).set_up_with(Reads::Logged, WINDOW);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a client that was idle");
        let clerk = harness.make_clerk();
        let idle_clerk = harness.make_clerk();

        for round in 0..ROUNDS {
            harness.append(&idle_clerk, "idle", &element(0, round));

            // The server that the idle clerk knows becomes a follower, and its session ends.
            let old_leader = replicas.leader();
            group.disconnect_all(old_leader);
            replicas.wait_for_leader_besides(old_leader);
            group.connect_one(old_leader);
            for number in 0..3 * WINDOW {
                harness.append(&clerk, "k", &number.to_string());
            }
            labrt::sleep(Duration::from_millis(200));
        }

        let expected: String = (0..ROUNDS).map(|round| element(0, round)).collect();
        harness.check(&idle_clerk, "idle", &expected);
        harness.cleanup();
    });
}

/// After a restart, the leader has executed nothing of a log that spans several session windows.
#[test]
fn the_first_append_after_a_restart_has_a_known_result() {
    lab_test!(|| {
        const WINDOW: u64 = 5;
        let (harness, _) = Servers::new(3).set_up_with(Reads::Logged, WINDOW);
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: the first append after a restart");
        let clerk = harness.make_clerk();
        for _ in 0..4 * WINDOW {
            harness.append(&clerk, "old", "x");
        }

        group.shutdown();
        group.start_servers();
        assert_eq!(harness.make_clerk().bare().append("new", "x"), Ok(()));
        harness.cleanup();
    });
}

// ---- The clerk, against fake servers ----

/// A rejection does not prove that a write had no effect. The network may have duplicated the
/// request, so that one copy was executed, and the clerk sees only the rejection of the other. So
/// the clerk must report the error, and must not write again in a new session.
#[test]
fn a_refusal_is_not_taken_for_a_promise() {
    let ended = PutAppendError::SessionEnded { now: Stamp::ZERO };
    lab_test!(move || check_write_is_sent_once(FirstAsked::Leader, ended, Error::Maybe));
    lab_test!(move || check_write_is_sent_once(FirstAsked::Follower, ended, Error::Maybe));

    let too_large = PutAppendError::TooLarge;
    lab_test!(move || check_write_is_sent_once(FirstAsked::Leader, too_large, Error::TooLarge));
}

/// Checks that a clerk turns the leader's `rejection` into the `expected` error, without a retry.
fn check_write_is_sent_once(first_asked: FirstAsked, rejection: PutAppendError, expected: Error) {
    let network = Network::new();
    let writes = Arc::new(AtomicUsize::new(0));
    let follower = serve(&network, "follower", fake_follower());
    let leader = serve(&network, "leader", fake_leader(rejection, Arc::clone(&writes)));
    let ends = match first_asked {
        FirstAsked::Leader => vec![leader, follower],
        FirstAsked::Follower => vec![follower, leader],
    };

    let clerk = Clerk::new(ends).unwrap();
    let deadline = labrt::now() + Duration::from_secs(5);
    assert_eq!(clerk.append_until(deadline, "k", "v"), Err(expected));
    assert_eq!(writes.load(Ordering::SeqCst), 1, "the clerk wrote again");
}

/// The server that comes first in the clerk's list.
#[derive(Clone, Copy)]
enum FirstAsked {
    Leader,
    Follower,
}

fn fake_follower() -> Service {
    Service::new("KVServer")
        .method::<Time>(|_| TimeReply { outcome: Err(Error::WrongLeader) })
        .method::<PutAppend>(|_| PutAppendReply { outcome: Err(PutAppendError::WrongLeader) })
}

/// Counts each write as executed, but replies with the `rejection` that a second copy would get.
fn fake_leader(rejection: PutAppendError, writes: Arc<AtomicUsize>) -> Service {
    Service::new("KVServer")
        .method::<Time>(|_| TimeReply { outcome: Ok(Stamp::ZERO) })
        .method::<PutAppend>(move |_| {
            writes.fetch_add(1, Ordering::SeqCst);
            PutAppendReply { outcome: Err(rejection) }
        })
}

/// Adds a server with this service, and returns an end to it.
fn serve(network: &Network, name: &str, service: Service) -> ClientEnd {
    network.add_server(name, Server::new().add(service));
    let end = network.make_end(name).unwrap();
    network.connect(name, name).unwrap();
    network.enable(name, true).unwrap();
    end
}

// ---- The state machine alone ----

/// A repeated write gets the answer of the first one, also if that was a rejection. A snapshot
/// changes no answer.
#[test]
fn a_snapshot_has_all_answers() {
    const WRITES: usize = 300;
    const WINDOW: u64 = 40;

    lab_test!(|| {
        let execute =
            |machine: &mut Machine, args| (execute_twice(machine, args), machine.get("k"));

        // This compares two machines, one of which is restored from a snapshot after each write.
        let machine = Machine::new(Sessions::new(WINDOW));
        check_snapshots(machine, restart_from_snapshot, execute, random_writes(WRITES));
    });
}

/// Appends from a few sessions. Half of them repeat their session's last number, often after writes
/// of other sessions. The one in the middle is too large.
fn random_writes(count: usize) -> impl Iterator<Item = PutAppendArgs> {
    const SESSIONS: usize = 4;

    let mut last_numbers = [0; SESSIONS];
    (0..count).map(move |position| {
        let session = labrt::random_range(0..SESSIONS);
        last_numbers[session] += labrt::random_range(0..2);
        let number = last_numbers[session].max(1); // a session's numbers begin at 1

        let value = if position == count / 2 {
            "x".repeat(kvapi::MAX_VALUE_BYTES + 1)
        } else {
            position.to_string()
        };
        append_args(session as u64, number, "k", &value)
    })
}

fn restart_from_snapshot(machine: &Machine) -> Machine {
    let mut restarted = Machine::default();
    restarted.restore(&machine.snapshot()).expect("its own snapshot");
    restarted
}

/// Executes a write and its repetition, and returns the answer on which they must agree.
fn execute_twice(machine: &mut Machine, args: PutAppendArgs) -> Result<(), PutAppendError> {
    let first = args.clone().execute(machine);
    let again = args.execute(machine);

    // `SessionEnded` carries the current time, which differs between the two.
    let is_same = first == again || matches!(first, Err(PutAppendError::SessionEnded { .. }));
    assert!(is_same, "a write gets {first:?}, and its repetition {again:?}");
    first
}
