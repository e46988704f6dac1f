//! Calls on the minority side of a partition, which must wait until the partition heals.

use std::time::Duration;

use labrt::oneshot::{self, Receiver};
use tester::safety::violation;

/// How long the calls in the minority are watched, during which they must not return.
const MINORITY_WAIT: Duration = Duration::from_secs(1);

/// The time that they get to return, after the partition has healed and an election has passed.
const COMPLETION_TIME: Duration = Duration::from_secs(3);

/// A Put and a Get that run in the background, and that return a `P` and a `G`.
pub struct MinorityCalls<P, G> {
    get_result: Receiver<G>,
    put_result: Receiver<P>,
}

impl<P: Send + 'static, G: Send + 'static> MinorityCalls<P, G> {
    /// Starts each call in a task of its own.
    pub fn start(
        put: impl Fn() -> P + Send + 'static,
        get: impl Fn() -> G + Send + 'static,
    ) -> MinorityCalls<P, G> {
        let (put_done, put_result) = oneshot::channel();
        let (get_done, get_result) = oneshot::channel();
        tester::spawn(move || {
            let _ = put_done.send(put());
        });
        tester::spawn(move || {
            let _ = get_done.send(get());
        });
        MinorityCalls { get_result, put_result }
    }

    /// Fails the test if either call returns within [`MINORITY_WAIT`]. That violates safety,
    /// because the harness has already failed a call that gives up instead of returning an answer.
    #[track_caller]
    pub fn check_blocked(&self) {
        if self.put_result.recv_timeout(MINORITY_WAIT).is_ok() {
            violation!("a Put in the minority completed");
        }
        if self.get_result.try_recv().is_ok() {
            violation!("a Get in the minority completed");
        }
    }

    /// Fails the test unless both calls return in time. Returns the result of the Put.
    #[track_caller]
    pub fn expect_completion(&self) -> P {
        let Ok(put) = self.put_result.recv_timeout(COMPLETION_TIME) else {
            panic!("the Put did not complete within 3 s after the partition healed");
        };

        // The course's test checks the Get only once and continues. This one also gives it 3 s.
        let get = self.get_result.recv_timeout(COMPLETION_TIME);
        assert!(get.is_ok(), "the Get did not complete within 3 s after the partition healed");
        put
    }
}
