//! Collects a run's *findings* (broken rules) and *hints* (guesses at the cause), and merges them
//! with the failure that has ended the run.
//!
//! The earliest sign of a bug is usually the most useful, unless only a later finding concerns
//! safety. So a report has this order:
//!
//! ```text
//! S1 has lost the key k; this breaks the rule "…"    the first finding
//! test scenario: a group restarts during a move      its scenario, if it has one
//! then: Get(k) returns no value                      further findings, and then the failure
//! also: history is not linearizable; …               a wrong answer that the failure has hidden
//! at 3.200000 s in …                                 the other lines of the failure
//! hint: is the shard part of the snapshot?           all hints
//! warning: Get(k) sends nothing for 900 ms; …        the warnings, which may still be the cause
//! ```

use view::text::one_line;

use super::{Finding, HINT, Warning, run_time};
use crate::facts::Facts;

/// A run keeps this many findings, and as many hints and warnings. Later ones are dropped.
const MAX_NOTES: usize = 4;

/// The findings and hints of a run, in the order in which they were recorded.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    findings: Vec<Finding>,
    hints: Vec<String>,
    warnings: Vec<Warning>,
    /// The first violation of a safety rule, or else the first of any rule.
    violation: Option<Finding>,
    /// The facts of the first check that has failed, if it has given any.
    failed_check: Option<Facts>,
    /// A wrong answer that was found only after the run had failed for another reason.
    wrong_answer: Option<String>,
}

impl Notes {
    /// Keeps the first finding of each rule. Returns whether this one is kept.
    pub(crate) fn add(&mut self, finding: &Finding) -> bool {
        let is_new = self.findings.iter().all(|known| known.rule != finding.rule);
        let is_kept = is_new && self.findings.len() < MAX_NOTES;
        if is_kept {
            self.findings.push(Finding { seen_at: run_time(), ..finding.clone() });
        }
        is_kept
    }

    /// Notes that the run cannot pass because of this finding.
    pub(crate) fn add_violation(&mut self, finding: &Finding) {
        let is_graver = finding.is_safety && self.safety_violation().is_none();
        if self.violation.is_none() || is_graver {
            self.violation = Some(finding.clone());
        }
    }

    /// Turns the findings that do not concern safety into warnings, so that a violation of safety
    /// can lead the report.
    pub(crate) fn make_way_for_safety(&mut self) {
        let lesser: Vec<Finding> =
            self.findings.extract_if(.., |finding| !finding.is_safety).collect();
        for finding in &lesser {
            self.add_warning(finding);
        }
    }

    pub(crate) fn violation(&self) -> Option<&Finding> {
        self.violation.as_ref()
    }

    pub(crate) fn safety_violation(&self) -> Option<&Finding> {
        self.violation().filter(|finding| finding.is_safety)
    }

    pub(crate) fn set_wrong_answer(&mut self, description: &str) {
        self.wrong_answer = Some(one_line(description));
    }

    /// The line about a wrong answer that the failure has hidden.
    pub(crate) fn wrong_answer_line(&self) -> Option<String> {
        self.wrong_answer.as_ref().map(|answer| format!("also: {answer}; this violates safety"))
    }

    /// Keeps the first warning about each rule.
    pub(crate) fn add_warning(&mut self, finding: &Finding) {
        if self.warnings.len() < MAX_NOTES && !self.has_warning(finding.rule) {
            self.warnings.push(Warning::of(finding));
        }
    }

    pub(crate) fn has_warning(&self, rule: &str) -> bool {
        self.warnings.iter().any(|warning| warning.rule == rule)
    }

    pub(crate) fn add_hint(&mut self, hint: String) {
        if self.hints.len() < MAX_NOTES && !self.hints.contains(&hint) {
            self.hints.push(hint);
        }
    }

    /// The finding that leads the report.
    pub(crate) fn first_finding(&self) -> Option<&Finding> {
        self.findings.first()
    }

    pub(crate) fn add_failed_check(&mut self, facts: Facts) {
        self.failed_check.get_or_insert(facts);
    }

    /// The facts of the story: those of the first finding, or else those of the failed check. The
    /// topics of both are included.
    pub(crate) fn facts(&self) -> Facts {
        let check_facts = self.failed_check.clone().unwrap_or_default();
        let Some(finding) = self.first_finding() else { return check_facts };
        let mut facts = finding.facts.clone();
        facts.topics.extend(check_facts.topics);
        facts
    }

    /// The warnings about rules that have no finding, which a report would show anyway.
    pub(crate) fn warnings_of_failure(&self) -> Vec<Warning> {
        let has_finding = |rule: &str| self.findings.iter().any(|finding| finding.rule == rule);
        self.warnings.iter().filter(|warning| !has_finding(&warning.rule)).cloned().collect()
    }

    /// The warnings of a run that has not failed, which include its findings.
    pub(crate) fn warnings_without_failure(&self) -> Vec<Warning> {
        self.findings.iter().map(Warning::of).chain(self.warnings_of_failure()).collect()
    }

    /// Adds the findings, the hints and the warnings to the lines that describe a failure. Any line
    /// may quote a user's keys and values, so all are escaped.
    pub(crate) fn report(&self, failure: impl IntoIterator<Item = String>) -> Vec<String> {
        let (failure_hints, failure_lines): (Vec<String>, Vec<String>) =
            failure.into_iter().partition(|line| line.starts_with(HINT));

        let mut lines = self.findings_then_failure(failure_lines);
        if let Some(scenario) = self.first_finding().and_then(|finding| finding.scenario.as_ref()) {
            lines.insert(lines.len().min(1), format!("test scenario: {scenario}"));
        }

        for hint in self.hint_lines().chain(failure_hints) {
            if !lines.contains(&hint) {
                lines.push(hint);
            }
        }
        lines.extend(self.warnings_of_failure().into_iter().map(|warning| warning.line));
        lines.iter().map(|line| one_line(line)).collect()
    }

    /// The findings that precede the failure, followed by the lines of the failure.
    fn findings_then_failure(&self, failure_lines: Vec<String>) -> Vec<String> {
        let mut failure_lines = failure_lines.into_iter();
        let headline = failure_lines.next();

        // If a finding has itself ended the run, the failure's first line already quotes it.
        let is_quoted =
            |finding: &str| headline.as_ref().is_some_and(|line| line.contains(finding));
        let findings = self.findings.iter().map(Finding::to_string);
        let mut lines: Vec<String> = findings.take_while(|finding| !is_quoted(finding)).collect();
        lines.extend(headline);

        for later_event in lines.iter_mut().skip(1) {
            later_event.insert_str(0, "then: ");
        }
        lines.extend(self.wrong_answer_line());
        lines.extend(failure_lines);
        lines
    }

    /// The hint of the first finding, and then those that were recorded on their own.
    fn hint_lines(&self) -> impl Iterator<Item = String> {
        let finding_hint = self.first_finding().and_then(|finding| finding.hint.as_ref());
        finding_hint.into_iter().chain(&self.hints).map(|hint| format!("{HINT}{hint}"))
    }
}
