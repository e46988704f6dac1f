//! `lab check`: shows which files of a handout are graded, and what the grader would object to.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::rules::{self, Finding};

/// Prints the graded files, the forbidden names in them, and any changes to other files. Returns
/// whether the grader would accept everything.
pub fn check(root: &Path) -> Result<bool> {
    let files = rules::files(root).with_context(|| {
        format!("this directory is not a handout: it has no {}", rules::EDITABLE)
    })?;
    let findings = rules::search(&files);
    let rejected = rejected(&findings);
    let mut others: Vec<String> = changed(root);
    others.retain(|name| !files.contains_key(name));
    let names: Vec<String> = files.into_keys().collect();
    let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();
    for (title, lines) in [
        ("graded:", names),
        ("changed, but not graded, so your code must work without it:", others),
        ("names that break a rule:", findings),
    ] {
        if !lines.is_empty() {
            println!("{title}\n  {}", lines.join("\n  "));
        }
    }
    match rejected {
        0 => println!("PASS: the grader accepts these files"),
        1 => println!("FAIL: the grader rejects 1 line"),
        _ => println!("FAIL: the grader rejects {rejected} lines"),
    }
    Ok(rejected == 0)
}

fn rejected(findings: &[Finding]) -> usize {
    findings.iter().filter(|finding| !finding.rule.is_mild()).count()
}

/// Why code that passes all tests here could still lose points: it uses forbidden names, or it
/// depends on changes to files that the grader ignores. Empty outside a handout.
pub fn objections(root: &Path, findings: &[Finding]) -> Vec<String> {
    let Some(files) = rules::files(root) else { return Vec::new() };
    let mut others = changed(root);
    others.retain(|name| {
        !files.contains_key(name) && (name.contains("/src/") || name.ends_with("Cargo.toml"))
    });
    let names = match rejected(findings) {
        0 => None,
        count => Some(format!("the grader rejects {count} of the lines above")),
    };
    let others = others.first().map(|first| match others.len() {
        1 => format!("the grader ignores your changes to {first}"),
        count => format!("the grader ignores your changes to {first} and {} more", count - 1),
    });
    names.into_iter().chain(others).collect()
}

/// The files that have changed since the last commit that created or updated the handout. Empty
/// without a repository.
fn changed(root: &Path) -> Vec<String> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").args(arguments).current_dir(root).output();
        let text = output.map(|output| output.stdout).unwrap_or_default();
        String::from_utf8_lossy(&text).lines().map(str::to_owned).collect::<Vec<String>>()
    };
    let by_staff = git(&["log", "-1", "--format=%H", "--author=labs@localhost"]);
    // A repository that was created from a template has its own first commit instead.
    let Some(start) =
        by_staff.into_iter().chain(git(&["rev-list", "--max-parents=0", "HEAD"])).next()
    else {
        return Vec::new();
    };
    let mut files = git(&["diff", "--name-only", "--relative", &start]);
    files.extend(git(&["ls-files", "--others", "--exclude-standard"]));
    files
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn changes_that_do_not_count_are_listed() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        let write = |name: &str, text: &str| {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), text).unwrap();
        };
        write(rules::EDITABLE, "raft/src/raft.rs\nraft/src/raft/\n");
        write("raft/src/raft.rs", "mod log;");
        write("raft/src/lib.rs", "mod raft;");
        assert!(check(root).unwrap());
        let git = |arguments: &[&str]| {
            let who = ["-c", "user.name=a", "-c", "user.email=a@localhost"];
            let mut command = Command::new("git");
            let run = command.args(who).args(arguments).current_dir(root).output().unwrap();
            assert!(run.status.success(), "{run:?}");
        };
        git(&["init", "--quiet"]);
        git(&["add", "--all"]);
        git(&["commit", "--quiet", "--message=x"]);
        write("raft/src/raft/log.rs", "fn f() { unsafe {} }");
        write("raft/src/lib.rs", "mod raft; mod util;");
        write("raft/src/util.rs", "");
        write("raft/tests/lab/main.rs", "");
        let mut others = changed(root);
        others.sort();
        let code = ["raft/src/lib.rs", "raft/src/raft/log.rs", "raft/src/util.rs"];
        assert_eq!(others, [&code[..], &["raft/tests/lab/main.rs"]].concat());
        let objections = objections(root, &rules::of_tree(root)).join("\n");
        assert_eq!(
            objections,
            "the grader rejects 1 of the lines above\n\
             the grader ignores your changes to raft/src/lib.rs and 1 more"
        );
        assert!(!check(root).unwrap());
        fs::remove_dir_all(root).unwrap();
        assert!(check(root).is_err());
    }
}
