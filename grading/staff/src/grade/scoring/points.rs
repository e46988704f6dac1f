//! Turns the runs of tests into points, by the rules of the grade file.
//!
//! 1. The tests of an *item* of the grade file share its points. Each test runs under many seeds,
//!    and [`Item::earned_fraction`] says how much of its points these runs earn.
//! 2. [`GradeFile::award`] deducts points if a run has violated safety, for example by losing data.
//! 3. [`GradeFile::costs`] prices the *findings*, which are the places where the source breaks a
//!    rule such as the ban on clocks.

use lab::rules::{Finding, Rule};
use serde::{Deserialize, Serialize};

use super::grade_file::{GradeFile, Item, Scoring};
use super::session::Graded;

/// A test with its runs and its points.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Scored {
    pub package: String,
    pub part: String,
    pub test: String,
    pub points: f64,
    pub max_points: f64,
    /// The number of its item in the `grade.toml`.
    pub item: usize,
    /// The fraction of its points that its runs earn, before safety violations are deducted.
    pub share: f64,
    pub passed: usize,
    pub runs: Vec<Graded>,
}

impl Item {
    /// The fraction of its points that a test gets. An inconclusive run counts as failed.
    pub fn earned_fraction(&self, runs: &[Graded], kept_if_unrepeatable: f64) -> f64 {
        if runs.is_empty() {
            return 0.0;
        }

        let passed = runs.iter().filter(|run| run.is_pass()).count();
        let rate = passed as f64 / runs.len() as f64;
        let earned = match self.scoring {
            Scoring::All if passed == runs.len() => 1.0,
            Scoring::All => 0.0,
            Scoring::Rate => rate,
            Scoring::Steps => {
                let reached = self.steps.iter().filter(|(min_rate, _)| rate >= *min_rate);
                reached.map(|(_, worth)| *worth).fold(0.0, f64::max)
            }
        };
        if runs.iter().any(|run| run.unrepeatable) { earned * kept_if_unrepeatable } else { earned }
    }
}

impl GradeFile {
    /// Whether a broken rule rejects the submission.
    pub fn rejects(&self, finding: &Finding) -> bool {
        !self.rule_prices.contains_key(&finding.rule) && !finding.rule.is_mild()
    }

    /// Gives the tests their points. If a safety violation has lowered them, returns the sentence
    /// that explains how.
    ///
    /// Later parts build on earlier ones: with two leaders in a term, no log is safe. So a
    /// violation costs points in the item where it occurred and in all later ones.
    pub fn award(&self, tests: &mut [Scored]) -> Option<String> {
        for test in &mut *tests {
            test.points = test.max_points * test.share;
        }

        let violation = self.first_violation(tests)?;
        for test in tests.iter_mut().filter(|test| test.item >= violation.item) {
            test.points *= self.kept_after_violation;
        }
        let mut explanation = format!(
            "{} broke a safety rule: {}. So {} and what builds on it keep {:.0} % of their points",
            violation.test,
            violation.message,
            self.items[violation.item].tests,
            100.0 * self.kept_after_violation
        );

        if cap_total(tests, self.cap_after_violation) {
            explanation += &format!(", and all together {:.0} %", 100.0 * self.cap_after_violation);
        }
        Some(explanation)
    }

    /// The safety violation in the earliest item, among those that the course requires.
    fn first_violation(&self, tests: &[Scored]) -> Option<Violation> {
        tests
            .iter()
            .filter(|test| !self.items[test.item].beyond_course)
            .filter_map(Violation::of)
            .min_by_key(|violation| violation.item)
    }

    /// Points that the findings cost. Each rule costs once.
    pub fn costs(&self, findings: &[Finding]) -> f64 {
        let broken = |rule: &Rule| findings.iter().any(|finding| finding.rule == *rule);
        let prices = self.rule_prices.iter().filter(|(rule, _)| broken(rule));
        let costs: f64 = prices.map(|(_, price)| price).sum();
        // TOML has `inf` and `nan`, but a report with such a number could not be read back.
        if costs.is_finite() { costs } else { self.max_points() }
    }
}

/// A run that has broken a safety rule.
struct Violation {
    /// The index of its item in the grade file.
    item: usize,
    test: String,
    message: String,
}

impl Violation {
    fn of(test: &Scored) -> Option<Violation> {
        let run = test.runs.iter().find(|run| run.broke_safety)?;
        Some(Violation {
            item: test.item,
            test: test.test.clone(),
            message: run.message_for_student(),
        })
    }
}

/// Scales the points down if they exceed `max_fraction` of the maximum. Returns whether it did.
fn cap_total(tests: &mut [Scored], max_fraction: f64) -> bool {
    let total: f64 = tests.iter().map(|test| test.points).sum();
    let cap = max_fraction * tests.iter().map(|test| test.max_points).sum::<f64>();
    let exceeds_cap = total > cap;
    if exceeds_cap {
        for test in tests {
            test.points *= cap / total;
        }
    }
    exceeds_cap
}

#[cfg(test)]
mod tests {
    use super::super::session::RunSpec;
    use super::*;

    /// A run for each verdict. `unsafe` stands for a failure that violates safety.
    fn runs(verdicts: &[&str]) -> Vec<Graded> {
        let spec = RunSpec { seed: 1, public: true, twice: false };
        let run = |verdict: &&str| Graded {
            spec,
            verdict: (*verdict).to_owned(),
            broke_safety: *verdict == "unsafe",
            ..Graded::default()
        };
        verdicts.iter().map(run).collect()
    }

    fn item(rule: &str) -> Item {
        let text = format!("title = \"x\"\n[[item]]\ntests = \"3a\"\npoints = 4\n{rule}");
        GradeFile::parse(&text).unwrap().items.remove(0)
    }

    #[test]
    fn only_a_pass_is_a_pass() {
        let three_of_four = runs(&["pass", "pass", "inconclusive", "pass"]);
        assert_eq!(item("rule = \"all\"").earned_fraction(&three_of_four, 0.0), 0.0);
        assert_eq!(item("rule = \"rate\"").earned_fraction(&three_of_four, 0.0), 0.75);
        let steps = item("rule = \"steps\"\nsteps = [[0.5, 0.3], [0.75, 0.6], [1, 1]]");
        assert_eq!(steps.earned_fraction(&three_of_four, 0.0), 0.6);
        assert_eq!(steps.earned_fraction(&runs(&["fail", "fail"]), 0.0), 0.0);
        assert_eq!(steps.earned_fraction(&runs(&["pass"]), 0.0), 1.0);
        assert_eq!(item("").earned_fraction(&[], 0.0), 0.0);
    }

    #[test]
    fn a_test_that_does_not_repeat_keeps_a_part_of_its_points() {
        let mut all = runs(&["pass", "pass"]);
        all[0].unrepeatable = true;
        assert_eq!(item("").earned_fraction(&all, 0.5), 0.5);
        assert_eq!(item("").earned_fraction(&all, 0.0), 0.0);
    }

    /// A grade file with these settings, and 10 points for each of 3A, 3B and 3C.
    fn three_items(settings: &str) -> GradeFile {
        let items =
            ["3a", "3b", "3c"].map(|part| format!("[[item]]\ntests = '{part}'\npoints = 10\n"));
        GradeFile::parse(&format!("title = 'x'\n{settings}\n{}", items.concat())).unwrap()
    }

    /// A test that earns 9 of 10 points before any deduction.
    fn scored(item: usize, verdicts: &[&str]) -> Scored {
        Scored { max_points: 10.0, item, share: 0.9, runs: runs(verdicts), ..Scored::default() }
    }

    /// A violation may show in only one run of a hundred, yet it is worse than a hundred slow runs.
    #[test]
    fn a_broken_safety_rule_lowers_its_part_and_those_after_it() {
        let grade_file = three_items("");
        let mut tests = [scored(2, &["pass"]), scored(1, &["pass", "fail"]), scored(0, &["fail"])];
        assert_eq!(grade_file.award(&mut tests), None);
        assert_eq!(tests.each_ref().map(|test| test.points), [9.0, 9.0, 9.0]);

        tests[1] = scored(1, &["pass", "unsafe"]);
        let explanation = grade_file.award(&mut tests).unwrap();
        assert!(explanation.contains("3b and what builds on it keep 40 %"));
        assert_eq!(tests.map(|test| test.points), [3.6, 3.6, 9.0]);
    }

    #[test]
    fn a_broken_safety_rule_caps_the_total_unless_its_item_is_beyond_the_course() {
        let mut grade_file = three_items("unsafe_most = 0.27");
        let mut tests = [scored(1, &["unsafe"]), scored(0, &["pass"])];
        let explanation = grade_file.award(&mut tests).unwrap();
        assert!(explanation.ends_with("40 % of their points, and all together 27 %"));
        // The cap is 27 % of the 20 points of both tests.
        assert!((tests[0].points + tests[1].points - 5.4).abs() < 1e-9);

        grade_file.items[1].beyond_course = true;
        assert_eq!(grade_file.award(&mut tests), None);
        assert_eq!(tests.map(|test| test.points), [9.0, 9.0]);
    }

    #[test]
    fn a_rule_with_a_price_costs_it_once_instead_of_rejecting() {
        let grade_file = three_items("price = { clocks = 2 }");
        let finding = |rule| Finding { file: "raft.rs".into(), line: 1, rule, name: "x".into() };

        assert_eq!(grade_file.costs(&[finding(Rule::Clocks), finding(Rule::Clocks)]), 2.0);
        assert!(!grade_file.rejects(&finding(Rule::Clocks)));
        assert_eq!(grade_file.costs(&[finding(Rule::Processes)]), 0.0);
        assert!(grade_file.rejects(&finding(Rule::Processes)));
    }
}
