//! Lab tests that all fail at the same line, if [`VARIABLE`] is set.

use runner::lab_test;

use super::misbehaving::VARIABLE;

fn fail() {
    assert!(std::env::var_os(VARIABLE).is_none());
}

#[test]
fn any_workload_fails() {
    lab_test!(fail);
}

#[test]
fn staged_fails() {
    lab_test!(fail);
}

#[test]
fn staged_fails_too() {
    lab_test!(fail);
}
