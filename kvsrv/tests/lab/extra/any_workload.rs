//! A randomised test of the clerk and the server. The seed of a run chooses not only the timing,
//! but also the clients, their keys and values, and the outages of the network.
//!
//! These clients run in the background, and must get through every outage with a linearizable
//! history. During each outage, the test also makes two calls that must give up at their deadline.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use labrt::{Instant, JoinHandle};
use tester::kv::{AnyWorkload, KvHarness, TestClerk};
use tester::safety::violation;
use tester::{fatal, lab_test};

use crate::harness::{Network, set_up_strict};

const MAX_CLIENTS: usize = 10;

/// A call may return this long before its deadline, since a clerk may give up instead of pausing
/// beyond it.
pub(super) const EARLY_MARGIN: Duration = Duration::from_millis(200);
/// A call may return this long after its deadline.
const LATE_MARGIN: Duration = Duration::from_secs(1);

/// No key ever has this version, so the history need not know of a Put that names it.
const UNREACHED_VERSION: Version = Version::new(1 << 40);

/// Up to ten clients write any text, while the network twice loses all requests or all replies for
/// a long time, and is then slow. Catches: a clerk that gives up before its deadline or ignores it,
/// in Get or only in Put, one whose timeout is too short or runs past the deadline, and a store
/// that takes an empty value for a missing key.
#[test]
fn any_workload_2() {
    lab_test!(|| {
        let network = if labrt::random_bool(0.5) { Network::Reliable } else { Network::Unreliable };
        let harness = set_up_strict("Test: any workload", network);
        let workload = AnyWorkload::versioned(&harness, labrt::random_range(1..=MAX_CLIENTS));

        let lost_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        let all_lost =
            LinkFaults { cut_requests: true, cut_replies: true, ..LinkFaults::default() };
        cause_outage(&harness, all_lost);
        cause_outage(&harness, lost_replies);
        slow_down_network(&harness);
        workload.finish();

        if labrt::is_simulated() {
            check_deadline_ends_wait_for_reply(&harness);
        }
        harness.cleanup();
    });
}

/// Lets the clients work for a while, and then applies `faults` to their links for a random time.
fn cause_outage(harness: &KvHarness, faults: LinkFaults) {
    const HEALTHY_TIME: Duration = Duration::from_secs(3);
    // The outage should outlast any limit of a clerk's own, but on threads it takes real time.
    let max_outage_ms = if labrt::is_simulated() { 25_000 } else { 1000 };

    labrt::sleep(HEALTHY_TIME);
    harness.cluster().set_client_links(faults);
    let outage = Duration::from_millis(labrt::random_range(max_outage_ms / 2..max_outage_ms));
    check_calls_time_out(harness, outage);
    harness.cluster().set_client_links(LinkFaults::default());
}

/// Delays all messages for a while. The harness fails the test if a clerk retries too early.
fn slow_down_network(harness: &KvHarness) {
    /// A round trip takes twice as long, which is less than the 500 ms that a clerk must wait.
    const LATENCY: Duration = Duration::from_millis(175);
    const SLOW_TIME: Duration = Duration::from_secs(1);

    harness.cluster().set_client_links(LinkFaults { latency: LATENCY, ..LinkFaults::default() });
    labrt::sleep(SLOW_TIME);
    harness.cluster().set_client_links(LinkFaults::default());
}

/// The network reports a lost message within 100 ms, so only a slow reply shows whether the
/// deadline also ends the wait for a single request.
fn check_deadline_ends_wait_for_reply(harness: &KvHarness) {
    /// This allows one full attempt.
    const TIMEOUT: Duration = Duration::from_millis(600);
    /// With this latency, the reply comes more than [`LATE_MARGIN`] after the deadline.
    const LATENCY: Duration = Duration::from_secs(1);

    harness.cluster().set_client_links(LinkFaults { latency: LATENCY, ..LinkFaults::default() });
    check_calls_time_out(harness, TIMEOUT);
    // A clerk may have tasks of its own that still wait for these replies.
    labrt::sleep(2 * LATENCY);
}

/// Makes a Get and a Put that cannot be answered. Both must return `TimedOut` after `timeout`.
fn check_calls_time_out(harness: &KvHarness, timeout: Duration) {
    let start = labrt::now();
    let deadline = start + timeout;
    let get = start_call(harness, start, move |clerk| clerk.get_until(deadline, "k").map(drop));
    let put = start_call(harness, start, move |clerk| {
        clerk.put_until(deadline, "k", "v", UNREACHED_VERSION)
    });

    labrt::sleep(timeout + LATE_MARGIN);
    check_timed_out("get_until", get, timeout);
    check_timed_out("put_until", put, timeout);
}

/// The result of a call, and how long the call took.
struct TimedResult {
    result: Result<(), Error>,
    elapsed: Duration,
}

/// Makes a call with a new clerk on a new task, and measures its time from `start`.
fn start_call(
    harness: &KvHarness,
    start: Instant,
    call: impl FnOnce(&TestClerk) -> Result<(), Error> + Send + 'static,
) -> JoinHandle<TimedResult> {
    let clerk = harness.make_clerk();
    tester::spawn(move || {
        let result = call(&clerk);
        TimedResult { result, elapsed: start.elapsed() }
    })
}

/// Checks a call of `function` whose deadline has passed by [`LATE_MARGIN`].
fn check_timed_out(function: &str, call: JoinHandle<TimedResult>, timeout: Duration) {
    let situation = format!("`{function}` was given {:.1} s and no reply", timeout.as_secs_f64());

    // On threads, the task may be late through no fault of the clerk.
    if !call.is_finished() && labrt::is_simulated() {
        fatal!(
            "{situation}, and still waits {} s after its deadline\n\
             hint: does the deadline end the retries, and also the wait for a reply?",
            LATE_MARGIN.as_secs()
        );
    }

    let TimedResult { result, elapsed } = KvHarness::join(call);
    if result.is_ok() {
        violation!("{situation}, and returned OK");
    }
    if result != Err(Error::TimedOut) || elapsed + EARLY_MARGIN < timeout {
        fatal!("{situation}, and returned {result:?} after {:.1} s", elapsed.as_secs_f64());
    }
}
