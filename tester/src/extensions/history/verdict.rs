//! Turns the [histories](super::History) of a run into its verdict.
//!
//! | the histories | the test |
//! |---|---|
//! | are linearizable | may pass |
//! | are not linearizable | fails |
//! | are too hard for the checker's budget | is inconclusive |
//! | have calls, but no answer | is inconclusive |
//! | have no calls | is skipped |
//!
//! A [`Log`] holds the operations of one history. Each may have another model of its service, so
//! [`Histories`] keeps them behind the trait [`AnyLog`].

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use porcupine::{Budget, Model, Options, Report, Verdict, check_operations};
use runner::{Stopwatch, current, fatal, inconclusive, skip_check};

use super::{Log, to_operations};
use crate::cluster::Cluster;
use crate::cluster::annotations::Annotations;
use crate::recording;

/// The wall-clock limit for a check on threads, where its time counts towards the test's limit. A
/// simulation has no such limit, because the verdict would depend on the load of the machine.
const TIME_ON_THREADS: Duration = Duration::from_secs(8);

/// The steps for one partition of a history whose run has already failed. They are fewer than
/// usual, because shrinking a schedule repeats a failure many times.
const MAX_STEPS_AFTER_FAILURE: u64 = 1_000_000;

/// A call that has been in progress for this many nanoseconds is named in a failure of liveness.
const LONG_WAIT_NS: u64 = 1_000_000_000;

/// All histories of a run. They keep a test from passing without evidence.
#[derive(Default)]
pub(crate) struct Histories {
    logs: Mutex<Vec<Arc<dyn AnyLog>>>,
}

impl Histories {
    pub(super) fn add(&self, log: Arc<dyn AnyLog>) {
        self.logs.lock().push(log);
    }

    /// Describes the oldest call that is still in progress, if it has waited long. This needs no
    /// trace of the run, which matters because a run that hangs is often too long to be traced.
    pub(crate) fn longest_wait(&self) -> Option<String> {
        let logs = self.logs.lock().clone();
        let OpenCall { since_ns, client, request } =
            logs.iter().filter_map(|log| log.oldest_open_call()).min()?;
        if labrt::now().as_nanos() < since_ns + LONG_WAIT_NS {
            return None;
        }

        let request = view::text::one_line(&request);
        let since = since_ns as f64 / 1e9;
        Some(format!("clerk {client} has waited since {since:.3} s for {request:.100}"))
    }

    /// Checks each history that has got an answer since its last check, unless the run has failed.
    #[track_caller]
    pub(crate) fn check_new_answers(&self, cluster: &Cluster) {
        let logs = self.logs.lock().clone();
        for log in logs.iter().filter(|log| log.has_new_answers() && !current().has_failed()) {
            log.check(cluster);
        }
    }

    /// Whether the run has histories, but none with an answer.
    pub(crate) fn lack_answers(&self) -> bool {
        let logs = self.logs.lock();
        !logs.is_empty() && !logs.iter().any(|log| log.has_answers())
    }

    /// Gives the verdict on the histories, when the body of the test has returned.
    pub(super) fn conclude(&self, cluster: &Cluster) {
        self.check_new_answers(cluster);
        let run = current();
        if !self.lack_answers() || run.has_failed() || run.has_violation() {
            return;
        }

        let calls: usize = self.logs.lock().iter().map(|log| log.calls()).sum();
        if calls == 0 {
            skip_check("the history is empty: make each call inside `History::record`");
            return;
        }
        inconclusive(&format!(
            "no call in the history was answered ({calls} in all), so any service would pass"
        ));
    }
}

/// A call that has not returned. Calls are ordered by the time at which they began.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OpenCall {
    since_ns: u64,
    client: i64,
    request: String,
}

/// A [`Log`] of any model.
pub(super) trait AnyLog: Send + Sync {
    fn calls(&self) -> usize;
    fn has_answers(&self) -> bool;
    fn has_new_answers(&self) -> bool;
    fn oldest_open_call(&self) -> Option<OpenCall>;
    /// See [`History::check`](super::History::check).
    #[track_caller]
    fn check(&self, cluster: &Cluster);
}

impl<M> AnyLog for Log<M>
where
    M: Model<Input: Clone + Debug + Send, Output: Clone + Send> + Send,
{
    fn calls(&self) -> usize {
        self.ops.lock().list.len()
    }

    fn has_answers(&self) -> bool {
        self.ops.lock().list.iter().any(|op| op.returned.is_some())
    }

    fn has_new_answers(&self) -> bool {
        self.ops.lock().has_new_answers
    }

    fn oldest_open_call(&self) -> Option<OpenCall> {
        let ops = self.ops.lock();
        let op = ops.list.iter().find(|op| op.returned.is_none() && !op.is_abandoned)?;
        Some(OpenCall {
            since_ns: op.called_at,
            client: op.client,
            request: format!("{:?}", op.input),
        })
    }

    fn check(&self, cluster: &Cluster) {
        let operations = {
            let mut ops = self.ops.lock();
            ops.has_new_answers = false;
            to_operations(&ops)
        };
        let annotations = cluster.annotations();
        annotations.checker_begin("linearizability");

        let stopwatch = (!labrt::is_simulated()).then(Stopwatch::start);
        let stop = move || is_out_of_time(stopwatch);
        let budget = Budget { stop: Some(&stop), ..recording::budget() };
        let options = Options { budget, ..Options::default() };
        let report = match check_operations(&self.model, &operations, &options) {
            Ok(report) => report,
            Err(error) => fatal!("not a history: {error}"),
        };

        match report.verdict() {
            Verdict::Ok => annotations.checker_success("linearizable", ""),
            Verdict::Illegal => {
                let what = illegal_part(&report);
                let message = describe_illegal(&report, operations.len());
                recording::fail_as_illegal(annotations, &what, &message);
            }
            Verdict::Unknown => end_out_of_budget(annotations, operations.len()),
        }
    }
}

impl<M: Model<Input: Clone, Output: Clone>> Log<M> {
    /// Describes a violation among the answers that a failed run has left unchecked. The search has
    /// [`MAX_STEPS_AFTER_FAILURE`], and as a backstop for slow models [`TIME_ON_THREADS`].
    pub(super) fn find_wrong_answer(&self) -> Option<String> {
        let operations = {
            let ops = self.ops.lock();
            if !ops.has_new_answers {
                return None;
            }
            to_operations(&ops)
        };

        let stopwatch = Some(Stopwatch::start());
        let stop = move || is_out_of_time(stopwatch);
        let steps = Some(MAX_STEPS_AFTER_FAILURE);
        let budget = Budget { steps, stop: Some(&stop), ..recording::budget() };
        let options = Options { budget, ..Options::default() };
        let report = check_operations(&self.model, &operations, &options).ok()?;
        (report.verdict() == Verdict::Illegal).then(|| describe_illegal(&report, operations.len()))
    }
}

/// Words the verdict on a history of `n` operations. The operation at which the search stops may be
/// a correct one, so it is left to the report to name those that contradict each other.
fn describe_illegal(report: &Report, n: usize) -> String {
    format!("history of {n} operations is not linearizable{}", illegal_part(report))
}

/// ` for "k"`, or nothing if the history has only one part.
fn illegal_part(report: &Report) -> String {
    let part = report.first_illegal().filter(|part| !part.name.is_empty());
    part.map(|part| format!(" for {:?}", part.name)).unwrap_or_default()
}

/// Whether the checker must give up. Only a run on real threads has a `stopwatch`.
fn is_out_of_time(stopwatch: Option<Stopwatch>) -> bool {
    match stopwatch {
        Some(stopwatch) => stopwatch.elapsed() >= TIME_ON_THREADS,
        // The search never lets other tasks run, so the simulator would take it for an endless
        // loop. `keep_alive` prevents that, and returns false at the simulator's own limit.
        None => !labrt::sim::keep_alive(),
    }
}

/// Ends the test as inconclusive, because a history of `n` operations was too hard to check.
#[track_caller]
fn end_out_of_budget(annotations: &Annotations, n: usize) -> ! {
    let message =
        format!("the linearizability checker ran out of budget on a history of {n} operations");
    if !labrt::sim::keep_alive() {
        // Leave out the annotation: it reads the clock, which would now end the run as a livelock.
        inconclusive(&message);
    }
    recording::end_as_undecided(annotations, "", &message)
}
