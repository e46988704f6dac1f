//! The name of a test, which reports and the directories of runs need.
//!
//! A Rust function cannot ask for its own name. So [`lab_test!`](crate::lab_test!) declares a
//! nested function, and the name of that function's type reveals the function around it. That may
//! be a helper which several tests share, and whose name selects no test. So [`libtest`] is asked
//! which test is running.

use crate::libtest::{self, Caller};

/// Identifies a test: its name and its package.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TestId {
    /// The function in which `lab_test!` stands.
    function: String,
    package: &'static str,
    caller: Caller,
    /// Whether it runs in a process that was asked for the tests with `#[ignore]`.
    may_be_ignored: bool,
}

impl TestId {
    pub fn new(name: impl Into<String>, package: &'static str) -> TestId {
        TestId { function: name.into(), package, caller: Caller::None, may_be_ignored: false }
    }

    /// The test whose function declares the nested function `marker`, or has called the function
    /// that does.
    pub fn enclosing<F>(_marker: &F, package: &'static str) -> TestId {
        TestId::from_marker_path(std::any::type_name::<F>(), package)
    }

    /// The non-generic part of [`TestId::enclosing`], so that it is compiled only once. For the
    /// path `lab::re_election_3a::{{closure}}::here`, the function is `re_election_3a`.
    fn from_marker_path(path: &str, package: &'static str) -> TestId {
        let function = path.rsplit("::").skip(1).find(|part| !part.starts_with("{{"));
        let caller = libtest::caller_of(path);

        // A helper may be in a library that the tests of other packages use.
        let package = match caller {
            Caller::None => package,
            Caller::Test(_) | Caller::Unknown => libtest::package().unwrap_or(package),
        };
        TestId {
            function: function.unwrap_or(path).to_owned(),
            package,
            caller,
            may_be_ignored: libtest::runs_ignored_tests(),
        }
    }

    pub fn name(&self) -> &str {
        match &self.caller {
            Caller::Test(name) => name,
            Caller::None | Caller::Unknown => &self.function,
        }
    }

    pub fn package(&self) -> &'static str {
        self.package
    }

    /// Whether a saved schedule of faults means this test by `name`. Those that were saved up to
    /// release 0.1.12 have the name of the test's helper.
    pub(crate) fn is_stored_as(&self, name: &str) -> bool {
        name == self.name() || name == self.function
    }

    /// A filter that selects this test. If the test is unknown, it is empty and so selects all.
    pub(crate) fn filter(&self) -> &str {
        if self.caller == Caller::Unknown { "" } else { self.name() }
    }

    pub(crate) fn may_be_ignored(&self) -> bool {
        self.may_be_ignored
    }
}
