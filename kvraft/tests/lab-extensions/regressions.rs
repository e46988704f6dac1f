//! Mistakes that were made in solutions to earlier editions of the course. Each test describes one,
//! and fails if the append service makes it too.
//!
//! Clients append `element(client, number)`, a unique text, so a value shows which Appends were
//! executed and how often. `replicas` gives direct access to the servers, without the network.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kvraft::append::{
    Change, GetArgs, KvServer, PutAppendArgs, Reply, Request, RequestId, SessionId, Stamp,
};
use raft::messages::InstallSnapshotArgs;
use raft::rpc::InstallSnapshot;
use tester::kv::ELECTION_TIMEOUT;
use tester::kv::append::{AppendHarness, TestClerk, check_concurrent_appends, element};
use tester::{assert_eq, lab_test};

use crate::harness::Servers;
use crate::power_cuts::{CrashPoint, SavedIn, SingleServer};

/// A `max_raft_state` of one byte, which every command exceeds.
const SNAPSHOT_AFTER_EVERY_COMMAND: Option<usize> = Some(1);

/// The value that the first `count` Appends of a client leave.
fn elements(client: usize, count: usize) -> String {
    (0..count).map(|number| element(client, number)).collect()
}

/// An Append with the given number in a session, for tests that bypass the clerk.
fn append_request(session: u64, number: u64, key: &str, text: String) -> Request {
    let write = RequestId { session: SessionId::new(session), opened: Stamp::ZERO, number };
    Request::Write(PutAppendArgs { write, key: key.to_owned(), change: Change::Append(text) })
}

// ---- Retries and timeouts ----

/// An Append that is retried across a restart must take effect once.
///
/// The mistake: the servers executed it without recording its number, or left that record out of
/// the snapshot. So the clerk's retry after the restart was new to them.
#[test]
fn the_last_append_before_a_restart_is_not_doubled() {
    const CLIENTS: usize = 3;
    const APPENDS_PER_CLIENT: usize = 40;
    const RESTARTS: usize = 8;
    /// The restarts divide the Appends into equal parts.
    const APPENDS_PER_RESTART: usize = CLIENTS * APPENDS_PER_CLIENT / (RESTARTS + 1);

    for max_raft_state in [None, SNAPSHOT_AFTER_EVERY_COMMAND] {
        lab_test!(move || {
            let (harness, _) = Servers { max_raft_state, ..Servers::new(3) }.set_up();
            let group = harness.cluster().group(0);
            harness.cluster().begin("Test: the last Append before a restart");

            let started = Arc::new(AtomicUsize::new(0));
            let clients = harness.spawn_clients(CLIENTS, {
                let harness = harness.clone();
                let started = Arc::clone(&started);
                move |me, clerk| {
                    for number in 0..APPENDS_PER_CLIENT {
                        started.fetch_add(1, Ordering::SeqCst);
                        harness.append(clerk, &me.to_string(), &element(me, number));
                    }
                }
            });

            // The replies to the requests in progress are lost, and their clerks repeat the
            // requests after the restart. Polling at random intervals varies how far they have got.
            for restart in 1..=RESTARTS {
                while started.load(Ordering::SeqCst) < restart * APPENDS_PER_RESTART {
                    labrt::sleep(Duration::from_micros(labrt::random_range(50..2000)));
                }
                group.shutdown();
                group.start_servers();
            }
            for client in clients {
                AppendHarness::join(client);
            }

            let clerk = harness.make_clerk();
            for me in 0..CLIENTS {
                harness.check(&clerk, &me.to_string(), &elements(me, APPENDS_PER_CLIENT));
            }
            harness.cleanup();
        });
    }
}

/// A clerk must find the majority, even if it can still reach an old leader that accepts its
/// requests but cannot commit them.
///
/// The mistake: a call without a reply did not make the clerk try another server, so it hung.
#[test]
fn a_clerk_leaves_a_leader_that_is_cut_off() {
    /// Enough for an election and for the clerk's timeout at the old leader.
    const MAX_FAILOVER: Duration = Duration::from_secs(5);

    lab_test!(|| {
        let (harness, replicas) = Servers::new(5).set_up();
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a clerk leaves a leader that is cut off");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "a");
        let append_in_time = |text, expected| {
            let began = labrt::now();
            harness.append(&clerk, "k", text);
            harness.check(&clerk, "k", expected);
            let took = began.elapsed();
            assert!(took < MAX_FAILOVER, "took {took:?}");
        };

        let leader = replicas.leader();
        let (majority, minority) = group.make_partition(leader);
        group.partition(&majority, &minority);
        append_in_time("b", "ab");

        // If the leader cannot be reached at all, the missing reply must make the clerk try another
        // server, too.
        let leader = replicas.wait_for_leader_besides(leader);
        clerk.client().disconnect(group.server_name(leader));
        group.connect_all();
        group.disconnect_all(leader);
        append_in_time("c", "abc");

        group.connect_all();
        harness.cleanup();
    });
}

/// Requests time out at the moment of their execution, and every caller must still get the result
/// of its own request. (`rsm::pending` tests the related case of a later waiter at the same index.)
///
/// The mistake: a handler that had timed out removed its entry from the map of waiting requests at
/// the same time as the applying thread, which crashes a Go program.
#[test]
fn a_waiter_is_cleared_once() {
    lab_test!(|| {
        const CALLERS: u64 = 8;
        const CALLS: u64 = 40;
        let (harness, replicas) = Servers::new(1).set_up();
        harness.cluster().begin("Test: a waiter is cleared once");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "");

        let leader = replicas.server(replicas.leader());
        let callers: Vec<_> = (0..CALLERS)
            .map(|me| {
                let server = leader.clone();
                tester::spawn(move || append_with_racing_timeouts(&server, me, CALLS))
            })
            .collect();
        let executed: u64 = callers.into_iter().map(AppendHarness::join).sum();

        // Even an Append that has timed out is in the log before its Get, so all must be seen.
        assert_eq!(executed, CALLERS * CALLS);
        harness.cleanup();
    });
}

/// Appends to `calls` new keys, with timeouts that race with the execution, and reads each key
/// back. Returns how many of the Appends the reads have seen.
fn append_with_racing_timeouts(server: &KvServer, session: u64, calls: u64) -> u64 {
    /// Most timeouts are zero, because a single server executes a request as soon as it arrives.
    const TIMEOUTS_MICROS: [u64; 4] = [0, 0, 0, 100];

    let mut executed = 0;
    for number in 1..=calls {
        let choice = labrt::random_range(0..TIMEOUTS_MICROS.len() as u64);
        let timeout = Duration::from_micros(TIMEOUTS_MICROS[choice as usize]);
        let key = format!("{session}/{number}");
        let append = append_request(session, number, &key, key.clone());
        let _ = server.rsm().submit_within(timeout, append);

        // The Get has no timeout, so it must be answered, and with the value of its own key.
        let value = match server.rsm().submit(Request::Get(GetArgs { key: key.clone() })) {
            Ok(Reply::Get(value)) => value.unwrap_or_default(),
            other => panic!("a Get gave {other:?}"),
        };
        if !value.is_empty() {
            assert!(*value == *key, "{key}: got {value:?}");
            executed += 1;
        }
    }
    executed
}

// ---- Snapshots ----

/// Many clients and readers must make progress, although every command causes a snapshot.
///
/// The mistake: a deadlock. The service took a snapshot while it held the lock under which it
/// applied commands, or it waited for Raft while Raft waited to deliver the next command.
#[test]
fn taking_snapshots_and_applying_do_not_wait_for_each_other() {
    lab_test!(|| {
        const CLIENTS: usize = 8;
        const APPENDS: usize = 25;
        const INSPECTIONS: usize = 50;
        let (harness, replicas) =
            Servers { max_raft_state: SNAPSHOT_AFTER_EVERY_COMMAND, ..Servers::new(3) }.set_up();
        harness.cluster().begin("Test: snapshots while applying");
        let clerk = harness.make_clerk();
        harness.put(&clerk, "k", "");

        let clients = harness.spawn_clients(CLIENTS, {
            let harness = harness.clone();
            move |me, clerk| {
                for number in 0..APPENDS {
                    harness.append(clerk, "k", &element(me, number));
                }
            }
        });

        // Meanwhile, compete for the locks of the machine and of Raft on every server.
        for _ in 0..INSPECTIONS {
            for server in 0..harness.cluster().n() {
                let _ = replicas.with_machine(server, |machine| machine.get("k"));
                let _ = replicas.raft(server).persist_bytes();
            }
            labrt::sleep(Duration::from_millis(1));
        }

        for client in clients {
            AppendHarness::join(client);
        }
        check_concurrent_appends(&harness.get(&clerk, "k"), &[APPENDS; CLIENTS]);
        assert!(harness.cluster().group(0).snapshot_size() > 0);
        harness.cleanup();
    });
}

/// All servers must reach the same value, although followers lag behind by different amounts, the
/// log is trimmed every few commands, and leaders change.
///
/// The mistake: index arithmetic ignored the trimmed part of the log. The result was an index out
/// of range in AppendEntries, or a wrong entry in a message.
#[test]
fn indexes_are_right_after_the_log_was_trimmed() {
    /// This many bytes hold only a few Appends.
    const MAX_RAFT_STATE: usize = 200;
    const ROUNDS_PER_LEADER: usize = 3;
    const ROUNDS: usize = 3 * ROUNDS_PER_LEADER;

    lab_test!(|| {
        let (harness, replicas) =
            Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) }.set_up();
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: followers that lag behind a trimmed log");
        let clerk = harness.make_clerk();

        let mut written = 0;
        for round in 1..=ROUNDS {
            // The two followers take turns at being cut off.
            let offset_from_leader = 1 + round % 2;
            let follower = (replicas.leader() + offset_from_leader) % group.n();
            group.disconnect_all(follower);

            // The lag grows with each round, from less than the distance between two snapshots to
            // more than that.
            for _ in 0..round * 2 {
                harness.append(&clerk, "k", &element(0, written));
                written += 1;
            }
            group.connect_one(follower);

            if round % ROUNDS_PER_LEADER == 0 {
                // The next leader has a trimmed log, too.
                let leader = replicas.leader();
                group.disconnect_all(leader);
                harness.append(&clerk, "k", &element(0, written));
                written += 1;
                group.connect_one(leader);
            }
        }

        let expected = elements(0, written);
        harness.check(&clerk, "k", &expected);
        labrt::sleep(ELECTION_TIMEOUT);
        for server in 0..group.n() {
            let value = replicas.with_machine(server, |machine| machine.get("k"));
            assert_eq!(value.as_deref(), Some(&expected), "server {server}");
        }
        harness.cleanup();
    });
}

/// A server saves its snapshot and its trimmed log in two steps. After a crash in between, the log
/// overlaps the snapshot, and the commands in both must still be executed only once.
///
/// Only the simulator can cut the power at such a moment. On threads, the server is shut down.
#[test]
fn a_crash_between_snapshot_and_trimmed_log_repeats_nothing() {
    lab_test!(|| {
        const MIN_ROUNDS: usize = 30;
        /// After this many rounds there was a crash between the two writes under every seed.
        const MAX_ROUNDS: usize = 300;
        let (harness, replicas) =
            Servers { max_raft_state: SNAPSHOT_AFTER_EVERY_COMMAND, ..Servers::new(1) }.set_up();
        let server = SingleServer { group: harness.cluster().group(0), replicas };
        harness.cluster().begin("Test: crash between the snapshot and the trimmed log");

        // `bare` keeps calls out of the checked history, which would lack the direct writes below.
        let clerk = harness.make_clerk();
        clerk.bare().append("k", "").expect("a new session");

        // In the simulator, go on until at least one crash has hit the moment between the saves.
        let mut needs_overlap = labrt::is_simulated();
        for round in 0..MAX_ROUNDS {
            if round >= MIN_ROUNDS && !needs_overlap {
                break;
            }
            let saved_in = check_append_across_crash(&server, &clerk, round);
            if saved_in.log && saved_in.snapshot {
                needs_overlap = false;
            }
        }

        assert!(!needs_overlap, "no crash came between the two writes");
        harness.cleanup();
    });
}

/// Crashes the server during an Append, restarts it, and retries the Append. Returns where the
/// first copy had been saved at the time of the crash.
fn check_append_across_crash(server: &SingleServer, clerk: &TestClerk, round: usize) -> SavedIn {
    const SESSION: u64 = 1;

    server.await_snapshot(); // or its growth would be taken for that of this round
    let disk_before = server.disk_sizes();
    let writes_before = server.count_writes();

    let request = append_request(SESSION, round as u64 + 1, "k", element(0, round));
    let crash_point = [CrashPoint::BetweenSaves, CrashPoint::Random][round % 2];
    let saved_in = server.crash_during(request.clone(), crash_point, &disk_before);
    server.restart_and_retry(&request);
    assert_eq!(clerk.bare().get("k"), elements(0, round + 1), "round {round}");

    // Duplicate detection would hide a second execution from the value, but not from the count of
    // writes. That includes the retry, and the first copy if it was saved in either place.
    let expected_writes = if saved_in.log || saved_in.snapshot { 2 } else { 1 };
    assert_eq!(server.count_writes() - writes_before, expected_writes, "round {round}");
    saved_in
}

/// A snapshot of the leader arrives late, when the service has already executed more commands than
/// it contains. Installing it would reset the service to an earlier state, and Raft would never
/// deliver the commands in between again.
#[test]
fn a_late_snapshot_does_not_take_the_service_back() {
    const EARLY_APPENDS: usize = 5;
    const APPENDS: usize = 20;
    /// Long enough for a snapshot that Raft has accepted to reach the service.
    const INSTALL_TIME: Duration = Duration::from_millis(50);

    lab_test!(|| {
        let (harness, replicas) =
            Servers { max_raft_state: SNAPSHOT_AFTER_EVERY_COMMAND, ..Servers::new(3) }.set_up();
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: a snapshot that comes late");
        let clerk = harness.make_clerk();

        // Keep an early snapshot, and let all servers get well beyond it.
        for number in 0..EARLY_APPENDS {
            harness.append(&clerk, "k", &element(0, number));
        }
        let leader = replicas.leader();
        let raft = replicas.raft(leader);
        let old_snapshot = raft
            .inspect(|node| node.snapshot().cloned())
            .expect("Raft has a snapshot after 5 commands");
        for number in EARLY_APPENDS..APPENDS {
            harness.append(&clerk, "k", &element(0, number));
        }
        let expected = elements(0, APPENDS);
        labrt::sleep(ELECTION_TIMEOUT);

        // Deliver it to each follower, as if the leader's message had been delayed.
        let (term, id) = raft.inspect(|node| (node.term(), node.id()));
        assert!(raft.state().is_leader(), "nothing has happened that deposes a leader");
        let args = InstallSnapshotArgs { term, leader: id, snapshot: old_snapshot };
        for follower in (0..group.n()).filter(|&server| server != leader) {
            let client = harness.cluster().make_client();
            client
                .call::<InstallSnapshot>(group.server_name(follower), &args)
                .expect("a reliable network");
            labrt::sleep(INSTALL_TIME);
            let value = replicas.with_machine(follower, |machine| machine.get("k"));
            assert_eq!(value.as_deref(), Some(&expected), "server {follower} went back");
        }

        // The service continues from its present state.
        group.disconnect_all(leader);
        harness.append(&clerk, "k", &element(0, APPENDS));
        harness.check(&clerk, "k", &(expected + &element(0, APPENDS)));
        harness.cleanup();
    });
}

/// There must be several commands between two snapshots, and no more state than the limit allows.
///
/// The mistake: the threshold was meant to be two thirds of the limit, but the integer division
/// `2 / 3` made it zero, so every command caused a snapshot.
#[test]
fn the_snapshot_threshold_is_not_zero() {
    lab_test!(|| {
        const LIMIT: usize = 2000;
        const APPENDS: usize = 200;
        const MIN_APPENDS_PER_SNAPSHOT: usize = 10;
        let (harness, replicas) =
            Servers { max_raft_state: Some(LIMIT), ..Servers::new(1) }.set_up();
        harness.cluster().begin("Test: commands to a snapshot");
        let clerk = harness.make_clerk();
        let raft = replicas.raft(0);

        // Each snapshot moves the beginning of the log, so count the different beginnings.
        let mut log_bases = BTreeSet::new();
        let mut largest_log = 0;
        for number in 0..APPENDS {
            harness.append(&clerk, "k", &element(0, number));
            labrt::sleep(Duration::from_millis(1));
            log_bases.insert(raft.inspect(|node| node.base().index));
            largest_log = largest_log.max(harness.cluster().group(0).log_size());
        }

        let snapshots = log_bases.len() - 1;
        assert!(snapshots >= 1, "no snapshot was taken");
        assert!(
            snapshots * MIN_APPENDS_PER_SNAPSHOT <= APPENDS,
            "{snapshots} snapshots of {APPENDS} commands"
        );

        // The exact threshold is up to the service, and the log passes it before it is trimmed.
        assert!(largest_log >= LIMIT / 4, "snapshots at {largest_log} of {LIMIT} bytes");
        assert!(largest_log <= LIMIT + LIMIT / 4, "{largest_log} bytes, the limit is {LIMIT}");
        harness.cleanup();
    });
}
