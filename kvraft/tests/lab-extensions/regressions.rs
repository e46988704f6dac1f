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
    Change, GetArgs, KvServer, Machine, PutAppendArgs, Reply, Request, RequestId, SessionId, Stamp,
};
use raft::InstallSnapshot;
use raft::messages::InstallSnapshotArgs;
use tester::kv::ELECTION_TIMEOUT;
use tester::kv::append::{AppendHarness, check_concurrent_appends, element};
use tester::{Group, assert_eq, lab_test};

use crate::harness::{Running, Servers};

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

/// The last Append before a restart was in the value twice. The servers had executed it but had not
/// recorded its number, or had lost the record with the snapshot. So the clerk's repetition after
/// the restart was new to them.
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

/// The clerk continued to use the leader that it knew after this leader was cut off with a
/// minority. A call without a reply did not make the clerk try another server, so the test of the
/// majority's progress hung. Here the clerk can even reach the old leader, which accepts its
/// requests but cannot commit them.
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
        let leader = replicas.leader_besides(leader);
        clerk.client().disconnect(group.server_name(leader));
        group.connect_all();
        group.disconnect_all(leader);
        append_in_time("c", "abc");

        group.connect_all();
        harness.cleanup();
    });
}

/// Two threads removed the same waiter. A handler whose time was over removed its request from a
/// map at the same time as the applying thread, and Go ends a program that does this. In this test
/// requests time out at the moment of their execution, and every caller must get the result of its
/// own request. (A handler must not remove a later waiter at the same position either;
/// `rsm::pending` has a test for this.)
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

        // The log keeps its order: requests that were proposed before the Get are executed before
        // it.
        assert_eq!(executed, CALLERS * CALLS);
        harness.cleanup();
    });
}

/// Appends to `calls` new keys, with timeouts that race with the execution, and reads each key
/// back. Returns how many of the Appends the reads have seen.
fn append_with_racing_timeouts(server: &KvServer, session: u64, calls: u64) -> u64 {
    let mut executed = 0;
    for number in 1..=calls {
        // Three timeouts in four are zero, because a single server executes a request at the moment
        // of its arrival.
        let timeout_micros = if labrt::random_range(0..4_u64) == 3 { 100 } else { 0 };
        let key = format!("{session}/{number}");
        let append = append_request(session, number, &key, key.clone());
        let _ = server.rsm().submit_within(Duration::from_micros(timeout_micros), append);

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

/// The service took a snapshot while it held the lock under which it applied commands, and waited
/// for itself. Or it waited for Raft, while Raft waited for the service to receive the next
/// command. Here there is a snapshot after every command, with many clients and readers, and all of
/// them must make progress.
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
            for server in 0..3 {
                let _ = replicas.server(server).rsm().with_machine(|machine| machine.get("k"));
                let _ = replicas.server(server).rsm().raft().persist_bytes();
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

/// Index arithmetic ignored the trimmed part of the log. The result was an index out of range in
/// AppendEntries, or a wrong entry in a message. Here followers lag behind by different amounts,
/// the log is trimmed every few commands, and leaders change.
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
            let follower = (replicas.leader() + 1 + round % 2) % 3;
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
        for server in 0..3 {
            let value = replicas.server(server).rsm().with_machine(|machine| machine.get("k"));
            assert_eq!(value.as_deref(), Some(&expected), "server {server}");
        }
        harness.cleanup();
    });
}

/// A server saved its snapshot and its trimmed log in two steps, and crashed in between. At the
/// next start the log overlaps the snapshot, and commands in both must be executed only once.
///
/// Power cuts strike while a command is saved, executed and included in a snapshot. All of this
/// takes no virtual time. It is not enough to check that an append is in the value once, because
/// its session would hide a second execution. So the service's count of writes must be correct,
/// too. Threads have no power cuts, so servers are shut down normally there.
#[test]
fn a_crash_between_snapshot_and_trimmed_log_repeats_nothing() {
    lab_test!(|| {
        const MIN_ROUNDS: usize = 30;
        /// After this many rounds there was a crash between the two writes under every seed.
        const MAX_ROUNDS: usize = 300;
        let (harness, replicas) =
            Servers { max_raft_state: SNAPSHOT_AFTER_EVERY_COMMAND, ..Servers::new(1) }.set_up();
        let group = harness.cluster().group(0);
        harness.cluster().begin("Test: crash between the snapshot and the trimmed log");

        // There is no history, because most of the writes are sent without a clerk.
        let clerk = harness.make_clerk();
        clerk.bare().append("k", "").expect("a new session");
        let count_writes =
            || replicas.server(0).rsm().with_machine(|machine| machine.sessions().now().get());

        let mut has_crashed_between = false;
        let crash_points = [CrashPoint::BetweenSaves, CrashPoint::Random].into_iter().cycle();
        for (round, crash_point) in crash_points.take(MAX_ROUNDS).enumerate() {
            if round >= MIN_ROUNDS && (has_crashed_between || !labrt::is_simulated()) {
                break;
            }
            labrt::sleep(Duration::from_millis(10));
            let disk_before = DiskSizes::measure(&group);
            let writes_before = count_writes();

            let request = || append_request(1, round as u64 + 1, "k", element(0, round));
            crash_during(request(), crash_point, &group, &replicas, &disk_before);
            let disk = DiskSizes::measure(&group);
            let is_in_log = disk.log > disk_before.log;
            let is_in_snapshot = disk.snapshot > disk_before.snapshot;
            has_crashed_between |= is_in_log && is_in_snapshot;

            // Restart, and retry until the server leads again.
            group.start_server(0);
            group.connect_one(0);
            while replicas.server(0).rsm().submit(request()) != Ok(Reply::Write(Ok(()))) {
                labrt::sleep(Duration::from_millis(20));
            }

            // The service counts the retry, and the first copy if it was saved in either place.
            assert_eq!(clerk.bare().get("k"), elements(0, round + 1), "round {round}");
            let expected_writes = if is_in_log || is_in_snapshot { 2 } else { 1 };
            assert_eq!(count_writes() - writes_before, expected_writes, "round {round}");
        }

        if labrt::is_simulated() {
            assert!(has_crashed_between, "no crash came between the two writes");
        }
        harness.cleanup();
    });
}

/// The bytes on the disk of a group's only server.
struct DiskSizes {
    log: usize,
    snapshot: usize,
}

impl DiskSizes {
    fn measure(group: &Group) -> DiskSizes {
        DiskSizes { log: group.log_size(), snapshot: group.snapshot_size() }
    }
}

/// When a server crashes while it works on a request.
#[derive(Clone, Copy)]
enum CrashPoint {
    /// When the request is in the new snapshot, and has not yet been trimmed from the log.
    BetweenSaves,
    /// After a random number of task switches.
    Random,
}

/// Submits a request to the group's only server, and crashes that server at `crash_point`.
fn crash_during(
    request: Request,
    crash_point: CrashPoint,
    group: &Group,
    replicas: &Running<Machine>,
    disk_before: &DiskSizes,
) {
    /// This task may miss the moment between the saves, so its wait needs a bound.
    const MAX_SWITCHES_UNTIL_SAVED: i32 = 60;
    const MAX_RANDOM_SWITCHES: i32 = 25;

    // Run on the server's node, so that the request ends with the power cut.
    let server = replicas.server(0);
    replicas.node(0).spawn_detached("append", move || {
        let _ = server.rsm().submit(request);
    });

    match crash_point {
        CrashPoint::BetweenSaves => {
            for _ in 0..MAX_SWITCHES_UNTIL_SAVED {
                if group.log_size() > disk_before.log
                    && group.snapshot_size() > disk_before.snapshot
                {
                    break;
                }
                labrt::yield_now();
            }
        }
        CrashPoint::Random => {
            for _ in 0..labrt::random_range(0..MAX_RANDOM_SWITCHES) {
                labrt::yield_now();
            }
        }
    }

    if group.crash_server(0).is_err() {
        group.shutdown_server(0);
    }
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
        let raft = replicas.server(leader).rsm().raft().clone();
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
        for follower in (0..3).filter(|&server| server != leader) {
            let client = harness.cluster().make_client();
            client
                .call::<InstallSnapshot>(group.server_name(follower), &args)
                .expect("a reliable network");
            labrt::sleep(INSTALL_TIME);
            let value = replicas.server(follower).rsm().with_machine(|machine| machine.get("k"));
            assert_eq!(value.as_deref(), Some(&expected), "server {follower} went back");
        }

        // The service continues from its present state.
        group.disconnect_all(leader);
        harness.append(&clerk, "k", &element(0, APPENDS));
        harness.check(&clerk, "k", &(expected + &element(0, APPENDS)));
        harness.cleanup();
    });
}

/// The threshold for snapshots was meant to be two thirds of the limit, but the integer division
/// `2 / 3` made it zero, so every command caused a snapshot. There must be several commands between
/// two snapshots, and no more state than the limit allows.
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
        let raft = replicas.server(0).rsm().raft().clone();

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
