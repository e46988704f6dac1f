//! How `lab log` chooses the length of its lines.
//!
//! The commands run in a pseudo-terminal, which the program `script` provides. Its options differ
//! between systems, so these tests run only on Linux.

use std::fs;
use std::process::{Command, Stdio};

use super::text;

/// Events on two nodes. The width of a line decides where the second node's column begins.
const TRACE: &str = r#"{"t":0,"node":"server-0-0","event":{"mark":{"name":"left"}}}
{"t":0,"node":"server-0-1","event":{"mark":{"name":"right"}}}
"#;

/// What a terminal of 70 columns shows after `lab log …`, followed by the shell text `suffix`.
/// `None` if `script` is not installed.
fn log_in_terminal(suffix: &str) -> Option<String> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("trace.jsonl"), TRACE).unwrap();
    let log = r#""$PROGRAM" log --file trace.jsonl --topics mark --no-color"#;
    let command = format!("stty cols 70; unset COLUMNS; {log} {suffix}");

    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &command, "/dev/null"]);
    script.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    script.env("SHELL", "/bin/sh").env("PROGRAM", rig::program("lab"));
    let Ok(output) = script.current_dir(&folder).stdin(Stdio::null()).output() else {
        println!("SKIPPED: script is not installed");
        return None;
    };

    assert!(output.status.success(), "{}", text(&output));
    Some(text(&output))
}

#[test]
fn a_log_is_as_wide_as_its_terminal() {
    let Some(expected) = log_in_terminal("--width 70") else { return };
    assert_ne!(log_in_terminal("--width 160").unwrap(), expected, "the width must matter");

    assert_eq!(log_in_terminal("").unwrap(), expected);
    assert_eq!(log_in_terminal("< /dev/null").unwrap(), expected);
}

/// The command's stdin and stderr are still the terminal, but that must not affect the output.
#[test]
fn a_redirected_log_has_the_default_width() {
    let Some(expected) = log_in_terminal("--width 160") else { return };
    assert_eq!(log_in_terminal("| cat").unwrap(), expected);
    assert_eq!(log_in_terminal("> log.txt && cat log.txt").unwrap(), expected);
}
