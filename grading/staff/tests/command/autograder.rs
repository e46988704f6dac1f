//! Runs `grading/gradescope/run_autograder` in a temporary folder that is laid out as on
//! Gradescope: the grader is in `source`, the student's files in `submission`, and the grade goes
//! to `results`. The last tests are about `pack`, which makes the archive that becomes `source`.
//!
//! In the term file of a [`Course`], the deadline is the end of 15 January 2040, and students have
//! 3 late days.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::process::Output;
use std::time::Duration;

use runner::cargo_paths::{package_folder, program};
use runner::{TestOptions, lab_test};
use zip::ZipArchive;

use crate::course::{Course, SERVER};
use crate::environment::{has_git, isolated};
use crate::{checkout, command, text};

/// Fills the folder `source`, with a wrapper that runs the grader without building the submission.
fn install_read_only_grader(course: &Course) {
    course.write("source/grade.toml", course.read("grade.toml"));
    course.write("source/key", "0123456789abcdef");

    let wrapper = format!(
        r#"#!/bin/bash
# The grader must run inside the repository, so relative paths are made absolute first.
words=()
for word in "$@"; do
    case $word in
    ../*) words+=("$PWD/$word") ;;
    @../*) words+=("@$PWD/${{word#@}}") ;;
    *) words+=("$word") ;;
    esac
done
cd '{checkout}'
exec '{grader}' "${{words[@]}}" --read-only
"#,
        checkout = course.checkout().display(),
        grader = program("staff").display(),
    );
    course.write_script("source/labs/target/debug/staff", &wrapper);
}

fn run_script(course: &Course) -> Output {
    let mut script = isolated(package_folder().join("../gradescope/run_autograder"));
    script.env("AUTOGRADER", course.path("")).env("TMPDIR", course.path(""));
    script.output().unwrap()
}

/// Runs the script, and returns the results that Gradescope would show.
fn run_autograder(course: &Course) -> String {
    let output = run_script(course);
    assert!(output.status.success(), "{}", text(&output));
    course.read("results/results.json")
}

#[test]
fn the_autograder_of_gradescope_knows_the_time() {
    let course = Course::new();
    course.write(&format!("submission/{SERVER}"), "work");
    course.write(
        "submission_metadata.json",
        r#"{"created_at": "2040-01-21T04:00:00.365935-08:00", "users": [{"email": "ada@x"}],
            "assignment": {"due_date": "2040-01-15T15:59:00.000000-08:00"}}"#,
    );

    install_read_only_grader(&course);

    // Without a term file, only Gradescope's own due date is known.
    let results = run_autograder(&course);
    assert!(results.contains("Gradescope marks it as late"));
    assert!(results.contains("stubs are graded instead: kvapi/src/clerk.rs"), "{results}");

    // Ada is six days late, of which an extension forgives one.
    course.write_term("extensions = { 'ada@x' = 1 }");
    course.write("source/term.toml", course.read("term.toml"));
    assert!(run_autograder(&course).contains("5 days late, 2 more than the 3 late days"));
}

/// Gradescope discards `needs-a-look.txt`, so only the student can notice this.
#[test]
fn the_result_says_that_the_handout_is_of_another_release() {
    let course = Course::new();
    hand_out(&course, "--out");
    course.write(&format!("submission/{SERVER}"), "work");
    let origin = course.read(&format!("labs/{}", handout::ORIGIN));
    course.write(&format!("submission/{}", handout::ORIGIN), origin);
    install_read_only_grader(&course);
    assert!(!run_autograder(&course).contains("another release"));

    correct_the_test(&course);
    assert!(run_autograder(&course).contains("Your handout is of another release"));
}

/// Correct lab tests that take real time, for the grader to run.
mod slow {
    use super::*;

    #[expect(clippy::disallowed_methods, reason = "the grader must be stopped among these runs")]
    fn pass_slowly() {
        std::thread::sleep(Duration::from_millis(20));
    }

    #[test]
    fn first() {
        lab_test!(TestOptions::default(), pass_slowly);
    }

    #[test]
    fn second() {
        lab_test!(TestOptions::default(), pass_slowly);
    }
}

/// Installs a grader of the tests in [`slow`], whose time runs out as soon as it has
/// written a score. It then exits as `timeout` does.
fn install_grader_without_time(course: &Course) {
    let grade_file = "title = 'x'\npublic = 1000\nsecret = 0\n\
                      [[item]]\ntests = 'autograder::slow::'\npoints = 100\n";
    course.write("source/grade.toml", grade_file);

    let this = std::env::current_exe().unwrap();
    let wrapper = format!(
        r#"#!/bin/bash
points=$PWD/../grade.toml out=${{!#}}
cd '{checkout}'
'{grader}' grade --points "$points" --binary '{}' --sandbox none --jobs 1 --out "$out" &
until grep -qs 'runs passed' "$out"/binary/runs/1/results.json; do
    kill -0 $! || exit 2
    sleep 0.05
done
kill $!
wait
exit 124
"#,
        this.display(),
        checkout = course.checkout().display(),
        grader = program("staff").display(),
    );
    course.write_script("source/labs/target/debug/staff", &wrapper);
}

#[test]
fn a_lack_of_time_costs_no_points() {
    let course = Course::new();
    install_grader_without_time(&course);

    let results: serde_json::Value = serde_json::from_str(&run_autograder(&course)).unwrap();
    assert_eq!(results["score"], 100.0, "{results:#}");
    assert!(results["output"].as_str().unwrap().contains("from fewer seeds"), "{results:#}");
}

#[test]
fn there_is_no_score_until_every_test_has_run() {
    let course = Course::new();
    course.write(&format!("submission/{SERVER}"), "work");
    install_read_only_grader(&course);
    // The time runs out after the submission has been read.
    let grader = "source/labs/target/debug/staff";
    course.write_script(grader, &(course.read(grader).replace("exec ", "") + "exit 124\n"));

    let output = run_script(&course);
    assert!(!output.status.success() && text(&output).contains("Not graded"), "{}", text(&output));
    assert!(!course.path("results/results.json").exists());
}

/// Writes the class's handout to the folder `labs`, with `--out` or `--update`.
fn hand_out(course: &Course, mode: &str) {
    let mut handout = command(&["handout", "--labs", "2", mode]);
    let output = handout.arg(course.path("labs")).current_dir(course.checkout()).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

const CORRECTED_TEST: &str = "fn corrected_put_2() {}\n";

fn correct_the_test(course: &Course) {
    handout::write([(checkout::TEST, CORRECTED_TEST)], &course.checkout()).unwrap();
}

fn commit(course: &Course) {
    let line = "git init --quiet && git add --all && \
                git -c user.name=a -c user.email=a@localhost commit --quiet --message=x";
    let status = isolated("sh").args(["-c", line]).current_dir(course.checkout()).status();
    assert!(status.unwrap().success());
}

/// Runs `pack`, and returns what it has printed and the archive, if there is one.
fn pack(course: &Course) -> (String, Option<ZipArchive<File>>) {
    let mut script = isolated(package_folder().join("../gradescope/pack"));
    script.args(["labs", "grade.toml", "key", "term.toml"].map(|name| course.path(name)));
    let output =
        script.env("STAFF", program("staff")).current_dir(course.checkout()).output().unwrap();

    let archive = File::open(course.checkout().join("autograder.zip")).ok();
    assert_eq!(archive.is_some(), output.status.success(), "{}", text(&output));
    if let Some(file) = &archive {
        assert_eq!(file.metadata().unwrap().mode() & 0o077, 0, "others can read the key");
    }
    (text(&output), archive.map(|file| ZipArchive::new(file).unwrap()))
}

#[test]
fn an_archive_has_the_tests_that_the_class_has() {
    for tool in ["zip", "unzip"] {
        if isolated(tool).arg("-v").output().is_err() {
            return println!("SKIPPED: {tool} is not installed");
        }
    }
    if !has_git() {
        return;
    }
    let assert_refused = |course: &Course| {
        let (printed, archive) = pack(course);
        assert!(archive.is_none() && printed.contains("has other tests"), "{printed}");
    };

    let course = Course::new();
    course.write("key", "0123456789abcdef");
    commit(&course);
    hand_out(&course, "--out");
    assert!(pack(&course).1.is_some());

    // The class has a correction that is not committed. The earlier archive does not stay either.
    correct_the_test(&course);
    hand_out(&course, "--update");
    assert_refused(&course);

    commit(&course);
    let mut archive = pack(&course).1.unwrap();
    let test = archive.by_name(&format!("labs/{}", checkout::TEST)).unwrap();
    assert_eq!(std::io::read_to_string(test).unwrap(), CORRECTED_TEST);
    for name in ["setup.sh", "run_autograder", "grade.toml", "key", "term.toml"] {
        assert!(archive.by_name(name).is_ok(), "{name} is missing");
    }

    // A correction is committed, but the class has not got it.
    handout::write([(checkout::TEST, "fn stricter_put_2() {}\n")], &course.checkout()).unwrap();
    std::fs::remove_file(course.checkout().join("autograder.zip")).unwrap();
    commit(&course);
    assert_refused(&course);
}
