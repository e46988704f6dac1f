//! `lab check`: shows which files of a handout are graded, and what the grader would object to.
//!
//! A *handout* is the learner's copy of the labs. The grader takes only the files that the learner
//! is meant to write, searches them for forbidden names such as `unsafe`, and builds them with its
//! own copy of all other, *provided* files. `lab test` prints the same objections.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::rules::{self, Finding};

/// The handout's record of the source files that learners do not write. Each line has the CRC-32 of
/// a file with LF line endings, and its path.
const PROVIDED: &str = ".cargo/provided.txt";

/// Prints the graded files, the forbidden names in them, and any changes to other files. Returns
/// whether the grader would accept everything.
pub fn check(root: &Path) -> Result<bool> {
    let files = rules::files(root).with_context(|| {
        format!("this directory is not a handout: it has no {}", rules::EDITABLE)
    })?;
    let findings = rules::search(&files);
    let rejected = count_rejected(&findings);
    let names: Vec<String> = files.into_keys().collect();
    let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();

    print_section("graded:", &names);
    print_section(
        "changed, but not graded, so your code must work without it:",
        &changed_provided_files(root),
    );
    print_section("names that break a rule:", &findings);
    if let Some(warning) = ignored_changes_warning(root) {
        println!("warning: {warning}");
    }

    match rejected {
        0 => println!("PASS: the grader accepts these files"),
        1 => println!("FAIL: the grader rejects 1 line"),
        _ => println!("FAIL: the grader rejects {rejected} lines"),
    }
    Ok(rejected == 0)
}

fn print_section(title: &str, lines: &[String]) {
    if !lines.is_empty() {
        println!("{title}\n  {}", lines.join("\n  "));
    }
}

/// The number of findings for which the grader rejects a submission, instead of just remarking.
fn count_rejected(findings: &[Finding]) -> usize {
    findings.iter().filter(|finding| !finding.rule.is_mild()).count()
}

/// Why the grader would reject code that passes all tests here.
pub fn objection(findings: &[Finding]) -> Option<String> {
    let count = count_rejected(findings);
    (count > 0).then(|| format!("the grader rejects {count} of the lines above"))
}

/// Says that provided code has changed, on which the learner's code could depend. `None` outside a
/// handout.
pub fn ignored_changes_warning(root: &Path) -> Option<String> {
    let mut changed = changed_provided_files(root);
    changed.retain(|name| name.contains("/src/") || name.ends_with("Cargo.toml"));
    let first = changed.first()?;
    let more = match changed.len() - 1 {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!(
        "the grader ignores your changes to {first}{more}. If your code needs them, as it would an \
         added crate, it will not build there"
    ))
}

/// The provided files that are missing, or differ from the handout's record. Git's history cannot
/// tell, because a correction by the staff may have arrived as the learner's own commit.
fn changed_provided_files(root: &Path) -> Vec<String> {
    let record = fs::read_to_string(root.join(PROVIDED)).unwrap_or_default();
    record
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '))
        .filter(|(recorded, name)| checksum(&root.join(name)) != *recorded)
        .map(|(_, name)| name.to_owned())
        .collect()
}

/// The checksum of a file as [`PROVIDED`] records it. A missing file counts as empty.
fn checksum(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default().replace("\r\n", "\n");
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_that_do_not_count_are_listed() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        let write = |name: &str, text: &str| {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), text).unwrap();
        };

        // Set up a handout. The checksum is that of "a\n", and line endings do not affect it.
        write(rules::EDITABLE, "raft/src/raft.rs\nraft/src/raft/\n");
        write("raft/src/raft.rs", "mod log;");
        let provided = ["raft/Cargo.toml", "raft/src/lib.rs", "raft/tests/lab/main.rs"];
        for name in &provided {
            write(name, "a\n");
        }
        write(PROVIDED, &provided.map(|name| format!("ddeaa107 {name}\n")).concat());
        write("raft/src/lib.rs", "a\r\n");
        assert_eq!(
            (changed_provided_files(root), ignored_changes_warning(root)),
            (Vec::new(), None)
        );

        for name in &provided {
            write(name, "b\n");
        }
        assert_eq!(changed_provided_files(root), provided);
        let expected = "the grader ignores your changes to raft/Cargo.toml and 1 more.";
        assert!(ignored_changes_warning(root).unwrap().starts_with(expected));
        assert!(check(root).unwrap(), "a changed file is only a warning");

        // Unlike a changed file, a forbidden name fails the check.
        write("raft/src/raft/log.rs", "fn f() { unsafe {} }");
        let objection = objection(&rules::of_tree(root));
        assert_eq!(objection.unwrap(), "the grader rejects 1 of the lines above");
        assert!(!check(root).unwrap());

        fs::remove_dir_all(root).unwrap();
        assert!(check(root).is_err());
    }
}
