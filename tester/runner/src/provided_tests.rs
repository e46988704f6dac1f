//! Tells the tests that came with a handout from all others.
//!
//! Some rules are checked in every test although they do not concern safety, such as that a killed
//! server leaves no task behind. If each test failed for that, one small mistake would cost a
//! learner the whole lab. So a provided test is [*lenient*](crate::Run::tolerates): it only warns,
//! unless it is about the rule.
//!
//! The list is empty outside a handout, and never has a test that a learner adds. So the libraries
//! and all tests of users are held to every rule. It is compiled in, so that the verdict does not
//! depend on who starts the test: cargo, the `lab` command or the grader.

const NAMES: &str = include_str!("provided_tests.txt");

pub(crate) fn contains(test: &str) -> bool {
    NAMES.lines().any(|name| name == test)
}
