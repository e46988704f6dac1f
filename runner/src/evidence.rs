//! What a failed run knows about its failure. [`view`] turns this evidence into a story.

use labrt::sim::FailureKind;
use view::explain::Evidence;

use crate::cause::Specificity;
use crate::record::Outcome;

/// The evidence of a run; `None` if there is nothing to explain, because it has passed or has
/// reached a `todo!`.
pub(crate) fn evidence(outcome: &Outcome) -> Option<Evidence> {
    let failure = outcome.failure.as_deref();
    let is_unwritten = failure.is_some_and(|it| it.message.starts_with("not yet implemented"));
    if outcome.verdict.is_pass() || is_unwritten {
        return None;
    }
    let record = outcome.run.record.lock();
    let breach = failure.filter(|failure| failure.kind == FailureKind::Breach);
    let mut evidence = Evidence::default();
    evidence.rule = breach.and_then(|breach| breach.cause.clone());
    if let Some(finding) = record.notes.first() {
        (evidence.rule, evidence.steps) = (Some(finding.rule.to_owned()), finding.steps.clone());
        evidence.argument.clone_from(&finding.argument);
    }
    evidence.has_waited = record.has_waited;
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    Some(evidence)
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    if let Some(finding) = outcome.run.record.lock().notes.first() {
        // A finding without a cause says that a rule is broken, perhaps long after the mistake.
        return if finding.caused_at.is_some() { Specificity::Cause } else { Specificity::Rule };
    }
    let node = outcome.failure.as_ref().and_then(|failure| failure.node.as_deref());
    match outcome.kind {
        Some(FailureKind::TimeLimit) => Specificity::Timeout,
        Some(FailureKind::TaskPanic) if node.is_none_or(|node| node == "test") => {
            Specificity::Symptom
        }
        Some(_) => Specificity::Cause,
        None => Specificity::Symptom,
    }
}
