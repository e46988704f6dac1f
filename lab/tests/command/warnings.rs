//! How `lab test` prints the broken rules for which no test has failed.

use runner::{Finding, lab_test};

use super::{FAIL, PASS, assert_result, misbehaving, on_misbehaving, text};

const WARNING: &str = "warning: the clerk is slow; this breaks the rule \"pace\"\n";

/// Warns, and then fails if it should, but only in a process that these tests have started.
fn warn(then_fails: bool) {
    if std::env::var_os(misbehaving::VARIABLE).is_some() {
        runner::current().warn(&Finding::new("pace", "the clerk is slow").not_safety());
        assert!(!then_fails, "no answer\nhint: is it sent?");
    }
}

#[test]
fn slow_clerk_passes_1st() {
    lab_test!(|| warn(false));
}

#[test]
fn slow_clerk_passes_2nd() {
    lab_test!(|| warn(false));
}

#[test]
fn slow_clerk_fails() {
    lab_test!(|| warn(true));
}

#[test]
fn a_warning_is_printed_once_for_all_tests_and_seeds() {
    for options in [&[][..], &["--seeds", "3"]] {
        let output = on_misbehaving("test", "slow_clerk_passes", options);
        let once = format!("{WARNING}  in slow_clerk_passes_1st and 1 more test; only a few tests");
        assert_result(&output, PASS, &once);
        assert_eq!(text(&output).matches(WARNING).count(), 1, "{}", text(&output));
    }
}

#[test]
fn a_warning_follows_the_hints_of_a_failure() {
    let output = on_misbehaving("test", "slow_clerk", &[]);
    assert_result(&output, FAIL, "FAIL slow_clerk_fails (seed 1): no answer at ");
    assert_result(&output, FAIL, &format!("  hint: is it sent?\n  {WARNING}"));
    assert_eq!(text(&output).matches(WARNING).count(), 1, "{}", text(&output));
}
