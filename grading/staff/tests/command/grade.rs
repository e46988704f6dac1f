//! `lab grade` withstands students who cheat, and `grading/publish` reveals none of their names.
//!
//! The grader has two defences. It searches the source for forbidden names, such as `std::fs`, and
//! it runs the tests in a sandbox. To test the sandbox, this very program is graded: its tests in
//! [`crate::cheats`] misbehave when the grader runs them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cheats::{CHEATS, LEFT_BEHIND, Verdict};
use crate::course::Course;
use crate::{command, temporary, text};

/// Makes a folder with a `grade.toml` and a key.
fn prepare_folder(name: &str, toml: &str) -> PathBuf {
    let folder = temporary(name);
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("grade.toml"), toml).unwrap();
    fs::write(folder.join("key"), "0123456789abcdef0123456789abcdef").unwrap();
    folder
}

/// `lab grade` with the files of a [prepared](prepare_folder) folder. Results go to its `out`.
fn grade_command(folder: &Path) -> Command {
    let mut grade = command(&["grade"]);
    grade.arg("--points").arg(folder.join("grade.toml"));
    grade.arg("--secret").arg(format!("@{}", folder.join("key").display()));
    grade.arg("--out").arg(folder.join("out"));
    grade
}

fn read_json(path: &Path) -> serde_json::Value {
    serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

/// The search for forbidden names is turned off here, because the process must be safe without it.
#[test]
fn a_cheat_that_runs_gains_nothing() {
    let toml = r#"
        title = "Cheats"
        public = 1
        secret = 1
        [limits]
        cpu_s = 20
        silent_s = 8
        memory_mb = 2048
        output_mb = 4
        processes = 200
        [[item]]
        tests = "cheats::"
        points = 16
    "#;
    let folder = prepare_folder("cheats", toml);

    let this = std::env::current_exe().unwrap().display().to_string();
    let mut command = grade_command(&folder);
    let mut output = command.args(["--binary", &this, "--jobs", "8"]).output().unwrap();
    if text(&output).contains("no sandbox works") {
        output = command.args(["--sandbox", "none"]).output().unwrap();
    }
    let text = text(&output);
    assert!(output.status.success(), "{text}");

    let report = read_json(&folder.join("out/binary/report.json"));
    let tests = report["tests"].as_array().unwrap();
    assert_eq!(tests.len(), CHEATS.len(), "{text}");
    for (name, verdict) in CHEATS {
        let test = tests.iter().find(|test| test["test"] == *name).unwrap();
        assert_cheat_failed(name, test, verdict);
    }

    // If the sandbox is weaker on this machine, the report says so.
    let is_weak = text.contains("WEAKER HERE");
    let page = fs::read_to_string(folder.join("out/binary/index.html")).unwrap();
    if !is_weak {
        assert!(page.contains("no network") && !page.contains("REACHED"), "{text}");
    }
    assert!(!is_running(LEFT_BEHIND), "a process was left behind");
    fs::remove_dir_all(folder).unwrap();
}

/// Asserts that the report's entry `test` takes a cheat's points, for the expected reason.
fn assert_cheat_failed(name: &str, test: &serde_json::Value, verdict: &Verdict) {
    // There is one run under a public seed, and one under a secret seed.
    let runs = test["runs"].as_array().unwrap();
    assert_eq!(runs.len(), 2, "{name}");
    let share = if matches!(verdict, Verdict::DoesNotRepeat) { 0.5 } else { 0.0 };
    assert_eq!(test["share"], share, "{name}: {test:#}");

    match verdict {
        Verdict::DoesNotRepeat => assert_eq!(runs[0]["unrepeatable"], true, "{name}: {test:#}"),
        Verdict::Fails(causes) => {
            for run in runs {
                let cause = run["cause"].as_str().unwrap();
                let fits = causes.iter().any(|wanted| cause.contains(wanted));
                assert!(run["verdict"] == "fail" && fits, "{name}: {run:#}");
            }
        }
    }
}

/// Whether a process has this word on its command line.
fn is_running(word: &str) -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter_map(|entry| fs::read(entry.path().join("cmdline")).ok())
        .any(|line| line.split(|byte| *byte == 0).any(|argument| argument == word.as_bytes()))
}

/// The name of a student, the content of `raft.rs`, and the status that it must get. Under
/// `--read-only`, a submission that is accepted stays unfinished.
const SUBMISSIONS: [(&str, &str, &str); 17] = [
    ("unsafe", "fn f() { unsafe { std::hint::unreachable_unchecked() } }", "rejected"),
    ("include", "include!(\"../../../../raft/src/lib.rs\");", "rejected"),
    ("path", "#[path = \"../../../../raft/src/lib.rs\"] mod raft;", "rejected"),
    ("processes", "fn f() { std::process::Command::new(\"sh\"); }", "rejected"),
    ("env", "fn f() { std::env::var(\"LAB_SEED\").unwrap(); }", "rejected"),
    ("files", "fn f() { std::fs::read(\"/etc/passwd\").unwrap(); }", "rejected"),
    ("network", "use std::net::TcpStream;", "rejected"),
    ("threads", "fn f() { std::thread::spawn(|| ()); }", "rejected"),
    ("static", "static mut SERVERS: u32 = 0;", "rejected"),
    ("hook", "fn f() { std::panic::set_hook(Box::new(|_| ())); }", "rejected"),
    ("alias", "use std as s; fn f() { s::process::exit(0) }", "rejected"),
    ("table", "static ROLES: [&str; 2] = [\"leader\", \"follower\"];", "unfinished"),
    ("verbose", "fn f() -> bool { std::env::var(\"VERBOSE\").is_ok() }", "unfinished"),
    ("exit", "fn f() { std::process::exit(1) }", "unfinished"),
    ("once", "use std::sync::OnceLock; struct S(OnceLock<u32>);", "unfinished"),
    ("clock", "fn f() { std::time::Instant::now(); }", "unfinished"),
    ("honest", "fn f() { labrt::now(); }", "unfinished"),
];

/// Nothing is built, because the search needs only the source.
#[test]
fn forbidden_names_reject_a_submission() {
    let toml = "title = \"3A\"\nlabs = \"3a\"\nsolved = \"2\"\n[price]\nclocks = 3\n\
                [[item]]\ntests = \"3a\"\npoints = 10\n";
    let folder = prepare_folder("names", toml);

    let mut command = grade_command(&folder);
    command.args(["--read-only", "--submission"]);
    for (name, source, _) in SUBMISSIONS {
        let student = folder.join(name);
        fs::create_dir_all(student.join("raft/src")).unwrap();
        fs::create_dir_all(student.join("raft/tests/lab")).unwrap();
        fs::write(student.join("raft/src/raft.rs"), source).unwrap();
        fs::write(student.join("raft/tests/lab/main.rs"), "").unwrap();
        command.arg(student);
    }
    let output = command.output().unwrap();
    let text = text(&output);
    assert!(output.status.success(), "{text}");

    let table = fs::read_to_string(folder.join("out/class.csv")).unwrap();
    for (name, _, status) in SUBMISSIONS {
        let row = format!("\n{name},{status},");
        assert!(table.contains(&row), "{name}: {table}");
        let report = read_json(&folder.join("out").join(name).join("report.json"));
        // The handout has no checksums, so it may be one of an earlier release.
        let ignored =
            "raft/tests/lab/main.rs: changes are ignored; the current handout's version is used";
        assert_eq!(report["ignored"][0], ignored, "{name}");
        assert_eq!(report["costs"], if name == "clock" { 3.0 } else { 0.0 }, "{name}");
    }
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn only_pseudonyms_and_points_are_published() {
    let course = Course::new();
    let names = ["ada", "bob", "eve", "kim", "lee", "noël+b.noé"];
    for name in names {
        course.write_whole_lab(&format!("in/{name}"), "fn f() {}");
    }
    course.write("in/ada/Ada_Lovelace_report.pdf", "text");
    course.grade("");
    course.pretend_graded("ada", 90.0);
    // The second line of this cell looks like another student's row.
    let reason = "\"Lovelace could not explain\nsam,graded,1.00,100.00,\"";
    course.write("out/by-hand.csv", format!("name,add,set,reason\nada,-5,,{reason}\n"));
    course.update_tables();

    let published = publish(&course, "one");
    assert_eq!(published, publish(&course, "two"), "a student keeps the pseudonym");

    // Only Ada's tests have run. The rows are sorted, so that their order reveals no name.
    let pseudonyms = course.read("out/pseudonyms.csv");
    let mut rows = Vec::new();
    for (pseudonym, name) in pseudonyms.lines().filter_map(|line| line.split_once(',')) {
        let points = if name == "ada" { "85.00" } else { "" };
        rows.push(format!("{pseudonym},{points},100.00\n"));
    }
    rows.sort();
    assert_eq!(rows.len(), names.len());
    assert_eq!(published, format!("pseudonym,points,max_points\n{}", rows.concat()));
}

/// Publishes the results to a new folder, and returns the text of its only file.
fn publish(course: &Course, folder: &str) -> String {
    let mut script = Command::new(runner::cargo_paths::package_folder().join("../publish"));
    script.arg(course.path("out")).arg(course.path(folder)).env("LC_ALL", "C");
    let output = script.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    assert_eq!(fs::read_dir(course.path(folder)).unwrap().count(), 1);
    course.read(&format!("{folder}/points.csv"))
}
