//! Sessions end in the order of the log, and later requests of an ended session are rejected.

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
use labrpc::{Network, Server, Service};
use rsm::{Request as _, Snapshot as _};
use tester::kv::ELECTION_TIMEOUT;
use tester::kv::append::{AppendHarness, element};
use tester::{assert_eq, check_snapshots, lab_test};

use crate::harness::Servers;

fn append(session: u64, opened: Stamp, number: u64, key: &str, value: &str) -> PutAppendArgs {
    let write = RequestId { session: SessionId::new(session), opened, number };
    PutAppendArgs { write, key: key.to_owned(), change: Change::Append(value.to_owned()) }
}

/// An executed request arrives again after its session has ended. Every leader rejects it, with and
/// without snapshots, and all servers have the same sessions. Active clients are not affected.
#[test]
fn a_late_duplicate_of_an_ended_session_is_refused() {
    for max_raft_state in [None, Some(1)] {
        lab_test!(move || {
            const WINDOW: u64 = 20;
            let (h, running) =
                Servers { max_raft_state, ..Servers::new(3) }.set_up_with(Reads::Logged, WINDOW);
            let group = h.cluster().group(0);
            h.cluster().begin("Test: a late duplicate of an ended session");
            let ck = h.make_clerk();
            let idle = h.make_clerk();
            h.append(&idle, "idle", "a");
            h.append(&ck, "k", "");
            let send = |args: &PutAppendArgs| {
                // Sent to all servers, because one of them leads.
                let client = h.cluster().make_client();
                let answers = (0..3).map(|i| client.call::<PutAppend>(group.server_name(i), args));
                let outcome =
                    |reply: Result<kvraft::append::PutAppendReply, _>| Some(reply.ok()?.outcome);
                let decided: Vec<_> = answers
                    .filter_map(outcome)
                    .filter(|outcome| *outcome != Err(PutAppendError::WrongLeader))
                    .collect();
                assert_eq!(decided.len(), 1, "{decided:?}");
                decided[0]
            };
            let late = append(77, Stamp::ZERO, 1, "late", "once");
            assert_eq!(send(&late), Ok(()));
            assert_eq!(send(&late), Ok(()), "a repetition while the session lives");
            for number in 0..2 * WINDOW {
                h.append(&ck, "k", &number.to_string());
            }
            let answer = send(&late);
            assert!(
                matches!(answer, Err(PutAppendError::SessionEnded { .. })),
                "a late duplicate of an ended session gets {answer:?}"
            );
            // The rule also holds after a restart.
            group.shutdown();
            group.start_servers();
            h.append(&ck, "k", "!");
            let answer = send(&late);
            assert!(
                matches!(answer, Err(PutAppendError::SessionEnded { .. })),
                "after a restart, a late duplicate of an ended session gets {answer:?}: the \
                 sessions are lost"
            );
            // Not recorded in the history, like the requests that are sent without a clerk.
            assert_eq!(ck.bare().get("late"), "once", "the late duplicate was executed");
            // A client that was idle for as long opens a new session, and its caller notices
            // nothing.
            h.check(&idle, "idle", "a"); // finds the leader, so that the append is sent once
            h.append(&idle, "idle", "b");
            h.check(&idle, "idle", "ab");
            labrt::sleep(ELECTION_TIMEOUT);
            let sessions =
                |i| running.server(i).rsm().with_machine(|machine| machine.sessions().clone());
            assert_eq!(sessions(0), sessions(1));
            assert_eq!(sessions(0), sessions(2));
            assert!(sessions(0).len() as u64 <= 2 * WINDOW);
            h.cleanup();
        });
    }
}

/// Clients come and go all the time, on an unreliable network with restarts, and some of their
/// sessions end. Each append is executed once, or at most once if the clerk cannot know.
#[test]
fn appends_are_executed_once_while_sessions_end() {
    lab_test!(|| {
        const CLIENTS: usize = 5;
        let (h, _) = Servers { reliable: false, max_raft_state: Some(500), ..Servers::new(3) }
            .set_up_with(Reads::Logged, 3);
        let group = h.cluster().group(0);
        h.cluster().begin("Test: sessions end while clients append");
        // Not recorded in the history. The check below is exact, whereas a history with so many
        // uncertain writes would permit too much.
        let clients = h.spawn_clients(CLIENTS, move |me, ck| {
            let mut maybe = Vec::new();
            for number in 0..20 {
                if ck.bare().append(&me.to_string(), &element(me, number)).is_err() {
                    maybe.push(number);
                }
                labrt::sleep(Duration::from_millis(labrt::random_range(0..200)));
            }
            maybe
        });
        labrt::sleep(Duration::from_secs(1));
        group.shutdown();
        group.start_servers();
        let ck = h.make_clerk();
        for (me, client) in clients.into_iter().enumerate() {
            let maybe = AppendHarness::join(client);
            let value = ck.bare().get(&me.to_string());
            for number in 0..20 {
                let times = value.matches(&element(me, number)).count();
                let fine = times == 1 || (times == 0 && maybe.contains(&number));
                assert!(fine, "{} is there {times} times in {value}", element(me, number));
            }
        }
        h.cleanup();
    });
}

/// The network duplicates a message. One copy is executed, but its answer is lost. The other copy
/// arrives after the session has ended, and the clerk receives only its rejection. Or the clerk
/// first asked a server that does not lead. In both cases the rejection does not prove that the
/// request was not executed, so the clerk must not write again. The same holds for a write that is
/// too large.
#[test]
fn a_refusal_is_not_taken_for_a_promise() {
    let ended = (PutAppendError::SessionEnded { now: Stamp::ZERO }, Error::Maybe);
    let too_large = (PutAppendError::TooLarge, Error::TooLarge);
    for (leader_first, (refusal, expected)) in [(true, ended), (false, ended), (true, too_large)] {
        lab_test!(move || {
            let network = Network::new();
            let executed = Arc::new(AtomicUsize::new(0));
            let follower = Service::new("KVServer")
                .method::<Time>(|_| TimeReply { outcome: Err(Error::WrongLeader) })
                .method::<PutAppend>(|_| PutAppendReply {
                    outcome: Err(PutAppendError::WrongLeader),
                });
            let count = Arc::clone(&executed);
            let leader = Service::new("KVServer")
                .method::<Time>(|_| TimeReply { outcome: Ok(Stamp::ZERO) })
                .method::<PutAppend>(move |_| {
                    // The first copy is executed, and the second one is rejected. This is the
                    // answer to the second copy.
                    count.fetch_add(1, Ordering::SeqCst);
                    PutAppendReply { outcome: Err(refusal) }
                });
            network.add_server("follower", Server::new().add(follower));
            network.add_server("leader", Server::new().add(leader));
            let end = |server: &'static str| {
                let end = network.make_end(server).unwrap();
                network.connect(server, server).unwrap();
                network.enable(server, true).unwrap();
                end
            };
            let mut ends = vec![end("leader"), end("follower")];
            if !leader_first {
                ends.reverse();
            }
            let clerk = Clerk::new(ends).unwrap();
            let deadline = labrt::now() + Duration::from_secs(5);
            assert_eq!(clerk.append_until(deadline, "k", "v"), Err(expected));
            assert_eq!(executed.load(Ordering::SeqCst), 1, "the clerk wrote again");
        });
    }
}

/// A client was idle for a long time, and the group has a new leader. The client's write reaches
/// the wrong server first, but its result must still be certain.
#[test]
fn a_client_that_was_idle_writes_with_certainty() {
    lab_test!(|| {
        const WINDOW: u64 = 5;
        let (h, running) = Servers::new(3).set_up_with(Reads::Logged, WINDOW);
        let group = h.cluster().group(0);
        h.cluster().begin("Test: a client that was idle");
        let (ck, idle) = (h.make_clerk(), h.make_clerk());
        for round in 0..3 {
            h.append(&idle, "idle", &element(0, round));
            let old = running.leader();
            group.disconnect_all(old);
            running.leader_besides(old);
            group.connect_one(old);
            for number in 0..3 * WINDOW {
                h.append(&ck, "k", &number.to_string());
            }
            labrt::sleep(Duration::from_millis(200));
        }
        h.check(&idle, "idle", &(0..3).map(|round| element(0, round)).collect::<String>());
        h.cleanup();
    });
}

/// A repeated write gets the answer of the first one, also if that was a rejection. A snapshot
/// changes no answer.
#[test]
fn a_snapshot_has_all_answers() {
    lab_test!(|| {
        let restart = |machine: &Machine| {
            let mut restarted = Machine::default();
            restarted.restore(&machine.snapshot()).expect("its own snapshot");
            restarted
        };
        let execute = |machine: &mut Machine, args: PutAppendArgs| {
            let first = args.clone().execute(machine);
            let again = args.execute(machine);
            let is_same =
                first == again || matches!(first, Err(PutAppendError::SessionEnded { .. }));
            assert!(is_same, "a write gets {first:?}, and its repetition {again:?}");
            (first, machine.get("k"))
        };
        let too_large = "x".repeat(kvapi::MAX_VALUE_BYTES + 1);
        let mut numbers = [0; 4];
        let writes = (0..300).map(|at| {
            let session = labrt::random_range(0..numbers.len());
            // Repetitions come late, too.
            numbers[session] += labrt::random_range(0..2);
            let value = if at == 150 { too_large.clone() } else { at.to_string() };
            append(session as u64, Stamp::ZERO, numbers[session].max(1), "k", &value)
        });
        check_snapshots(Machine::new(Sessions::new(40)), restart, execute, writes);
    });
}

/// After a restart, the leader has executed nothing of a log that spans several session windows.
#[test]
fn the_first_append_after_a_restart_has_a_known_result() {
    lab_test!(|| {
        let (h, _) =
            Servers { max_raft_state: None, ..Servers::new(3) }.set_up_with(Reads::Logged, 5);
        let group = h.cluster().group(0);
        h.cluster().begin("Test: the first append after a restart");
        let ck = h.make_clerk();
        (0..20).for_each(|_| h.append(&ck, "old", "x"));
        group.shutdown();
        group.start_servers();
        assert_eq!(h.make_clerk().bare().append("new", "x"), Ok(()));
        h.cleanup();
    });
}
