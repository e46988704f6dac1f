//! `lab log` without a test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::misbehaving;

/// Like a test of a cluster, it leaves a file, but on threads no log.
#[test]
fn fails_on_threads() {
    let is_asked = std::env::var_os(misbehaving::VARIABLE).is_some();
    runner::lab_test!(move || {
        runner::current().artifact("notes", "notes", |_, _| Ok(Some(runner::Highlight::default())));
        assert!(labrt::is_simulated() || !is_asked);
    });
}

/// A failed run has a log already. A run that passed is repeated for it, even if an older run of
/// the same test has left one.
#[test]
fn the_last_run_is_shown_whether_it_passed_or_not() {
    // Programs in a target folder of their own: other tests run commands at the same time.
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("last-run");
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(folder.join("debug")).unwrap();
    fs::write(folder.join("CACHEDIR.TAG"), "").unwrap();
    let link = |program: &Path, name: &str| -> PathBuf {
        let to = folder.join("debug").join(name);
        fs::hard_link(program, &to).unwrap();
        to
    };
    let lab = link(Path::new(env!("CARGO_BIN_EXE_lab")), "lab");
    let tests = link(&std::env::current_exe().unwrap(), "tests");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(&lab);
        command.args(arguments).arg("--binary").arg(&tests).env(misbehaving::VARIABLE, "1");
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LAB_")) {
            command.env_remove(name);
        }
        let output = command.output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (text(&output.stdout), text(&output.stderr))
    };
    let (_, asks) = run(&["log"]);
    assert!(asks.starts_with("no test has run yet: "), "{asks}");
    let bad = super::bad_seeds();
    let good = (1..).find(|seed| !bad.contains(seed)).unwrap();
    for seed in [bad[0], good] {
        let (report, _) =
            run(&["test", "--test", "misbehaving::panics", "--seed", &seed.to_string()]);
        assert_eq!(report.contains("see the messages of this run"), seed != good, "{report}");
        let (log, notes) = run(&["log"]);
        assert!(log.starts_with("   seconds"), "{log}{notes}");
        assert!(notes.contains(&format!("panics-{seed}\n")), "{notes}");
        assert_eq!(notes.contains("both runs are equal"), seed == good, "{notes}");
    }
    let shows = |seed: u64| {
        let (log, notes) = run(&["log"]);
        assert!(notes.contains(&format!("panics-{seed}\n")), "{log}{notes}");
    };
    run(&["replay", "--test", "misbehaving::panics", "--seed", &bad[1].to_string()]);
    shows(bad[1]);
    // Reading another run does not make it the last one. The course's spelling finds it too.
    let (_, notes) = run(&["log", "--test", "TestPanics", "--seed", "99"]);
    assert!(notes.contains("panics-99\n"), "{notes}");
    shows(bad[1]);
    // A mistyped name does not replace it, and neither does a test that is no lab test.
    for test in ["panisc", "is_no_lab_test"] {
        run(&["test", "--test", test]);
        shows(bad[1]);
    }
    run(&["sweep", "--test", "misbehaving::panics", "--seeds", "40"]);
    shows(bad[0]);
    let (_, notes) = run(&["log", "4c"]);
    assert!(notes.starts_with("warning: ") && notes.contains(" has no effect"), "{notes}");
    let (report, _) = run(&["test", "--test", "fails_on_threads", "--backend", "threads"]);
    assert!(report.contains("repeat with") && !report.contains("see the messages"), "{report}");
    let (_, notes) = run(&["log"]);
    assert!(notes.starts_with("warning: a run on threads has no log"), "{notes}");
    fs::remove_dir_all(&folder).unwrap();
}
