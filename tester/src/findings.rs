//! Lets a test harness report broken rules and their evidence.
//!
//! The methods of [`Findings`] differ in what they do to the run:
//!
//! | method | the run continues | it can still pass |
//! |---|---|---|
//! | `hint` | yes | yes |
//! | `warn`, `record` | yes | yes, with a warning |
//! | `record_violation` | yes | no |
//! | `fail` | no | no |
//!
//! The *grader*, which scores a student's lab, treats a broken safety rule (a wrong answer) more
//! severely than other failures (no answer), so a failure also says which of the two it is.
//!
//! The tests that come with a handout are lenient. If all of them check a rule that does not
//! concern safety, only those that `enforce` it fail, and the others warn.

use std::sync::Arc;

use labrt::events::{self, Service};
use runner::{Finding, Run};

/// Collects what a test harness observes, for the report and the HTML page of the run. A bug often
/// shows long before a check fails, so a harness can record a [`Finding`] at that moment and let
/// the run continue.
///
/// Clones belong to the same run, and any task may use them. Recording never blocks and draws no
/// random numbers.
///
/// ```
/// use tester::safety::{Finding, Findings};
/// use tester::verdicts::{Backend, run};
/// use tester::{ServerName, TestOptions};
///
/// let outcome = run(Backend::Sim, 1, &TestOptions::default(), || {
///     let lost = Finding::new("a shard arrives whole", "G2 returns version 8 of k, not 9");
///     Findings::of_run().record_violation(lost.nodes([ServerName::new(2, 0)]));
///     tester::fatal!("the history is not linearizable");
/// });
/// assert!(outcome.verdict.report().starts_with("G2 returns version 8 of k, not 9; this breaks"));
/// ```
#[derive(Clone)]
pub struct Findings {
    run: Arc<Run>,
}

impl Findings {
    /// The findings of the current run. Call it in a task of the test, and pass clones to servers.
    pub fn of_run() -> Findings {
        Findings { run: runner::current() }
    }

    /// Records a broken rule, and lets the run continue. The first finding comes first in the
    /// report if the run fails, and is a warning otherwise. Only the first finding of each rule is
    /// kept. For a safety rule, use [`record_violation`](Findings::record_violation).
    pub fn record(&self, finding: Finding) {
        self.run.record_finding(&finding);
    }

    /// Like [`record`](Findings::record), for a safety rule. The run continues, so that the test's
    /// own checks see the consequences, but it fails at its end even if they all pass. The
    /// failure violates safety unless the finding is [`not_safety`](Finding::not_safety).
    pub fn record_violation(&self, finding: Finding) {
        self.run.record_violation(&finding);
    }

    /// Records a broken rule that is no sign of a coming failure. Unlike a finding of
    /// [`record`](Findings::record), it follows the report of a failure instead of leading it.
    #[doc(hidden)]
    pub fn warn(&self, finding: Finding) {
        self.run.warn(&finding);
    }

    /// Declares that the test is about this rule, which every test checks. In a handout, the other
    /// provided tests only warn if it is broken.
    #[doc(hidden)]
    pub fn enforce(&self, rule: &'static str) {
        self.run.enforce(rule);
    }

    /// Records a broken rule, and fails the run as "invariant broken". That violates safety,
    /// unless the finding is [`not_safety`](Finding::not_safety).
    ///
    /// # Panics
    /// Always. This ends the calling task, and in a simulation the run.
    #[track_caller]
    pub fn fail(&self, finding: Finding) -> ! {
        if finding.is_safety() {
            self.run.record_violation(&finding);
        } else {
            self.run.record_finding(&finding);
        }
        self.run.concerns_safety(finding.is_safety());
        self.run.fail(finding.to_string());

        if !labrt::is_simulated() {
            std::panic::panic_any(finding.to_string());
        }
        labrt::sim::breach(finding.rule(), finding.observed())
    }

    /// Marks the coming failure of the run as a violation of safety. Use it where other code will
    /// end the run, so that you cannot call [`violation!`](crate::safety::violation!).
    #[doc(hidden)]
    pub fn breaks_safety(&self) {
        self.run.concerns_safety(true);
    }

    /// Adds a guess at the cause to the report, as a line that begins with `hint:`. A wrong hint
    /// sends the reader to correct code, so give one only if something in this run supports it. A
    /// message of [`fatal!`](crate::fatal!) may also contain such lines after its first one.
    pub fn hint(&self, guess: impl Into<String>) {
        self.run.hint(guess.into());
    }

    /// Like [`hint`](Findings::hint), for a guess from a symptom such as a lack of progress. It is
    /// left out if a rule is already known to be broken, because anything may follow from that.
    #[doc(hidden)]
    pub fn hint_unless_explained(&self, guess: impl Into<String>) {
        if !self.run.has_finding() {
            self.hint(guess);
        }
    }

    /// Records that a configuration has become the current one, for the run's log and HTML page.
    /// `owners` has the group of each shard in order, or `None` for a shard without an owner.
    pub fn configuration(&self, number: u64, owners: impl IntoIterator<Item = Option<u64>>) {
        events::emit(|| Service::Configuration { number, owners: owners.into_iter().collect() });
    }
}
