//! Two assertions whose failures explain themselves in one line, which is all that a summary shows.

use crate::fatal;

/// Returns the value, or fails the test. An error of the network is a mistake in this crate or in
/// the test.
#[track_caller]
pub(crate) fn must<T, E: std::fmt::Display>(result: Result<T, E>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => fatal!("the test has misused the simulated network: {error}"),
    }
}

/// Like the macro of the standard library, except that without a message, the first line of the
/// failure shows the expression and both values.
#[macro_export]
macro_rules! assert_eq {
    ($got:expr, $expected:expr $(,)?) => {
        match (&$got, &$expected) {
            (got, expected) if *got != *expected => {
                ::std::panic!("`{}` gave {got:?}, expected {expected:?}", ::std::stringify!($got))
            }
            _ => {}
        }
    };
    ($got:expr, $expected:expr, $($text:tt)+) => {
        ::std::assert_eq!($got, $expected, $($text)+)
    };
}
