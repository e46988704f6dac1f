//! The first page of `lab --help`.

use super::{from_shell, text};

#[test]
fn the_six_commands_of_a_student_come_first() {
    let help = text(&from_shell(&["-h"]).output().unwrap());

    // A group is a paragraph with a heading, and each of its rows begins with a command.
    let (_, first) = help.split("\n\n").find_map(|group| group.split_once(":\n")).unwrap();
    let first: Vec<&str> = first.lines().filter_map(|row| row.split_whitespace().next()).collect();

    assert_eq!(first, ["test", "watch", "log", "check", "sweep", "play"]);
    assert!(help.contains("\n  gallery "), "a command without a group is listed too: {help}");
}
