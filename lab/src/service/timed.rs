//! Turns the template into a timed service, whose counts can expire.
//!
//! The variant is a list of edits, so that there is only one template to maintain.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

/// A file, a text in it, and the replacement for each occurrence of that text.
const EDITS: &[(&str, &str, &str)] = &[
    ("src/lib.rs", "rsm::exactly_once::Server", "rsm::timed::Server"),
    ("src/main.rs", "App::plain", "App::timed"),
    (MACHINE, "::BTreeMap;\n", "::{BTreeMap, BTreeSet};\nuse std::time::Duration;\n"),
    (
        MACHINE,
        "use serde::",
        "use rsm::queries::Queries;\nuse rsm::timed::{LogTime, Timed};\nuse serde::",
    ),
    (
        MACHINE,
        "    Read { name: String },\n",
        "    Read { name: String },
    /// Sets a count back to 0 after this many milliseconds.
    Expire { name: String, after_ms: u64 },
",
    ),
    (
        MACHINE,
        "    counts: BTreeMap<String, u64>,\n",
        "    counts: BTreeMap<String, u64>,
    /// The time of the log, as last passed to `advance`.
    now: LogTime,
    /// When which count expires, the earliest first.
    deadlines: BTreeSet<(LogTime, String)>,
",
    ),
    (
        MACHINE,
        "            Request::Read { name } =>",
        "            Request::Expire { name, after_ms } => {
                self.deadlines.insert((self.now + Duration::from_millis(after_ms), name.clone()));
                self.counts.get(&name).copied().unwrap_or(0)
            }
            Request::Read { name } =>",
    ),
    (
        MACHINE,
        "/// The name by which",
        "impl Timed for Tally {
    fn advance(&mut self, now: LogTime) {
        self.now = now;
        while self.next_deadline().is_some_and(|deadline| deadline <= now)
            && let Some((_, name)) = self.deadlines.pop_first()
        {
            self.counts.remove(&name);
        }
    }

    fn next_deadline(&self) -> Option<LogTime> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}

/// A query names a count, and has an answer once that is 0. So clients can wait for an expiry.
impl Queries for Tally {
    type Query = String;
    type Answer = u64;

    fn query(&self, name: &String) -> Option<u64> {
        self.counts.get(name).is_none_or(|count| *count == 0).then_some(0)
    }
}

/// The name by which",
    ),
    (
        MODEL,
        "            Request::Read { .. } => *count,\n",
        "            Request::Read { .. } => *count,
            // A model knows no time, so the deadlines of `random_request` are never reached.
            Request::Expire { .. } => *count,
",
    ),
    (MODEL, "| Request::Read { name }", "| Request::Read { name } | Request::Expire { name, .. }"),
    (TESTS, "use labrt::", "use std::time::Duration;\n\nuse labrt::"),
    (
        TESTS,
        "        _ => Request::Read { name },",
        "        // It outlasts the test, so the servers' deadlines are compared at the end.
        _ if random_range(0..4) == 0 => Request::Expire { name, after_ms: 3_600_000 },
        _ => Request::Read { name },",
    ),
    (TESTS, "Harness::plain", "Harness::timed"),
    (
        TESTS,
        "#[test]\nfn requests_are",
        r#"#[test]
fn a_count_expires_and_is_never_early() {
    lab_test!(|| {
        let harness = Harness::timed(3, |_group| Tally::default());
        harness.cluster().begin("Test: a count expires");
        let (clerk, name) = (harness.clerk(), || "pears".to_owned());
        assert_eq!(clerk.call(Request::Add { name: name(), amount: 5 }), Ok(5));
        labrt::sleep(Duration::from_secs(2)); // the deadline must count from its own request
        let began = labrt::now();
        assert_eq!(clerk.call(Request::Expire { name: name(), after_ms: 3000 }), Ok(5));
        assert_eq!(clerk.wait_within(nemesis::LIVENESS, name()), Ok(0), "it never expires");
        assert!(began.elapsed() >= Duration::from_secs(3), "it has expired early");
        harness.end();
    });
}

#[test]
fn requests_are"#,
    ),
    (
        UPGRADE,
        "use rsm::exactly_once::{Server, Service};",
        "use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Server, Timed};",
    ),
    (UPGRADE, "fn start<M: Service>", "fn start<M: Timed>"),
    (
        UPGRADE,
        "    impl Service for Machine {",
        "    impl Timed for Machine {
        fn advance(&mut self, now: LogTime) {
            self.own.advance(now);
        }

        fn next_deadline(&self) -> Option<LogTime> {
            self.own.next_deadline()
        }
    }

    impl Queries for Machine {
        type Query = ();
        type Answer = ();

        fn query(&self, (): &()) -> Option<()> {
            None
        }
    }

    impl Service for Machine {",
    ),
];

const MACHINE: &str = "src/machine.rs";
const MODEL: &str = "tests/lab/model.rs";
const TESTS: &str = "tests/lab/main.rs";
const UPGRADE: &str = "tests/lab/upgrade.rs";

/// Applies the edits to the files of the template.
pub fn add_time(template: &mut [(PathBuf, String)]) -> Result<()> {
    for (file, old, new) in EDITS {
        let found = template.iter_mut().find(|(path, _)| path == Path::new(file));
        let (_, text) = found.with_context(|| format!("the template has no file {file}"))?;
        ensure!(
            text.contains(old),
            "{file} of the template lacks {old:?}: use a `lab` built from the same sources"
        );
        *text = text.replace(old, new);
    }
    Ok(())
}
