//! Where the command takes its input from, and how it refuses bad input.
//!
//! [`porcupine()`] runs the command, and the methods that follow it are assertions.
//! [`check`] does the same for a text. [`VALID_HISTORY`] has six lines with four operations, so
//! errors call an added operation "line 7", or "entry 4", because entries count from 0.

use std::fs;
use std::process::Command;

use crate::support::{
    Exit, Run, VALID_HISTORY, check, check_with, gzipped, porcupine, program, write_file,
    zstd_compressed,
};

#[test]
fn standard_input_is_read_packed_or_not() {
    for bytes in [VALID_HISTORY.into(), gzipped(VALID_HISTORY), zstd_compressed(VALID_HISTORY)] {
        let input = fs::File::open(write_file("standard-input", &bytes)).unwrap();
        let run = Run::of(Command::new(program()).args(["check", "-"]).stdin(input));
        run.passes().prints("-: linearizable (4 operations");
    }
}

#[test]
fn a_missing_file_is_an_error_but_asking_for_help_is_not() {
    porcupine(&["check", "/no/such/file"]).exits(Exit::Error);
    porcupine(&["check"]).exits(Exit::Error);
    porcupine(&["--help"]).passes();
}

#[test]
fn the_worst_of_several_files_counts() {
    let good = write_file("a.jsonl", VALID_HISTORY);
    let broken = write_file("b.jsonl", "nonsense");
    porcupine(&["check", &good, &broken, &good]).exits(Exit::Error);
}

#[test]
fn nothing_to_check_is_an_error_unless_asked_for() {
    for (format, content) in [("jsonl", ""), ("jsonl", "\n \n"), ("edn", "[]"), ("log", "a log\n")]
    {
        check_with(content, &["--format", format]).rejects("nothing to check");
        check_with(content, &["--format", format, "--allow-empty"]).passes();
    }
}

#[test]
fn bad_input_is_an_error_that_names_the_line() {
    let with_line = |line: &str| check(&format!("{VALID_HISTORY}{line}\n"));

    // The line is no JSON object.
    with_line("{").rejects("line 7: EOF");
    with_line("[]").rejects("line 7: not a JSON object: \"[]\"");
    with_line(r#"[1,"get","k","","","",0,"ErrNoKey",50,60]"#).rejects("line 7: not a JSON object");

    // It does not suit the model.
    with_line(r#"{"client":1,"op":"get","call":50,"return":60}"#)
        .rejects("line 7: missing field `key`\n");
    with_line(r#"{"client":1,"op":"pop","key":"k","call":50,"return":60}"#)
        .rejects("line 7: op \"pop\"");
    with_line(r#"{"client":1,"op":"get","key":"k","err":"Bad","call":50,"return":60}"#)
        .rejects("line 7: err \"Bad\"");
}

#[test]
fn bad_times_are_errors_that_name_the_line() {
    let with_times = |times: &str| {
        let line = format!(r#"{{"client":1,"op":"get","key":"k","err":"ErrNoKey",{times}}}"#);
        check(&format!("{VALID_HISTORY}{line}\n"))
    };

    with_times(r#""call":50,"ret":60"#)
        .rejects("line 7: unknown field `ret`, did you mean \"return\"?");
    with_times(r#""call":50,"xyz":60"#).rejects("line 7: unknown field `xyz`. ");
    with_times(r#""call":50,"call":60"#).rejects("line 7: duplicate field `call`");
    with_times(r#""call":50,"return":49"#)
        .rejects("line 7 (entry 4): entry 4 returns at 49, before its call at 50");

    // The client's previous get is open until 40.
    with_times(r#""call":35,"return":49"#).rejects("line 7 (entry 4)");
}
