//! The name of a test, which reports and the directories of runs need.
//!
//! A Rust function cannot ask for its own name. So [`lab_test!`](crate::lab_test!) declares a
//! nested function, and the name of that function's type reveals the test around it.

/// Identifies a test: its name and its package.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TestId {
    name: String,
    package: &'static str,
}

impl TestId {
    pub fn new(name: impl Into<String>, package: &'static str) -> TestId {
        TestId { name: name.into(), package }
    }

    /// The test whose function declares the nested function `marker`.
    pub fn enclosing<F>(_marker: &F, package: &'static str) -> TestId {
        TestId::from_marker_path(std::any::type_name::<F>(), package)
    }

    /// The non-generic part of [`TestId::enclosing`], so that it is compiled only once. For the
    /// path `lab::re_election_3a::{{closure}}::here`, the name is `re_election_3a`.
    fn from_marker_path(path: &str, package: &'static str) -> TestId {
        let enclosing = path.rsplit("::").skip(1).find(|part| !part.starts_with("{{"));
        TestId::new(enclosing.unwrap_or(path), package)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn package(&self) -> &'static str {
        self.package
    }
}
