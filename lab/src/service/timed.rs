//! Turns the template, a service of named counts, into a timed service whose counts can expire.
//!
//! `lab new-service --timed` uses this variant. It is a list of edits, so that there is only one
//! template to maintain. Each edit quotes a piece of `services/tally`, and fails if that is gone.

use anyhow::{Context as _, Result, ensure};

use super::template::Template;

/// Replaces every occurrence of `old` in a file, of which there must be at least one. An edit that
/// inserts code repeats `old` within `new`.
struct Edit {
    old: &'static str,
    new: &'static str,
}

/// Adds the request `Expire` to the template, with its tests.
pub fn add_time(template: &mut Template) -> Result<()> {
    edit_file(template, "src/lib.rs", LIBRARY)?;
    edit_file(template, "src/main.rs", PROGRAM)?;
    edit_file(template, "src/machine.rs", MACHINE)?;
    edit_file(template, "tests/lab/model.rs", MODEL)?;
    edit_file(template, "tests/lab/main.rs", TESTS)?;
    edit_file(template, "tests/lab/upgrade.rs", UPGRADE_TEST)
}

fn edit_file(template: &mut Template, file: &str, edits: &[Edit]) -> Result<()> {
    let text =
        template.file_mut(file).with_context(|| format!("the template has no file {file}"))?;
    for Edit { old, new } in edits {
        ensure!(
            text.contains(old),
            "{file} of the template lacks {old:?}: use a `lab` built from the same sources"
        );
        *text = text.replace(old, new);
    }
    Ok(())
}

/// The service gets the kind of server that tells its state machine the time.
const LIBRARY: &[Edit] = &[Edit { old: "rsm::exactly_once::Server", new: "rsm::timed::Server" }];

/// The program starts that kind of server.
const PROGRAM: &[Edit] = &[Edit { old: "App::plain", new: "App::timed" }];

/// The state machine gets the request, its deadlines, and a query that waits for an expiry.
const MACHINE: &[Edit] = &[
    Edit { old: "::BTreeMap;\n", new: "::{BTreeMap, BTreeSet};\nuse std::time::Duration;\n" },
    Edit {
        old: "use serde::",
        new: "use rsm::queries::Queries;\nuse rsm::timed::{LogTime, Timed};\nuse serde::",
    },
    Edit {
        old: "    Read { name: String },\n",
        new: "    Read { name: String },
    /// Sets a count back to 0 after this many milliseconds.
    Expire { name: String, after_ms: u64 },
",
    },
    Edit {
        old: "    counts: BTreeMap<String, u64>,\n",
        new: "    counts: BTreeMap<String, u64>,
    /// The time of the log, as last passed to `advance`.
    now: LogTime,
    /// When which count expires, the earliest first.
    deadlines: BTreeSet<(LogTime, String)>,
",
    },
    Edit {
        old: "            Request::Read { name } =>",
        new: "            Request::Expire { name, after_ms } => {
                self.deadlines.insert((self.now + Duration::from_millis(after_ms), name.clone()));
                self.counts.get(&name).copied().unwrap_or(0)
            }
            Request::Read { name } =>",
    },
    // The two traits are inserted before the item whose doc comment begins with these words.
    Edit {
        old: "/// The name by which",
        new: "impl Timed for Tally {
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
    },
];

/// The model, against which histories are checked, treats the request as a read.
const MODEL: &[Edit] = &[
    Edit {
        old: "            Request::Read { .. } => *count,\n",
        new: "            Request::Read { .. } => *count,
            // A model knows no time, so the deadlines of `random_request` are never reached.
            Request::Expire { .. } => *count,
",
    },
    Edit {
        old: "| Request::Read { name }",
        new: "| Request::Read { name } | Request::Expire { name, .. }",
    },
];

/// The random workload includes the request, and a new test lets a count expire.
const TESTS: &[Edit] = &[
    Edit { old: "use labrt::", new: "use std::time::Duration;\n\nuse labrt::" },
    Edit {
        old: "        _ => Request::Read { name },",
        new: "        // It outlasts the test, so the servers' deadlines are compared at the end.
        _ if random_range(0..4) == 0 => Request::Expire { name, after_ms: 3_600_000 },
        _ => Request::Read { name },",
    },
    Edit { old: "Harness::plain", new: "Harness::timed" },
    // The new test is inserted before the one whose name begins with these words.
    Edit {
        old: "#[test]\nfn requests_are",
        new: r#"#[test]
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
    },
];

/// The upgrade tests start that kind of server too.
const UPGRADE_TEST: &[Edit] = &[Edit { old: "Upgrade::plain", new: "Upgrade::timed" }];
