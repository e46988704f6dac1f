//! The calls of a clerk that return a future, and what it costs to wait for a turn.
//!
//! A session carries one request at a time, so a call waits for its *turn* until one of the clerk's
//! sessions is idle. The tests poll futures with [`Executor`], whose `run` returns the number of
//! futures that are still pending, and whose `cancel` drops one.
//!
//! The service is a [`Journal`]. A call appends a number and returns its position, from 0. A query
//! or a wait for `n` returns the whole journal once it has at least `n` entries.

mod fixture;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use labrpc::{LinkFaults, NEVER};
use labrt::future::block_on;
use labrt::{Node, random_range, sim, sleep};
use rsm::exactly_once::{CallError, Clerk, MAX_ASYNC_QUERIES, MAX_ASYNC_WAITS, MAX_QUEUED_CALLS};
use rsm::internal::Turns;
use tester::{assert_eq, lab_test};

use crate::executor::Executor;
use crate::machines::journal::Journal;
use crate::support::{GROUP_SIZE, restart_server};
use fixture::{
    AMPLE_TIME, Record, SilentNetwork, clerk_with_hanging_server, exact_timing, latency,
    read_journal, start_with_sessions,
};

const MS: Duration = Duration::from_millis(1);

/// As many sessions as a `daemon::Client` has.
const MANY_SESSIONS: usize = 64;

/// The seed of the simulations that need no cluster.
const SEED: u64 = 1;

// ---- Replies and wake-ups ----

/// The reply to a [`Record`] is not a position, but whether it is the first entry of the journal.
#[test]
fn a_typed_request_has_its_reply_in_every_form() {
    lab_test!(|| {
        let (cluster, _client, clerk) = start_with_sessions(1, "Test: typed requests");
        let replies = [
            block_on(clerk.request_async(Record(1))),
            block_on(clerk.request_async_within(AMPLE_TIME, Record(2))),
            clerk.request(Record(3)),
            clerk.request_within(AMPLE_TIME, Record(4)),
        ];
        assert_eq!(replies, [true, false, false, false].map(Ok));

        let all = vec![1, 2, 3, 4];
        assert_eq!(block_on(clerk.query_async_within(AMPLE_TIME, 4)), Ok(Some(all.clone())));
        assert_eq!(block_on(clerk.wait_async_within(AMPLE_TIME, 4)), Ok(all));
        cluster.end();
    });
}

/// An executor may move a future to another task, whose waker then replaces the first.
#[test]
fn a_future_wakes_the_task_that_polled_it_last() {
    lab_test!(exact_timing(), || {
        let (cluster, _client, clerk) = start_with_sessions(1, "Test: a future changes its task");
        let mut executor = Executor::new();
        for request in 0..2 {
            let mut call = Box::pin(clerk.call_async(request));
            assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            executor.spawn(call);
        }
        executor.run(Duration::from_secs(1));
        assert_eq!(executor.outputs, [Ok(0), Ok(1)]);
        cluster.end();
    });
}

#[test]
fn a_future_waits_for_an_answer_across_a_restart() {
    lab_test!(|| {
        let (cluster, _client, clerk) = start_with_sessions(1, "Test: queries as futures");
        let mut executor = Executor::new();
        executor.spawn(async { clerk.wait_async(1).await.map(Some) });
        executor.spawn(clerk.query_async(1));
        let pending = executor.run(Duration::from_secs(5));
        assert_eq!(pending, 1);

        // The query has returned without an answer, whereas the wait must survive the restart.
        cluster.group(0).shutdown();
        cluster.group(0).start_servers();
        cluster.group(0).connect_all();
        assert_eq!(clerk.call(7), Ok(0), "a wait must not hold the session");
        executor.run(AMPLE_TIME);
        assert_eq!(executor.outputs, [Ok(None), Ok(Some(vec![7]))]);
        cluster.end();
    });
}

// ---- Cancellation ----

/// Messages are lost, duplicated and delayed, servers restart, and futures are dropped at random
/// moments: in the queue, while they open a session, and with their request in flight.
#[test]
fn cancelled_calls_leave_the_others_executed_exactly_once() {
    const CALLS: usize = 120;
    /// Each server restarts once, in the middle of its share of the calls.
    const CALLS_PER_RESTART: usize = CALLS / GROUP_SIZE;
    /// One call in this many is never cancelled, so that there are replies to check.
    const SPARE_EVERY: usize = 3;

    lab_test!(|| {
        let (cluster, client, clerk) = start_with_sessions(4, "Test: futures under faults");
        cluster.set_reliable(false);
        client.set_links(&LinkFaults { duplicate: 0.3, long_delay: 0.05, ..latency(5 * MS) });

        let mut executor = Executor::new();
        let clerk = &*clerk;
        for request in 0..CALLS {
            executor.spawn(async move {
                FinishedCall { request, position: clerk.call_async(request).await }
            });
            executor.run(random_range(0..60) * MS);

            // Pick one of the latest calls, because the older ones have probably returned.
            let recent_call = request.saturating_sub(random_range(0..6));
            if recent_call % SPARE_EVERY != 0 {
                executor.cancel(recent_call);
            }
            if request % CALLS_PER_RESTART == CALLS_PER_RESTART / 2 {
                restart_server(&cluster.group(0), request / CALLS_PER_RESTART);
            }
        }
        assert_eq!(executor.run(AMPLE_TIME), 0, "calls that have not returned");
        sleep(Duration::from_secs(3)); // for the delayed copies

        check_executed_once(&read_journal(clerk), &executor.outputs);
        let spared = CALLS / SPARE_EVERY;
        assert!((spared..CALLS).contains(&executor.outputs.len()), "some calls are cancelled");
        cluster.end();
    });
}

/// A call that was not cancelled.
struct FinishedCall {
    request: usize,
    position: Result<usize, CallError>,
}

/// Checks that no request is in the journal twice, and that each call has got its own position.
fn check_executed_once(journal: &[usize], calls: &[FinishedCall]) {
    let distinct: BTreeSet<_> = journal.iter().collect();
    assert_eq!(distinct.len(), journal.len(), "a request was executed twice: {journal:?}");

    for FinishedCall { request, position } in calls {
        let executed = journal.get(*position.as_ref().unwrap());
        assert_eq!(executed, Some(request), "a call got the reply to another request");
    }
}

/// A future is dropped after its request has been executed. The next request uses the same session,
/// and the servers must not mistake it for a duplicate of the cancelled one.
#[test]
fn the_session_of_a_cancelled_call_carries_the_next_one() {
    lab_test!(exact_timing(), || {
        let (cluster, client, clerk) = start_with_sessions(1, "Test: a call after a cancelled one");
        assert_eq!(clerk.call(10), Ok(0));

        // Run until request 11 has been executed, and its reply is halfway back.
        let one_way = 200 * MS;
        client.set_links(&latency(one_way));
        let mut executor = Executor::new();
        let [sent, queued] = [11, 12].map(|request| executor.spawn(clerk.call_async(request)));
        executor.spawn(clerk.call_async(13));
        let pending = executor.run(one_way + one_way / 2);
        assert_eq!(pending, 3);

        // This gives the turn to `queued`, which is dropped before it notices.
        executor.cancel(sent);
        executor.cancel(queued);
        assert_eq!(executor.run(AMPLE_TIME), 0, "the turn of a cancelled call was not passed on");
        assert_eq!(executor.outputs, [Ok(2)], "a call got the reply to another request");
        assert_eq!(read_journal(&clerk), [10, 11, 13]);
        cluster.end();
    });
}

#[test]
fn calls_that_are_cancelled_during_an_outage_leave_nothing_behind() {
    const CALLS: usize = 600;

    lab_test!(exact_timing(), || {
        let (cluster, _client, clerk) =
            start_with_sessions(MANY_SESSIONS, "Test: 600 cancelled calls");
        cluster.group(0).shutdown();

        let tasks = Node::current().live_tasks();
        let mut executor = Executor::new();
        for request in 0..CALLS {
            executor.spawn(clerk.call_async(request));
        }
        assert_eq!(executor.run(500 * MS), CALLS);
        assert!(Node::current().live_tasks() <= tasks, "waiting calls must not need tasks");

        // Cancel all of them.
        drop(executor);
        let sent = cluster.rpc_total();
        sleep(Duration::from_secs(5));
        assert_eq!(cluster.rpc_total(), sent, "cancelled calls are still being retried");

        // None was executed, so the next request is the first in the journal.
        cluster.group(0).start_servers();
        cluster.group(0).connect_all();
        assert_eq!(clerk.call_within(AMPLE_TIME, CALLS), Ok(0));
        cluster.end();
    });
}

/// The first call is cancelled before the clerk's 2 s for the hanging server are over. The second
/// must begin at another server, or a caller who always gives up this early would never succeed.
#[test]
fn calls_that_are_cancelled_early_do_not_all_ask_the_same_server() {
    lab_test!(exact_timing(), || {
        let (cluster, ..) = start_with_sessions(1, "Test: short timeouts and a hanging server");
        let clerk = clerk_with_hanging_server(&cluster);
        let mut executor = Executor::new();
        for request in 0..2 {
            let call = executor.spawn(clerk.call_async(request));
            executor.run(500 * MS);
            executor.cancel(call);
        }
        assert_eq!(executor.outputs, [Ok(0)]);
        cluster.end();
    });
}

// ---- Timeouts ----

#[test]
fn every_form_with_a_timeout_ends_at_its_deadline() {
    let run = sim::run(sim::Config::new(SEED), || {
        let end = labrpc::ClientEnd::new(Arc::new(SilentNetwork::default()));
        let clerk = Clerk::<Journal>::new(vec![end]).unwrap();
        let timeout = 300 * MS;
        let check_times_out = |call: &dyn Fn() -> Option<CallError>| {
            let begun = labrt::now();
            assert_eq!((call(), begun.elapsed()), (Some(CallError::TimedOut), timeout));
        };

        check_times_out(&|| clerk.request_within(timeout, Record(0)).err());
        check_times_out(&|| block_on(clerk.request_async_within(timeout, Record(0))).err());
        check_times_out(&|| block_on(clerk.wait_async_within(timeout, 0)).err());
        check_times_out(&|| block_on(clerk.query_async_within(timeout, 0)).err());

        // The deadline also holds for a query that spends all of its time in the clerk's queue.
        let mut executor = Executor::new();
        for _ in 0..MAX_ASYNC_QUERIES {
            executor.spawn(clerk.query_async(0));
        }
        check_times_out(&|| block_on(clerk.query_async_within(timeout, 0)).err());
    });
    run.result.unwrap();
}

#[test]
fn a_future_leaves_a_hanging_server_after_the_timeout() {
    lab_test!(exact_timing(), || {
        let (cluster, ..) = start_with_sessions(1, "Test: a future and a hanging server");
        let new_clerk = || clerk_with_hanging_server(&cluster);

        let default_timeout = 2000 * MS;
        let shorter = 300 * MS;
        let longer = 7000 * MS;
        let cases = [
            (new_clerk(), default_timeout),
            (new_clerk().with_timeout(shorter), shorter),
            (new_clerk().with_timeout(longer), longer),
        ];
        // After the timeout, the clerk still has to find the leader and make its call.
        let slack = 200 * MS;

        for (number, (clerk, timeout)) in cases.iter().enumerate() {
            let mut executor = Executor::new();
            let begun = labrt::now();
            executor.spawn(clerk.call_async(number));
            executor.run(AMPLE_TIME);
            assert_eq!(executor.outputs, [Ok(number)]);
            let took = begun.elapsed();
            assert!((*timeout..*timeout + slack).contains(&took), "{took:?}, not {timeout:?}");
        }
        cluster.end();
    });
}

/// A leader normally holds a waiting call for a second. A clerk with a shorter timeout would take
/// that for a hang and try other servers, so it asks to be held for only half its timeout.
#[test]
fn a_waiter_with_a_short_timeout_stays_with_the_leader() {
    lab_test!(exact_timing(), || {
        let (cluster, client, writer) = start_with_sessions(1, "Test: a wait with a short timeout");
        let ends = client.ends_to(&cluster.group(0).server_names());
        let timeout = 400 * MS;
        let clerk = Clerk::<Journal>::new(ends).unwrap().with_timeout(timeout);

        // Give the waiter time to find the leader.
        let one_way = 50 * MS;
        client.set_links(&latency(one_way));
        let mut executor = Executor::new();
        executor.spawn(clerk.wait_async(1));
        executor.run(Duration::from_secs(1));

        // An attempt at the leader takes the holding time and a round trip, and causes one poll.
        // The leader may return a call slightly late, and the count begins within an attempt.
        let attempt_time = timeout / 2 + 2 * one_way;
        let expected: usize = 20;
        let polls_before = executor.polls;
        executor.run(attempt_time * expected as u32);
        let attempts = executor.polls - polls_before;
        assert!(
            (expected - 2..=expected + 1).contains(&attempts),
            "{attempts} attempts in 6 s, instead of one in 0.3 s"
        );

        assert_eq!(writer.call(7), Ok(0));
        executor.run(AMPLE_TIME);
        assert_eq!(executor.outputs, [Ok(vec![7])]);
        cluster.end();
    });
}

// ---- The order and cost of turns ----

#[test]
fn futures_and_blocking_calls_share_one_queue() {
    lab_test!(exact_timing(), || {
        let (cluster, client, clerk) =
            start_with_sessions(1, "Test: the order of futures and tasks");
        client.set_links(&latency(100 * MS));
        let mut executor = Executor::new();
        let mut tasks = Vec::new();

        // The even requests are futures, and the odd ones block a task each.
        for request in [0, 2, 4, 6] {
            executor.spawn(clerk.call_async(request));
            let clerk = Arc::clone(&clerk);
            tasks.push(tester::spawn(move || clerk.call(request + 1)));
            sleep(MS);
        }
        executor.run(AMPLE_TIME);

        assert_eq!(executor.outputs, [0, 2, 4, 6].map(Ok), "calls take turns in their order");
        let replies: Vec<_> = tasks.into_iter().map(|task| task.join().unwrap()).collect();
        assert_eq!(replies, [1, 3, 5, 7].map(Ok));
        cluster.end();
    });
}

/// A future is polled when it starts, when its turn comes, and for its reply. The first call of a
/// session does not wait for a turn, but needs that poll to open the session instead.
#[test]
fn a_crowd_of_futures_needs_three_polls_for_each_call() {
    lab_test!(exact_timing(), || {
        const CALLS: usize = 1000;
        let (cluster, _client, clerk) = start_with_sessions(MANY_SESSIONS, "Test: 1000 futures");
        let mut executor = Executor::new();
        for request in 0..CALLS {
            executor.spawn(clerk.call_async(request));
        }
        assert_eq!(executor.run(AMPLE_TIME), 0);
        assert!(executor.polls <= 3 * CALLS, "{} polls for {CALLS} calls", executor.polls);
        assert_eq!(read_journal(&clerk).len(), CALLS);
        cluster.end();
    });
}

/// The average number of task switches for one turn, when this many tasks compete for it.
fn switches_per_turn(tasks: u64) -> u64 {
    const TURNS: u64 = 1024;

    let run = sim::run(sim::Config::new(SEED), move || {
        let turns = Arc::new(Turns::default());
        let take_turns = move || {
            for _ in 0..TURNS / tasks {
                let _turn = turns.wait_until(NEVER);
                sleep(MS);
            }
        };
        let handles: Vec<_> = (0..tasks).map(|_| labrt::spawn(take_turns.clone())).collect();
        for handle in handles {
            handle.join().unwrap();
        }
    });
    run.result.unwrap();
    run.report.switches / TURNS
}

/// Catches: a queue that wakes all waiting tasks whenever a turn ends.
#[test]
fn a_turn_wakes_one_task_however_many_are_waiting() {
    let few = switches_per_turn(4);
    let many = switches_per_turn(256);
    assert!(many <= few + 2, "a turn costs {few} switches among 4 tasks, and {many} among 256");
}

/// Once a call has timed out during its turn, the queue sets aside the calls with less than twice
/// as much time left as that one had. Here each call needs 100 ms. All times are in milliseconds:
///
/// | Call | Deadline | Turn     | Reason                                                    |
/// |------|----------|----------|-----------------------------------------------------------|
/// | 0    | none     | 0..100   | It comes first.                                           |
/// | 1    | 160      | 100..160 | It times out after 60, so later calls must have 120 left. |
/// | 2    | 220      | none     | It is set aside with 60 left, and expires in the queue.   |
/// | 3    | 270      | 260..270 | It is set aside with 110 left, until nobody else waits.   |
/// | 4    | none     | 160..260 | It overtakes calls 2 and 3.                               |
#[test]
fn a_call_with_too_little_time_left_is_passed_over() {
    let run = sim::run(sim::Config::new(SEED), || {
        let turns = Arc::new(Turns::default());
        let begun = labrt::now();

        // Each call returns the millisecond at which it got its turn, if it got one.
        let call = |deadline: labrt::Instant| {
            let turns = Arc::clone(&turns);
            let task = labrt::spawn(move || {
                let _turn = turns.wait_until(deadline)?;
                let got_turn = begun.elapsed().as_millis();
                labrt::sleep_until(deadline.min(labrt::now() + 100 * MS));
                Some(got_turn)
            });
            sleep(MS);
            task
        };

        let deadlines = [NEVER, begun + 160 * MS, begun + 220 * MS, begun + 270 * MS, NEVER];
        deadlines.map(call).map(|task| task.join().unwrap())
    });
    assert_eq!(run.result.unwrap(), [Some(0), Some(100), None, Some(260), Some(160)]);
}

// ---- Limits on the number of calls ----

/// A call of any kind, reduced to its error so that all kinds have the same type.
type BoxedCall = Pin<Box<dyn Future<Output = Option<CallError>> + Send>>;

/// How many calls of one kind a clerk sends at a time, and how many more it queues.
struct Limits {
    sent: usize,
    queued: usize,
}

/// Checks that a clerk accepts calls of one kind up to its limits, and rejects the next.
fn check_limits(Limits { sent, queued }: Limits, call: fn(Arc<Clerk<Journal>>) -> BoxedCall) {
    let run = sim::run(sim::Config::new(SEED), move || {
        let network = Arc::new(SilentNetwork::default());
        let clerk = Arc::new(Clerk::new(vec![labrpc::ClientEnd::new(network.clone())]).unwrap());
        let mut executor = Executor::new();
        for _ in 0..sent + queued {
            executor.spawn(call(Arc::clone(&clerk)));
        }
        assert_eq!((network.unanswered.lock().len(), executor.outputs.len()), (sent, 0));

        executor.spawn(call(Arc::clone(&clerk)));
        let reason =
            format!("this client already has {} such calls: try again later", sent + queued);
        assert_eq!(executor.outputs, [Some(CallError::Rejected(reason))]);

        executor.cancel(sent + queued - 1);
        executor.spawn(call(clerk));
        assert_eq!(executor.outputs.len(), 1, "a cancelled call makes room for another");
    });
    run.result.unwrap();
}

#[test]
fn each_kind_of_future_has_a_bound() {
    check_limits(Limits { sent: 1, queued: MAX_QUEUED_CALLS }, |clerk| {
        Box::pin(async move { clerk.call_async(0).await.err() })
    });
    check_limits(Limits { sent: MAX_ASYNC_QUERIES, queued: MAX_QUEUED_CALLS }, |clerk| {
        Box::pin(async move { clerk.query_async(0).await.err() })
    });
    check_limits(Limits { sent: MAX_ASYNC_WAITS, queued: 0 }, |clerk| {
        Box::pin(async move { clerk.wait_async(0).await.err() })
    });
}
