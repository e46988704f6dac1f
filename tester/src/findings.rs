//! Observations of a harness, for the report and the page of a run.

use std::sync::Arc;

use labrt::events::{self, Service};
use runner::{Finding, Run};

/// Records the observations of a harness. Clones belong to the same run, and any task may use them.
/// Recording never waits and uses no random numbers.
///
/// ```
/// use tester::{Backend, Finding, Findings, ServerName, TestOptions};
///
/// let outcome = tester::run(Backend::Sim, 1, &TestOptions::default(), || {
///     let lost = Finding::new("a shard arrives whole", "G2 returns version 8 of k, not 9");
///     Findings::of_run().record(lost.nodes([ServerName::new(2, 0)]));
///     tester::fatal!("the history is not linearizable");
/// });
/// assert!(outcome.verdict.report().starts_with("a shard arrives whole: G2 returns"));
/// ```
#[derive(Clone)]
pub struct Findings(Arc<Run>);

impl Findings {
    /// The findings of the current run. Call it in a task of the test, and pass clones to servers.
    pub fn of_run() -> Findings {
        Findings(runner::current())
    }

    /// Records a broken rule, and lets the run continue. The first finding leads the report if the
    /// run fails, and is a warning otherwise. Only the first finding of each rule is kept.
    pub fn record(&self, finding: Finding) {
        self.0.record_finding(&finding);
    }

    /// Records a broken rule, and fails the run as "invariant broken".
    ///
    /// # Panics
    /// Always. This ends the calling task, and in a simulation the run.
    #[track_caller]
    pub fn fail(&self, finding: Finding) -> ! {
        self.0.record_finding(&finding);
        self.0.fail(finding.to_string());
        labrt::sim::breach(finding.rule(), finding.observed())
    }

    /// Adds a line that begins with `hint:` to the report, if the run fails. Give a hint only if
    /// its premise has held in this run. A message of [`fatal!`](crate::fatal!) may also contain
    /// such lines, behind its first one.
    pub fn hint(&self, guess: impl Into<String>) {
        self.0.hint(guess.into());
    }

    /// Records that a configuration has become the current one, for the log and the page. `owners`
    /// has the group of each shard in order, or `None` for a shard without an owner.
    pub fn configuration(&self, number: u64, owners: impl IntoIterator<Item = Option<u64>>) {
        events::emit(|| Service::Configuration { number, owners: owners.into_iter().collect() });
    }
}
