//! The seed chooses the clients, their keys and values, and the outages, and not only the timing.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::kv::{AnyWorkload, KvHarness};
use tester::{fatal, lab_test};

use crate::harness::set_up_strict;

/// A clerk may give up instead of pausing beyond its deadline.
const EARLY: Duration = Duration::from_millis(200);
/// A clerk may return this long after its deadline.
const LATE: Duration = Duration::from_secs(1);
/// The latency of a slow network. A reply takes twice as long, which is less than any timeout that
/// the guide allows.
const SLOW_LINK: Duration = Duration::from_millis(175);
/// A deadline that allows one full attempt, and a latency with which the reply comes more than
/// [`LATE`] after that deadline.
const SHORT_TIME: Duration = Duration::from_millis(600);
const STALLED_LINK: Duration = Duration::from_secs(1);

/// Up to ten clients write any text, while the network twice loses all requests or all replies for
/// a long time, and is then slow. Catches: a clerk that gives up before its deadline or ignores it,
/// in Get or only in Put, one whose timeout is too short or runs past the deadline, and a store
/// that takes an empty value for a missing key.
#[test]
fn any_workload_2() {
    lab_test!(|| {
        let h = set_up_strict("Test: any workload", labrt::random_bool(0.5));
        let workload = AnyWorkload::versioned(&h, labrt::random_range(1..=10));
        let longest_ms = if labrt::is_simulated() { 25_000 } else { 1000 };
        for cut_requests in [true, false] {
            labrt::sleep(Duration::from_secs(3));
            let cut = LinkFaults { cut_requests, cut_replies: true, ..LinkFaults::default() };
            h.cluster().set_client_links(cut);
            let outage = labrt::random_range(longest_ms / 2..longest_ms);
            wait_in_vain(&h, Duration::from_millis(outage));
            h.cluster().set_client_links(LinkFaults::default());
        }
        h.cluster().set_client_links(LinkFaults { latency: SLOW_LINK, ..LinkFaults::default() });
        labrt::sleep(Duration::from_secs(1));
        h.cluster().set_client_links(LinkFaults::default());
        workload.finish();
        // The network reports a lost message within 100 ms, so only a slow reply shows whether the
        // deadline also ends the wait for a request.
        if labrt::is_simulated() {
            let stalled = LinkFaults { latency: STALLED_LINK, ..LinkFaults::default() };
            h.cluster().set_client_links(stalled);
            wait_in_vain(&h, SHORT_TIME);
            // A clerk may have tasks of its own that still wait for these replies.
            labrt::sleep(2 * STALLED_LINK);
        }
        h.cleanup();
    });
}

/// Makes a Get and a Put that cannot be answered, with a deadline in `time`.
fn wait_in_vain(h: &KvHarness, time: Duration) {
    let called = labrt::now();
    let calls = ["get_until", "put_until"].map(|function| {
        let clerk = h.make_clerk();
        let call = move || match function {
            "get_until" => clerk.get_until(called + time, "k").map(drop),
            // The key never has this version, so the history need not know of this Put.
            _ => clerk.put_until(called + time, "k", "v", Version::new(1 << 40)),
        };
        (function, tester::spawn(move || (call(), called.elapsed())))
    });
    labrt::sleep(time + LATE);
    for (function, call) in calls {
        let given = format!("`{function}` was given {:.1} s and no reply", time.as_secs_f64());
        // On threads, the task may be late through no fault of the clerk.
        if !call.is_finished() && labrt::is_simulated() {
            fatal!(
                "{given}, and still waits {} s after its deadline\n\
                 hint: does the deadline end the retries, and also the wait for a reply?",
                LATE.as_secs()
            );
        }
        let (result, took) = KvHarness::join(call);
        if result != Err(Error::TimedOut) || took + EARLY < time {
            fatal!("{given}, and returns {result:?} after {:.1} s", took.as_secs_f64());
        }
    }
}
