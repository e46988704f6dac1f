//! Errors in the use of the command. There must be only one error, before anything is built, and it
//! must use the terms that the user typed.

use super::{from_make, from_shell, text};

/// [`from_make`] or [`from_shell`], which decides whether messages say `SEED=1` or `--seed 1`.
type Start = fn(&[&str]) -> std::process::Command;

/// Runs a command that must be refused with the exit code 2, and returns its one line of output.
fn error(start: Start, arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let mut command = start(arguments);
    // A build would fail with a different message.
    let output = command.envs(variables.iter().copied()).env("CARGO", "/bin/false").output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", text(&output));
    let text = text(&output);
    assert_eq!(text.lines().count(), 1, "{text}");
    text.trim_end().to_owned()
}

#[test]
fn invalid_values_are_rejected() {
    let range = |least| format!("must be a whole number from {least} to 18446744073709551615");
    let make_error = |arguments: &[&str]| error(from_make, arguments, &[]);

    assert_eq!(make_error(&["test", "3a", "--seed", "abc"]), format!("SEED=abc: {}", range(0)));
    assert_eq!(make_error(&["test", "3a", "--seeds", "0"]), format!("SEEDS=0: {}", range(1)));

    let threads = "BACKEND=thread: must be sim or threads";
    assert_eq!(make_error(&["test", "3a", "--backend", "thread"]), threads);
    assert_eq!(make_error(&["sweep", "--lab", "3a", "--backend", "thread"]), threads);

    let typed = error(from_shell, &["test", "3a", "--seed", "abc"], &[]);
    assert_eq!(typed, format!("--seed abc: {}", range(0)));

    let minutes = make_error(&["sweep", "--lab", "3a", "--minutes", "-1"]);
    assert_eq!(minutes, "MINUTES=-1: must be a number, not less than 0");
    let part = make_error(&["sweep", "--lab", "3a", "--part", "3/2"]);
    assert_eq!(part, "PART=3/2: must be like 2/8, from 1/8 to 8/8");

    let beyond = "FIRST=18446744073709551615 with SEEDS=100 goes beyond the largest seed";
    assert_eq!(make_error(&["sweep", "--lab", "3a", "--first", "18446744073709551615"]), beyond);
}

#[test]
fn parts_that_do_not_exist() {
    let parts =
        "1, 2, 3a, 3b, 3c, 3d, 4a, 4b, 4c, 5a, 5b, 5c, kv3a, kv3b, kvlimit1, nemesis or all";
    let unknown = error(from_make, &["sweep", "--lab", "9"], &[]);
    assert_eq!(
        unknown,
        format!("LAB=9: there is no part 9: choose one of {parts}, a range or a list")
    );

    let empty = error(from_shell, &["sweep", "--lab", "4c-3a"], &[]);
    assert_eq!(empty, "--lab 4c-3a: 4c-3a is an empty range");
    assert_eq!(
        error(from_shell, &["sweep"], &[]),
        format!("no tests were selected: use --lab {parts}")
    );

    let merge = error(from_make, &["merge", "/nonexistent.json"], &[]);
    assert!(merge.starts_with("cannot read /nonexistent.json"), "{merge}");
}

/// If a subcommand's program is not installed, the error names that program.
#[test]
fn commands_that_are_not_installed() {
    let folder = super::temporary("alone");
    std::fs::create_dir_all(&folder).unwrap();
    let lab = folder.join("lab");
    std::fs::copy(env!("CARGO_BIN_EXE_lab"), &lab).unwrap();

    for (command, program) in [("grade", "staff"), ("explore", "lab-explore")] {
        let output = std::process::Command::new(&lab).arg(command).current_dir(&folder).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(2), "{}", text(&output));
        let advice = format!("cargo install --locked --git URL {program}\n");
        assert!(text(&output).ends_with(&advice), "{}", text(&output));
    }
    std::fs::remove_dir_all(folder).unwrap();
}

/// None of these mistakes starts a build, and the advice leads to a command that works.
#[test]
fn words_that_select_nothing() {
    for (start, arguments, expected) in [
        (from_shell as Start, &["test", "kvraf"][..], "kvraft, "),
        (from_make, &["test", "snapshot"], "To select a test, use TEST=NAME"),
        (from_shell, &["test", "4c", "speed", "size"], "only one name of a test can be given"),
        (from_shell, &["test", "--endurance", "--exclude", "nothing"], "there is no such crate"),
        (from_shell, &["test", "4c", "--unknown"], "unexpected argument '--unknown'"),
        (from_shell, &["test", "-run", "3A", "--seeds", "0"], "--seeds 0: must be a whole number"),
        (from_shell, &["watch", "4c", "SEEDS=0"], "--seeds 0: must be a whole number"),
    ] {
        let output = start(arguments).output().unwrap();
        let said = text(&output);
        assert!(output.status.code() == Some(2) && said.contains(expected), "{said}");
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
fn outputs_that_cannot_be_written() {
    let json = error(from_make, &["sweep", "--lab", "3a", "--json", "/nonexistent/x.json"], &[]);
    assert!(json.starts_with("cannot write /nonexistent/x.json: "), "{json}");

    let summary = [("LAB_SUMMARY", "/nonexistent/x.jsonl")];
    let summary = error(from_make, &["test", "3a"], &summary);
    assert!(
        summary.starts_with("LAB_SUMMARY=/nonexistent/x.jsonl: cannot be written"),
        "{summary}"
    );

    let seed = error(from_make, &["test", "3a"], &[("LAB_SEED", "x")]);
    assert!(seed.starts_with("LAB_SEED must be a whole number"), "{seed}");
}

/// After a failed build, the error of the compiler is the end of the output.
#[test]
fn a_build_error_fails_the_command() {
    let build = error(from_make, &["test", "3a"], &[]);
    assert_eq!(build, "the tests could not be built");
}
