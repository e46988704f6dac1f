//! The grade file: what is graded, under how many seeds, and what it is worth.
//!
//! The file consists of *items*, each of which spreads some points over a set of tests. A test runs
//! under many seeds, and [`Item::earned_fraction`] says how much of its points these runs earn.
//! [`GradeFile::award`] then applies the deductions for a safety violation.
//!
//! docs/teaching/grading.md describes the keys of the file.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use handout::Track;
use lab::binaries::Test;
use lab::parts::PARTS;
use lab::rules::{Finding, Rule};
use serde::{Deserialize, Serialize};

use super::sandbox::Limits;
use super::session::Graded;
use crate::grade::students::names::fold;
use crate::grade::work::intake;

/// The contents of a grade file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GradeFile {
    /// The name of the assignment.
    pub title: String,
    /// The track of the handout that students were given.
    #[serde(default)]
    pub track: Track,
    /// The parts of that handout, such as `2-4c`.
    #[serde(default = "all_labs")]
    pub labs: String,
    /// Parts that came with their solution.
    #[serde(default)]
    pub solved: String,
    /// The git tag by which students name the commit to grade; see [`GradeFile::tags`].
    tag: Option<String>,

    // How often each test runs.
    /// Runs under seeds that students know: 1, 2, 3, …
    #[serde(rename = "public", default = "default_runs")]
    pub public_runs: u64,
    /// Runs under seeds that are derived from the staff's secret key.
    #[serde(rename = "secret", default = "default_runs")]
    pub secret_runs: u64,
    /// How many of these runs are repeated, to detect nondeterminism.
    #[serde(rename = "twice", default = "default_repeated_runs")]
    pub repeated_runs: u64,

    // Deductions, as fractions from 0 to 1.
    /// What a test keeps of its points if a run differs from its repetition.
    #[serde(rename = "unrepeatable", default)]
    pub kept_if_unrepeatable: f64,
    /// What an item keeps of its points if a run violated safety in it or in an earlier item.
    #[serde(rename = "broken_safety", default = "default_kept_after_violation")]
    pub kept_after_violation: f64,
    /// The most that a submission can get of the total after a safety violation.
    #[serde(rename = "unsafe_most", default = "default_cap_after_violation")]
    pub cap_after_violation: f64,

    /// The optimisation level for the code of a submission: 0 to 3. By default, the level at which
    /// building and running take least time together.
    pub optimise: Option<u8>,
    #[serde(default)]
    pub limits: Limits,
    /// The points that it costs to break a rule for the source code, such as the ban on clocks.
    /// Breaking a rule that is not listed here rejects the submission, unless the rule is mild.
    #[serde(rename = "price", default)]
    pub rule_prices: BTreeMap<Rule, f64>,
    /// For `--gallery`: planted bugs, each with the part in which it must lose points.
    #[serde(default)]
    pub bugs: BTreeMap<String, String>,
    /// The `[[item]]` sections. Later items are assumed to build on earlier ones.
    #[serde(rename = "item")]
    pub items: Vec<Item>,

    /// The text of the file, which is saved with each grading.
    #[serde(skip)]
    pub text: String,
    /// The hash of `text`.
    #[serde(skip)]
    pub digest: String,
}

fn all_labs() -> String {
    "2-5c".to_owned()
}

fn default_runs() -> u64 {
    20
}

fn default_repeated_runs() -> u64 {
    1
}

fn default_kept_after_violation() -> f64 {
    0.4
}

fn default_cap_after_violation() -> f64 {
    1.0
}

impl GradeFile {
    pub fn read(path: &Path) -> Result<GradeFile> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        GradeFile::parse(&text).with_context(|| name.to_string())
    }

    fn parse(text: &str) -> Result<GradeFile> {
        let mut grade_file: GradeFile = toml::from_str(text)?;
        grade_file.text = text.to_owned();
        grade_file.digest = intake::digest([("", text)]);
        grade_file.validate()?;
        Ok(grade_file)
    }

    fn validate(&self) -> Result<()> {
        if self.public_runs + self.secret_runs == 0 {
            bail!("public and secret: at least one run is needed");
        }
        for (name, value) in [
            ("unrepeatable", self.kept_if_unrepeatable),
            ("broken_safety", self.kept_after_violation),
            ("unsafe_most", self.cap_after_violation),
        ] {
            if !is_fraction(value) {
                bail!("{name}: must be from 0 to 1");
            }
        }
        if self.optimise.is_some_and(|level| level > 3) {
            bail!("optimise: must be from 0 to 3");
        }
        if self.items.is_empty() {
            bail!("there is no [[item]]");
        }
        self.items.iter().try_for_each(Item::validate)
    }

    /// The number of the first item that names the test's lab part or a substring of its path. A
    /// test in a module `extra` matches only by its full name, or if [`Item::extra`] is set.
    pub fn item_of(&self, test: &Test) -> Option<usize> {
        let is_part = |name: &str| PARTS.iter().any(|part| part.name == name);
        let is_extra = test.path.split("::").any(|module| module == "extra");
        self.items.iter().position(|Item { tests, extra, .. }| {
            if is_extra && !extra {
                *tests == test.name() || *tests == test.path
            } else if is_part(tests) {
                *tests == test.part
            } else {
                test.path.contains(tests)
            }
        })
    }

    /// The git tags that name the commit to grade: `tag`, or else the title up to its colon and the
    /// whole title. Only letters and digits count, so `Lab 3: Raft` gives `lab3` and `lab3raft`.
    pub fn tags(&self) -> Vec<String> {
        match &self.tag {
            Some(tag) => vec![tag.clone()],
            None => {
                let short = self.title.split(':').next().unwrap_or_default();
                let mut tags = vec![fold(short), fold(&self.title)];
                tags.dedup();
                tags
            }
        }
    }

    /// The points of all items together.
    pub fn max_points(&self) -> f64 {
        self.items.iter().map(|item| item.points).sum()
    }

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
        self.rule_prices.iter().filter(|(rule, _)| broken(rule)).map(|(_, price)| price).sum()
    }
}

/// Tests that share points equally.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Item {
    /// A part of the labs, or a substring of the paths of tests.
    pub tests: String,
    /// The points for all of them together.
    pub points: f64,
    #[serde(rename = "rule", default)]
    pub scoring: Scoring,
    /// For [`Scoring::Steps`]: pairs of a minimum pass rate and the fraction of points it earns.
    #[serde(default)]
    pub steps: Vec<(f64, f64)>,
    /// Whether tests in a module `extra` belong to it. Later releases add their tests there, so
    /// that an older grade file still awards the same points.
    #[serde(default)]
    pub extra: bool,
    /// Whether its tests demand more than the course does. A safety violation in them then costs
    /// only their own points.
    #[serde(default)]
    pub beyond_course: bool,
}

impl Item {
    fn validate(&self) -> Result<()> {
        let Item { tests, points, scoring, steps, .. } = self;
        if !points.is_finite() || *points < 0.0 {
            bail!("{tests}: points must not be negative");
        }
        let needs_steps = *scoring == Scoring::Steps;
        let has_steps = !steps.is_empty();
        if needs_steps != has_steps {
            bail!(
                "{tests}: rule = \"steps\" and steps = [[share, points], …] must be used together"
            );
        }
        if steps.iter().any(|(min_rate, worth)| !is_fraction(*min_rate) || !is_fraction(*worth)) {
            bail!("{tests}: shares in steps must be from 0 to 1");
        }
        Ok(())
    }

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

/// How the runs of a test become points.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scoring {
    /// A test gets all its points if every run passes, and otherwise none.
    All,
    /// A test gets points in proportion to the runs that pass.
    #[default]
    Rate,
    /// A test gets the share of its points that [`Item::steps`] gives for its pass rate.
    Steps,
}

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

fn is_fraction(value: f64) -> bool {
    (0.0..=1.0).contains(&value)
}

#[cfg(test)]
mod tests {
    use super::super::session::RunSpec;
    use super::*;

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
    fn extra_tests_count_only_if_an_item_asks_for_them() {
        let counts = |item: &str, path: &str| {
            let grade_file =
                GradeFile::parse(&format!("title = 'x'\n[[item]]\npoints = 1\n{item}"));
            let (package, part, path) = ("kvsrv".to_owned(), "2".to_owned(), path.to_owned());
            let test = Test { package, part, path, binary: "".into(), folder: "".into() };
            grade_file.unwrap().item_of(&test).is_some()
        };
        for path in ["extra::locks::nested_lock_2", "locks::extra::nested_lock_2"] {
            for tests in ["2", "lock", "lock_2", "extra"] {
                assert!(!counts(&format!("tests = '{tests}'"), path), "{tests}");
                assert!(counts(&format!("tests = '{tests}'\nextra = true"), path), "{tests}");
            }
            assert!(counts("tests = 'nested_lock_2'", path));
            assert!(counts(&format!("tests = '{path}'"), path));
            assert!(!counts("tests = '3a'\nextra = true", path));
        }
        assert!(counts("tests = '2'", "extras::extra_put_2"));
        assert!(counts("tests = '2'\nextra = true", "lock_2::one_lock_2"));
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

    #[test]
    fn mistakes_in_the_file_are_named() {
        let problem = |text: &str| format!("{:#}", GradeFile::parse(text).unwrap_err());
        let head = "title = \"x\"\n";
        let item = "[[item]]\ntests = \"3a\"\npoints = 4\n";
        assert!(problem(&format!("{head}public = 0\nsecret = 0\n{item}")).contains("one run"));
        assert!(problem(&format!("{head}unrepeatable = 2\n{item}")).contains("from 0 to 1"));
        assert!(
            problem(&format!("{head}{item}rule = \"steps\"\n")).contains("must be used together")
        );
        assert!(problem(&format!("{head}{item}rulez = 1\n")).contains("rulez"));
        let priced = format!("{head}{item}[price]\nclocks = 2\n");
        assert_eq!(GradeFile::parse(&priced).unwrap().rule_prices[&Rule::Clocks], 2.0);
    }
}
