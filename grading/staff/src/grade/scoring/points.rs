//! Turns the runs of tests into points, by the rules of the grade file.
//!
//! 1. The tests of an *item* of the grade file share its points. Each test runs under many seeds,
//!    and [`Item::earned_fraction`] says how much of its points these runs earn.
//! 2. [`GradeFile::award`] deducts points if a run has violated safety, for example by losing data.
//! 3. [`GradeFile::costs`] prices the *findings*, which are the places where the source breaks a
//!    rule such as the ban on clocks.

use anyhow::{Result, bail};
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
        let is_priced =
            self.rule_prices.contains_key(&finding.rule) && may_have_price(finding.rule);
        !is_priced && !finding.rule.is_mild()
    }

    /// Refuses a price that [`rejects`](GradeFile::rejects) would ignore.
    pub fn check_prices(&self) -> Result<()> {
        match self.rule_prices.keys().find(|rule| !may_have_price(**rule)) {
            Some(rule) => bail!(
                "`{rule}` cannot have a price, because such code could read the key and other \
                 students' work. Remove it from [price]; a submission that breaks this rule is \
                 rejected"
            ),
            None => Ok(()),
        }
    }

    /// Gives the tests their points. If safety violations have lowered them, returns the sentences
    /// that explain how, without the last full stop.
    pub fn award(&self, tests: &mut [Scored]) -> Option<String> {
        for test in &mut *tests {
            test.points = test.max_points * test.share;
        }

        let violations = self.charged_violations(tests);
        if violations.is_empty() {
            return None;
        }
        for test in &mut *tests {
            if violations.iter().any(|violation| self.lowers(violation, test)) {
                test.points *= self.kept_after_violation;
            }
        }

        let sentences: Vec<String> =
            violations.iter().map(|violation| self.explain(violation)).collect();
        let mut explanation = sentences.join(". ");
        if cap_total(tests, self.cap_after_violation) {
            explanation += &format!(", and all together {:.0} %", 100.0 * self.cap_after_violation);
        }
        Some(explanation)
    }

    /// The first violation in each item that the course requires. If a violation spreads, the
    /// earliest one already lowers the items of all others, so only that one is returned.
    fn charged_violations(&self, tests: &[Scored]) -> Vec<Violation> {
        let mut violations: Vec<Violation> = tests
            .iter()
            .filter(|test| !self.items[test.item].beyond_course)
            .filter_map(Violation::of)
            .collect();
        violations.sort_by_key(|violation| violation.item);
        violations.dedup_by_key(|violation| violation.item);

        if self.violation_spreads {
            violations.truncate(1);
        }
        violations
    }

    /// Whether a violation reduces the points of this test.
    fn lowers(&self, violation: &Violation, test: &Scored) -> bool {
        test.item == violation.item || (self.violation_spreads && test.item > violation.item)
    }

    /// Tells the student which tests a violation has lowered.
    fn explain(&self, violation: &Violation) -> String {
        let Violation { item, test, message } = violation;
        let group = &self.items[*item].tests;
        let lowered = if self.violation_spreads {
            format!("{group} and what builds on it")
        } else {
            format!("the tests of its group, \"{group}\",")
        };
        let percent = 100.0 * self.kept_after_violation;
        format!(
            "{test} broke a safety rule: {message}. So {lowered} keep {percent:.0} % of their \
             points"
        )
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

/// Whether code that breaks this rule is safe to build and run. All other rules guard some way to
/// read files, at build time or in the sandbox, or to hide a name from the search.
fn may_have_price(rule: Rule) -> bool {
    rule.is_mild() || matches!(rule, Rule::Statics | Rule::Threads)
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
    use rand_xoshiro::Xoshiro256PlusPlus;
    use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

    use super::super::grade_file::shipped_grade_files;
    use super::super::session::RunSpec;
    use super::*;
    use crate::grade::output::report::POINTS_TOLERANCE;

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
    fn under_the_defaults_of_0_1_a_violation_lowers_its_part_and_those_after_it() {
        let mut grade_file = three_items("");
        grade_file.use_defaults_of_0_1().unwrap();
        let mut tests = [scored(2, &["pass"]), scored(1, &["pass", "fail"]), scored(0, &["fail"])];
        assert_eq!(grade_file.award(&mut tests), None);
        assert_eq!(tests.each_ref().map(|test| test.points), [9.0, 9.0, 9.0]);

        tests[1] = scored(1, &["pass", "unsafe"]);
        let explanation = grade_file.award(&mut tests).unwrap();
        assert!(explanation.contains("3b and what builds on it keep 40 %"));
        assert_eq!(tests.each_ref().map(|test| test.points), [3.6, 3.6, 9.0]);

        // A further violation in a later part changes nothing.
        tests[0] = scored(2, &["unsafe"]);
        assert_eq!(grade_file.award(&mut tests), Some(explanation));
        assert_eq!(tests.map(|test| test.points), [3.6, 3.6, 9.0]);
    }

    #[test]
    fn a_violation_lowers_only_its_own_item_and_only_once() {
        let grade_file = three_items("broken_safety = 0.5");
        let violating = |item, name: &str| {
            let mut test = Scored { test: name.to_owned(), ..scored(item, &["unsafe"]) };
            test.runs[0].what = "two leaders".to_owned();
            test
        };
        let mut tests = [
            violating(2, "c_3c"),
            violating(0, "a_3a"),
            violating(0, "b_3a"),
            scored(0, &["pass"]),
            scored(1, &["pass"]),
        ];

        assert_eq!(
            grade_file.award(&mut tests).unwrap(),
            "a_3a broke a safety rule: two leaders. \
             So the tests of its group, \"3a\", keep 50 % of their points. \
             c_3c broke a safety rule: two leaders. \
             So the tests of its group, \"3c\", keep 50 % of their points"
        );
        assert_eq!(tests.map(|test| test.points), [4.5, 4.5, 4.5, 4.5, 9.0]);
    }

    /// Three tests for each item, whose runs get their verdicts from `verdict`.
    fn tests_of(grade_file: &GradeFile, mut verdict: impl FnMut() -> &'static str) -> Vec<Scored> {
        const TESTS_PER_ITEM: u32 = 3;
        let mut tests = Vec::new();
        for (number, item) in grade_file.items.iter().enumerate() {
            for _ in 0..TESTS_PER_ITEM {
                let runs = runs(&[verdict(), verdict()]);
                tests.push(Scored {
                    item: number,
                    max_points: item.points / f64::from(TESTS_PER_ITEM),
                    share: item.earned_fraction(&runs, grade_file.kept_if_unrepeatable),
                    runs,
                    ..Scored::default()
                });
            }
        }
        tests
    }

    /// The points that each item gets for these tests.
    fn points_by_item(grade_file: &GradeFile, mut tests: Vec<Scored>) -> Vec<f64> {
        grade_file.award(&mut tests);
        let mut points = vec![0.0; grade_file.items.len()];
        for test in tests {
            points[test.item] += test.points;
        }
        points
    }

    /// A student who deletes a part fails all its tests, and so gets rid of its violations. That
    /// must not help any other item.
    #[test]
    fn under_the_shipped_files_failing_a_whole_item_never_raises_a_grade() {
        for (name, grade_file) in shipped_grade_files() {
            for seed in 1..=200 {
                let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
                let tests = tests_of(&grade_file, || match random.next_u64() % 10 {
                    0 => "unsafe",
                    1 => "fail",
                    _ => "pass",
                });
                let points = points_by_item(&grade_file, tests.clone());

                for failed_item in 0..grade_file.items.len() {
                    let mut worse = tests.clone();
                    for test in worse.iter_mut().filter(|test| test.item == failed_item) {
                        test.runs = runs(&["fail", "fail"]);
                        test.share = 0.0;
                    }

                    let mut expected = points.clone();
                    expected[failed_item] = 0.0;
                    assert_eq!(points_by_item(&grade_file, worse), expected, "{name}, seed {seed}");
                }
            }
        }
    }

    #[test]
    fn under_the_shipped_files_an_item_with_a_violation_keeps_70_percent() {
        for (name, grade_file) in shipped_grade_files() {
            let mut tests = tests_of(&grade_file, || "pass");
            for test in &mut tests {
                test.runs[0].broke_safety = true;
            }

            for (item, points) in grade_file.items.iter().zip(points_by_item(&grade_file, tests)) {
                let kept = if item.beyond_course { 1.0 } else { 0.7 };
                assert!((points - kept * item.points).abs() < POINTS_TOLERANCE, "{name}: {points}");
            }
        }
    }

    #[test]
    fn a_broken_safety_rule_caps_the_total_unless_its_item_is_beyond_the_course() {
        let mut grade_file = three_items("unsafe_most = 0.27");
        let mut tests = [scored(1, &["unsafe"]), scored(0, &["pass"])];
        let explanation = grade_file.award(&mut tests).unwrap();
        assert!(explanation.ends_with("70 % of their points, and all together 27 %"));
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

        // A grade file that was saved with a grading may have any price.
        let lenient = three_items("price = { statics = 2, files = 2 }");
        assert!(!lenient.rejects(&finding(Rule::Statics)));
        assert!(lenient.rejects(&finding(Rule::Files)));
    }
}
