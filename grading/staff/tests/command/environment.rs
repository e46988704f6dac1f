//! Keeps the settings of whoever runs these tests from the programs that the tests start.

use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

/// A command without the user's git configuration, and without the settings of make and `lab`.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let is_for_git = text.starts_with("GIT_") && text != "GIT_EXEC_PATH";
        if is_for_git || text.starts_with("LAB_") || text == "MAKELEVEL" {
            command.env_remove(name);
        }
    }

    command.env("GIT_CONFIG_GLOBAL", "/dev/null");
    command.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_ATTR_NOSYSTEM", "1");
    // Git looks there for `ignore` and `attributes`, even if no configuration names them.
    command.env("XDG_CONFIG_HOME", "/dev/null");

    // Under root, the sandbox runs as another user, so the grader refuses a private folder.
    if !is_open_to_all(&std::env::temp_dir()) && rustix::process::geteuid().is_root() {
        command.env("TMPDIR", "/tmp");
    }
    command
}

fn is_open_to_all(folder: &Path) -> bool {
    const OTHERS_MAY_ENTER: u32 = 0o001;
    let behind_links = folder.canonicalize().unwrap();
    let mut on_the_way = folder.ancestors().chain(behind_links.ancestors());
    on_the_way.all(|step| {
        step.metadata().is_ok_and(|data| data.permissions().mode() & OTHERS_MAY_ENTER != 0)
    })
}

/// Whether git is installed. If not, prints the line that `lab test` counts as a skip.
pub fn has_git() -> bool {
    let is_found = isolated("git").arg("--version").output().is_ok_and(|git| git.status.success());
    if !is_found {
        let test = std::thread::current();
        println!("SKIPPED: git is not installed [{}]", test.name().unwrap_or("?"));
    }
    is_found
}
