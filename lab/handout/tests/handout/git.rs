//! Keeps the git configuration of whoever runs the tests out of them.

use std::ffi::OsStr;
use std::process::Command;

/// Personal settings, each of which could spoil a commit, a merge or a patch of ours.
pub const AWKWARD_SETTINGS: &str = "
[author]\nemail = me@localhost
[commit]\ngpgsign = true
[gpg]\nprogram = false
[init]\ndefaultBranch = trunk
[merge]\nff = only\nverifySignatures = true
[branch \"main\"]\nmergeOptions = --no-commit
[status]\nbranch = true
[diff]\nnoprefix = true
[color]\nui = always
[core]\nautocrlf = true\nsafecrlf = true
";

/// Starts git, or a program that uses it, without the user's and the system's settings.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        // This one only says where git is installed.
        if name.to_string_lossy().starts_with("GIT_") && name != "GIT_EXEC_PATH" {
            command.env_remove(name);
        }
    }
    command.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_NOSYSTEM", "1");
    // Git reads the files `ignore` and `attributes` there, even if no setting names them.
    command.env("XDG_CONFIG_HOME", "/dev/null").env("GIT_ATTR_NOSYSTEM", "1");
    command
}

/// Whether the calling test must be skipped, which is then reported.
pub fn is_missing() -> bool {
    let works = isolated("git").arg("--version").output().is_ok_and(|git| git.status.success());
    if !works {
        println!("SKIPPED: git is not installed");
    }
    !works
}
