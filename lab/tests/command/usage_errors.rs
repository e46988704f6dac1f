//! Errors in the use of the command. There must be only one error, before anything is built, and it
//! must use the terms that the user typed.

use std::process::Command;

use super::{ERROR, from_make, from_shell, text};

/// Runs a command that must be refused, and returns its one line of output.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    // With this cargo, a command that got as far as a build would fail with a different message.
    let output = command.env("CARGO", "/bin/false").output().unwrap();
    let text = text(&output);
    assert_eq!(output.status.code(), Some(ERROR), "{command:?}: {text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    text.trim_end().to_owned()
}

/// The error that a user of make sees, which spells options like `SEED=1`.
#[track_caller]
fn make_error(arguments: &[&str]) -> String {
    refusal(&mut from_make(arguments))
}

/// The error that a user of `lab` itself sees, which spells options like `--seed 1`.
#[track_caller]
fn shell_error(arguments: &[&str]) -> String {
    refusal(&mut from_shell(arguments))
}

#[test]
fn invalid_values_are_rejected() {
    let range = |least| format!("must be a whole number from {least} to 18446744073709551615");

    assert_eq!(make_error(&["test", "3a", "--seed", "abc"]), format!("SEED=abc: {}", range(0)));
    assert_eq!(make_error(&["test", "3a", "--seeds", "0"]), format!("SEEDS=0: {}", range(1)));

    let threads = "BACKEND=thread: must be sim or threads";
    assert_eq!(make_error(&["test", "3a", "--backend", "thread"]), threads);
    assert_eq!(make_error(&["sweep", "--lab", "3a", "--backend", "thread"]), threads);

    let typed = shell_error(&["test", "3a", "--seed", "abc"]);
    assert_eq!(typed, format!("--seed abc: {}", range(0)));

    let minutes = make_error(&["sweep", "--lab", "3a", "--minutes", "-1"]);
    assert_eq!(minutes, "MINUTES=-1: must be a number, not less than 0");
    let part = make_error(&["sweep", "--lab", "3a", "--part", "3/2"]);
    assert_eq!(part, "PART=3/2: must be like 2/8, from 1/8 to 8/8");

    let beyond = "FIRST=18446744073709551615 with SEEDS=100 goes beyond the largest seed";
    assert_eq!(make_error(&["sweep", "--lab", "3a", "--first", "18446744073709551615"]), beyond);
}

#[test]
fn a_selection_without_valid_parts_is_rejected() {
    let parts = lab_arguments::labs::choices(&lab::parts::PARTS);
    assert!(parts.starts_with("1, 2, 3a, 3b, ") && parts.ends_with(", nemesis or all"), "{parts}");
    let unknown = make_error(&["sweep", "--lab", "99"]);
    assert_eq!(
        unknown,
        format!("LAB=99: there is no part 99: choose one of {parts}, a range or a list")
    );

    let empty = shell_error(&["sweep", "--lab", "4c-3a"]);
    assert_eq!(empty, "--lab 4c-3a: 4c-3a is an empty range");
    assert_eq!(shell_error(&["sweep"]), format!("no tests were selected: use --lab {parts}"));
}

#[test]
fn a_missing_report_is_named() {
    let merge = make_error(&["merge", "/nonexistent.json"]);
    assert!(merge.starts_with("cannot read /nonexistent.json"), "{merge}");
}

/// If a subcommand's program is not installed, the error names that program.
#[test]
fn a_missing_program_is_named() {
    let folder = super::temporary("alone");
    std::fs::create_dir_all(&folder).unwrap();
    let lab = folder.join("lab");
    // A child of another test could inherit a file that this process writes, and Linux does not
    // execute a file that is open for writing. So another process makes the copy.
    let copied = Command::new("install").arg(rig::program("lab")).arg(&lab).status();
    assert!(copied.unwrap().success());

    for (command, program) in [("grade", "staff"), ("explore", "lab-explore")] {
        let output = Command::new(&lab).arg(command).current_dir(&folder).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(ERROR), "{}", text(&output));
        let advice = format!("cargo install --locked --git URL {program}\n");
        assert!(text(&output).ends_with(&advice), "{}", text(&output));
    }
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn a_command_names_the_deleted_folder_that_it_needs() {
    let course = tempfile::tempdir().unwrap();
    for file in ["lab/handout/Cargo.toml", "lab/src/parts.rs"] {
        let path = course.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }

    for (arguments, folder) in [(&["grade"][..], "grading"), (&["new-service", "a"], "services")] {
        let output = from_shell(arguments).current_dir(course.path()).output().unwrap();
        super::assert_result(&output, ERROR, &format!("needs the folder {folder}/"));
    }
}

/// None of these mistakes starts a build, and the advice leads to a command that works.
#[test]
fn words_that_select_nothing_get_advice() {
    for (mut command, expected) in [
        (from_shell(&["test", "kvraf"]), "kvraft, "),
        (from_make(&["test", "snapshot"]), "To select a test, use TEST=NAME"),
        (from_shell(&["test", "4c", "speed", "size"]), "only one name of a test can be given"),
        (from_shell(&["test", "--endurance", "--exclude", "nothing"]), "there is no such crate"),
        (from_shell(&["test", "4c", "--unknown"]), "unexpected argument '--unknown'"),
        (from_shell(&["test", "-run", "3A", "--seeds", "0"]), "--seeds 0: must be a whole number"),
        (from_shell(&["watch", "4c", "SEEDS=0"]), "--seeds 0: must be a whole number"),
    ] {
        let output = command.output().unwrap();
        let said = text(&output);
        assert!(output.status.code() == Some(ERROR) && said.contains(expected), "{said}");
        // Clap's own tip, to put `--` before an unknown option, would not work here.
        assert!(!said.contains("-- --"), "{said}");
    }
}

/// The mark stays in the key, so that the seeds of an earlier grading do not change.
#[test]
fn a_key_with_a_byte_order_mark_gets_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let seeds = |key: &str| {
        std::fs::write(folder.path().join("key"), key).unwrap();
        let arguments = ["seeds", "--secret=@key", "--package=raft", "--test=a", "--runs=1"];
        text(&from_shell(&arguments).current_dir(&folder).output().unwrap())
    };

    let marked = seeds("\u{feff}0123456789abcdef");
    assert!(marked.starts_with("1 17822824601254290036\nwarning: key begins with a"), "{marked}");
    assert_eq!(seeds("0123456789abcdef").lines().count(), 1);
}

#[test]
fn unwritable_outputs_are_rejected() {
    let json = make_error(&["sweep", "--lab", "3a", "--json", "/nonexistent/x.json"]);
    assert!(json.starts_with("cannot write /nonexistent/x.json: "), "{json}");

    let summary = refusal(from_make(&["test", "3a"]).env("LAB_SUMMARY", "/nonexistent/x.jsonl"));
    assert!(
        summary.starts_with("LAB_SUMMARY=/nonexistent/x.jsonl: cannot be written"),
        "{summary}"
    );
}

#[test]
fn an_invalid_environment_variable_is_rejected() {
    let seed = refusal(from_make(&["test", "3a"]).env("LAB_SEED", "x"));
    assert!(seed.starts_with("LAB_SEED must be a whole number"), "{seed}");
}

/// After a failed build, the error of the compiler is the end of the output.
#[test]
fn a_build_error_fails_the_command() {
    let build = make_error(&["test", "3a"]);
    assert_eq!(build, "the tests could not be built");
}
