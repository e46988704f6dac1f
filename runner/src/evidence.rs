//! What a failed run knows about its failure. [`view`] turns this evidence into a story.

use labrt::sim::FailureKind;
use view::explain::Evidence;

use crate::cause::Specificity;
use crate::finding::HINT;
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
    evidence.observed = failure.map_or("", |it| without_place(&it.message)).to_owned();
    if let Some(finding) = record.notes.first() {
        evidence.observed.clone_from(&finding.observed);
        (evidence.rule, evidence.steps) = (Some(finding.rule.to_owned()), finding.steps.clone());
        evidence.argument.clone_from(&finding.argument);
    }
    evidence.has_waited = record.has_waited;
    evidence.is_over_time = outcome.kind == Some(FailureKind::TimeLimit);
    Some(evidence)
}

/// The first line of a message, without the ` at file:line:column` that a panic appends.
fn without_place(message: &str) -> &str {
    let line = message.lines().next().unwrap_or_default();
    line.rsplit_once(" at ").filter(|(_, place)| place.contains(".rs:")).map_or(line, |it| it.0)
}

/// How closely the report of a failed run locates its bug.
pub(crate) fn specificity(outcome: &Outcome) -> Specificity {
    if let Some(finding) = outcome.run.record.lock().notes.first() {
        // A finding without a cause says that a rule is broken, perhaps long after the mistake.
        let has_cause = finding.caused_at.is_some() || !finding.steps.is_empty();
        return if has_cause { Specificity::Cause } else { Specificity::Rule };
    }
    let node = outcome.failure.as_ref().and_then(|failure| failure.node.as_deref());
    // These checks name a rule, although they record no finding.
    let names_a_rule = outcome.failure.as_ref().is_some_and(|it| {
        it.message.starts_with("history is not linearizable") || it.message.contains(HINT)
    });
    match outcome.kind {
        Some(FailureKind::TimeLimit) => Specificity::Timeout,
        Some(FailureKind::TaskPanic) if node.is_none_or(|node| node == "test") => {
            if names_a_rule {
                Specificity::Rule
            } else {
                Specificity::Symptom
            }
        }
        Some(_) => Specificity::Cause,
        None => Specificity::Symptom,
    }
}
