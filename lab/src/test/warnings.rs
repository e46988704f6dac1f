//! The warnings of `lab test`: broken rules for which a test has not failed.
//!
//! Every test checks such a rule, so one mistake can cause the same warning in a hundred tests.
//! Each kind is printed once: in the detailed report of a failure, or else after all failures.

use std::collections::BTreeMap;

use runner::Warning;

use super::failures::Failure;

/// Explains why the same sentence can be both a warning and a failure.
const ONLY_A_WARNING: &str = "only a few tests fail for this rule";

/// A warning, and the test in which it has occurred.
pub struct Warned {
    pub test: String,
    pub warning: Warning,
}

/// Describes each kind of warning that the `detailed` report, if there is one, has not shown.
pub(super) fn describe(warnings: &[Warned], detailed: Option<&Failure>) -> String {
    let mut by_rule: BTreeMap<&str, Vec<&Warned>> = BTreeMap::new();
    for warned in warnings {
        by_rule.entry(&warned.warning.rule).or_default().push(warned);
    }

    let mut text = String::new();
    for (rule, mut same_kind) in by_rule {
        if detailed.is_some_and(|failure| failure.warns_of(rule)) {
            continue;
        }

        // Tests end in any order, but the same command should print the same lines.
        same_kind.sort_by_key(|warned| &warned.test);
        let Warned { test, warning } = same_kind[0];
        let others = match same_kind.len() - 1 {
            0 => String::new(),
            1 => " and 1 more test".to_owned(),
            count => format!(" and {count} more tests"),
        };
        text += &format!("{}\n  in {test}{others}; {ONLY_A_WARNING}\n", warning.line);
    }
    text
}

#[cfg(test)]
mod tests {
    use runner::Finding;

    use super::*;

    fn warned(test: &str, rule: &'static str) -> Warned {
        let warning = Warning::of(&Finding::new(rule, format!("seen by {test}")));
        Warned { test: test.to_owned(), warning }
    }

    #[test]
    fn each_kind_is_printed_once() {
        let warnings = [warned("c", "pace"), warned("a", "leak"), warned("b", "pace")];
        let leak = "warning: seen by a; this breaks the rule \"leak\"\n  \
                    in a; only a few tests fail for this rule\n";
        let pace = "warning: seen by b; this breaks the rule \"pace\"\n  \
                    in b and 1 more test; only a few tests fail for this rule\n";
        assert_eq!(describe(&warnings, None), format!("{leak}{pace}"));

        let json = serde_json::json!({
            "cause": { "kind": "check" }, "seeds": [1], "files": [], "repeat": "",
            "report": ["FAIL c (seed 1): wrong", warnings[0].warning.line],
        });
        let detailed = Failure::new("kvraft", "c", serde_json::from_value(json).unwrap());
        assert_eq!(describe(&warnings, Some(&detailed)), leak);
    }
}
