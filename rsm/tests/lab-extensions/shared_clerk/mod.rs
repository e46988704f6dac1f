//! How a clerk manages its session while tasks share it, and when the last of them drops it.
//!
//! **Taking turns.** A session remembers only its latest request, so a request that was overtaken
//! by the next one would be taken for a duplicate and never executed. Tasks that share a clerk
//! therefore have to take turns.
//!
//! **Releasing replies.** Servers keep the last reply of each session, in case its request is
//! repeated. A *release* is a special request that makes them discard it. A clerk sends one when it
//! is dropped, if that reply is larger than 1 KiB.
//!
//! The service is a [`Journal`]: a call appends a letter, and returns the whole text. In a new
//! [`Fixture`], that text is "a".

mod fixture;

use std::sync::Arc;
use std::time::Duration;

use labrt::future::block_on;
use labrt::{JoinHandle, Mutex, Node, sleep};
use rsm::Snapshot as _;
use rsm::exactly_once::{CallError, Clerk, Server};
use rsm::internal::Call;
use tester::{TestOptions, assert_eq, lab_test};

use fixture::{
    Fixture, Journal, LARGE_REPLY, Outcome, ReceivedRelease, new_clerk, recording_ends,
    refusing_servers, servers_with_journal,
};

/// The latency of a slow link. A call over it takes at least twice as long.
const SLOW_LATENCY: Duration = Duration::from_millis(400);
/// Long enough for every call of these tests.
const AMPLE_TIME: Duration = Duration::from_secs(10);

/// Turns off the simulator's random pauses, for tests that measure times.
fn exact_timing() -> TestOptions {
    TestOptions::default().without_pauses()
}

// ---- Taking turns ----

#[track_caller]
fn assert_reply(call: JoinHandle<Outcome>, journal: &str) {
    let rule = "tasks that share a clerk take turns in the order of their arrival";
    assert_eq!(call.join().unwrap(), Ok(journal.to_owned()), "{rule}");
}

/// Only the first request is delayed, so the later ones would reach the leader before it.
#[test]
fn later_calls_do_not_overtake_a_delayed_one() {
    lab_test!(exact_timing(), || {
        let fixture = Fixture::new("Test: calls behind a delayed one");
        fixture.set_latency(SLOW_LATENCY);
        let delayed = fixture.start_call('b', AMPLE_TIME);
        fixture.set_latency(Duration::ZERO);
        let later = ['c', 'd', 'e'].map(|letter| fixture.start_call(letter, AMPLE_TIME));

        assert_reply(delayed, "ab");
        for (call, journal) in later.into_iter().zip(["abc", "abcd", "abcde"]) {
            assert_reply(call, journal);
        }
        fixture.cluster.end();
    });
}

/// A task calls again as soon as its first call has returned, when another task has just got the
/// turn. It gives up in the queue, which must not affect the tasks before and behind it.
#[test]
fn a_task_that_calls_again_keeps_its_deadline() {
    lab_test!(exact_timing(), || {
        let fixture = Fixture::new("Test: a task calls again during another call");
        fixture.set_latency(SLOW_LATENCY);
        let [first, second] = ['b', 'c'].map(|letter| fixture.start_call(letter, AMPLE_TIME));
        assert_reply(first, "ab");

        let begun = labrt::now();
        let timeout = SLOW_LATENCY / 2;
        let again = fixture.start_call('x', timeout);
        let behind = fixture.start_call('d', AMPLE_TIME);
        assert_eq!(again.join().unwrap(), Err(CallError::TimedOut));
        let took = begun.elapsed();
        assert!(
            (timeout..SLOW_LATENCY).contains(&took),
            "a call on a shared clerk returned after {took:?}, but its deadline was {timeout:?}"
        );

        // The other calls complete in order, and `x` is never executed.
        assert_reply(second, "abc");
        assert_reply(behind, "abcd");
        assert_reply(fixture.start_call('e', AMPLE_TIME), "abcde");
        fixture.cluster.end();
    });
}

#[test]
fn a_query_does_not_wait_for_a_call() {
    lab_test!(exact_timing(), || {
        let fixture = Fixture::new("Test: a query during a call");
        fixture.set_latency(SLOW_LATENCY);
        let delayed = fixture.start_call('b', AMPLE_TIME);
        fixture.set_latency(Duration::ZERO);

        let answer = fixture.clerk.query_until(labrt::now() + SLOW_LATENCY / 2, ());
        assert_eq!(answer, Ok(Some("a".to_owned())), "a query on a shared clerk needs no turn");
        assert_reply(delayed, "ab");
        fixture.cluster.end();
    });
}

// ---- Releasing replies ----

/// The request number that marks a release. No ordinary request has it.
const RELEASE_NUMBER: u64 = 0;

/// Whether the state has any reply of a journal that began with [`LARGE_REPLY`] letters. A reply is
/// a copy of the journal, so it doubles the size of the snapshot.
fn keeps_a_reply(server: &Server<Journal>) -> bool {
    server.rsm().with_machine(|state| state.snapshot().len()) > 2 * LARGE_REPLY
}

#[test]
fn a_dropped_clerk_releases_a_large_reply_with_one_entry_and_a_small_one_with_none() {
    /// The calls of the one clerk that stays.
    const STAYING_CALLS: usize = 2;
    /// The clerks that make one call each, and are then dropped.
    const DROPPED: usize = 20;
    const CALLS: usize = STAYING_CALLS + DROPPED;
    const CLERKS: usize = 1 + DROPPED;

    struct Case {
        /// The initial length of the journal, and so roughly the size of each reply.
        letters: usize,
        releases: usize,
    }
    let large = Case { letters: 10_000, releases: DROPPED };
    let small = Case { letters: 500, releases: 0 };

    for Case { letters, releases } in [large, small] {
        lab_test!(exact_timing(), move || {
            let (cluster, server) = servers_with_journal(letters);
            let staying = new_clerk(&cluster);
            for _ in 0..STAYING_CALLS {
                staying.call('a').unwrap();
            }
            for _ in 0..DROPPED {
                new_clerk(&cluster).call('b').unwrap();
            }
            sleep(Duration::from_secs(1));

            // Each call and each release is one log entry, which the sessions' clock counts.
            let (entries, bytes) = server
                .get()
                .rsm()
                .with_machine(|state| (state.sessions().now().get(), state.snapshot().len()));
            let expected_entries = (CALLS + releases) as u64;
            assert_eq!(entries, expected_entries, "the entries for replies of {letters} bytes");

            // The snapshot holds the journal itself, and a copy for each reply that is kept.
            let approximate_journal_bytes = letters + DROPPED;
            let copies = bytes / approximate_journal_bytes;
            let replies_kept = CLERKS - releases;
            assert_eq!(copies, 1 + replies_kept, "the copies in {bytes} bytes");
            cluster.end();
        });
    }
}

/// Dropping a clerk must not wait for the reply to its release. These clerks have such a long
/// timeout that a wait for an unreachable server would be obvious.
#[test]
fn dropping_a_clerk_takes_no_time_and_starts_no_task() {
    lab_test!(exact_timing(), || {
        let (cluster, server) = servers_with_journal(LARGE_REPLY);
        let [in_task, in_callback, in_crash] = std::array::from_fn(|_| {
            let clerk = new_clerk(&cluster).with_timeout(2 * AMPLE_TIME);
            clerk.call('a').unwrap();
            clerk
        });

        // One clerk is dropped by a crash, and one by a timer's callback, which must not block.
        let node = Node::new("program");
        node.spawn_detached("holder", move || {
            sleep(AMPLE_TIME);
            drop(in_crash);
        });
        labrt::after(SLOW_LATENCY, move || drop(in_callback));
        let has_crashed = node.crash().is_ok(); // only the simulator can crash a node
        if has_crashed {
            sleep(2 * SLOW_LATENCY);
            let entries = server.get().rsm().with_machine(|state| state.sessions().now().get());
            let calls = 3; // one of each clerk
            assert_eq!(entries, calls + 1, "the callback sends a release, and the crash does not");
        }

        // The third is dropped while all servers are down.
        cluster.group(0).shutdown();
        let node = Node::new("program");
        let began = labrt::now();
        node.enter(|| drop(in_task));
        assert_eq!(node.live_tasks(), 0);
        assert!(began.elapsed() < 2 * SLOW_LATENCY, "it took {:?}", began.elapsed());
        cluster.end();
    });
}

/// Compiles only if the future can move to another thread.
fn assert_send<F: Future + Send>(future: F) -> F {
    future
}

#[test]
fn release_replies_waits_for_a_leader_and_leaves_the_clerk_usable() {
    lab_test!(exact_timing(), || {
        let (cluster, server) = servers_with_journal(LARGE_REPLY);
        let group = cluster.group(0);
        let clerk = new_clerk(&cluster);
        clerk.call('a').unwrap();

        // The release fails without a leader, and can be repeated later.
        group.shutdown();
        assert_eq!(clerk.release_replies(SLOW_LATENCY), Err(CallError::TimedOut));
        group.start_servers();
        group.connect_all();
        assert_eq!(clerk.release_replies(AMPLE_TIME), Ok(()));
        sleep(SLOW_LATENCY);
        assert!(!keeps_a_reply(&server.get()));

        // The next call uses a new session, which keeps its reply again.
        assert!(clerk.call('b').unwrap().ends_with("-ab"));
        sleep(SLOW_LATENCY);
        assert!(keeps_a_reply(&server.get()));
        let sessions = server.get().rsm().with_machine(|state| state.sessions().len());
        assert_eq!(sessions, 2, "a late copy of the release must not meet a later call");

        assert_eq!(block_on(assert_send(clerk.release_replies_async(AMPLE_TIME))), Ok(()));
        sleep(SLOW_LATENCY);
        assert!(!keeps_a_reply(&server.get()));

        group.shutdown();
        assert_eq!(clerk.release_replies(SLOW_LATENCY), Ok(()), "nothing is left to release");
        cluster.end();
    });
}

/// A copy of every request and every release arrives again after a restart from a snapshot.
#[test]
fn a_released_request_is_not_executed_again() {
    lab_test!(|| {
        let (cluster, _) = servers_with_journal(LARGE_REPLY);
        let group = cluster.group(0);
        let sent = Arc::new(Mutex::new(Vec::new()));
        let ends = cluster.make_client().ends_to(&group.server_names());

        // Each clerk sends one request, and then a release when it is dropped.
        let mut expected = "-".repeat(LARGE_REPLY);
        for letter in 'a'..='z' {
            expected.push(letter);
            let clerk = Clerk::<Journal>::new(recording_ends(&ends, &sent)).unwrap();
            assert_eq!(clerk.call(letter).as_ref(), Ok(&expected));
        }
        sleep(Duration::from_secs(3));

        // All servers restart, and restore their sessions from a snapshot.
        assert!(group.snapshot_size() > 0);
        group.shutdown();
        group.start_servers();
        group.connect_all();
        let clerk = new_clerk(&cluster);
        assert_eq!(clerk.query(()), Ok(Some(expected.clone())));

        // Sending all of that again must not change the journal.
        let copies = sent.lock().clone();
        assert!(copies.iter().any(|copy| copy.id.number == RELEASE_NUMBER), "no release was sent");
        for copy in copies {
            for end in &ends {
                let _ = end.call::<Call<Journal>>(&copy);
            }
        }
        assert_eq!(clerk.query(()), Ok(Some(expected)));
        cluster.end();
    });
}

/// A dropped clerk does not retry its release, which must not pass for a valid request either.
#[test]
fn servers_that_refuse_a_release_get_one_copy_each() {
    const IMPOSSIBLE_TIME: u64 = u64::MAX;

    lab_test!(exact_timing(), || {
        let (cluster, releases) = refusing_servers();
        new_clerk(&cluster).call('a').unwrap();
        sleep(AMPLE_TIME);

        let release_at =
            |server| ReceivedRelease { server, number: RELEASE_NUMBER, opened: IMPOSSIBLE_TIME };
        releases.lock().sort_unstable();
        assert_eq!(*releases.lock(), [0, 1, 2].map(release_at));
        cluster.end();
    });
}
