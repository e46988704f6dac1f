//! Runs git and cargo in the folder of a handout, to give learners a clean repository.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail};

/// The author of commits that hand out or correct the labs.
pub(crate) const AUTHOR: &str = "labs@localhost";

/// Runs git in a folder, and returns what it prints.
pub(crate) fn git(folder: &Path, args: &[&str]) -> Result<String> {
    let mut command = Command::new("git");
    command.args(["-c", "user.name=The labs", "-c", &format!("user.email={AUTHOR}")]);
    // The user's own settings are meant for the user's own commits. For example, there is no key
    // to sign with for our author.
    for setting in ["commit.gpgSign=false", "core.hooksPath=/dev/null", "core.safecrlf=false"] {
        command.args(["-c", setting]);
    }
    // If we run inside a git hook, these variables point to the hook's repository.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    // These would override our author, which `--update` uses to find the last handout commit.
    command.env_remove("GIT_AUTHOR_NAME").env_remove("GIT_AUTHOR_EMAIL");

    let output = command.args(args).current_dir(folder).output().context("cannot start git")?;
    if !output.status.success() {
        let text = [output.stdout, output.stderr].concat();
        bail!("git {}: {}", args[0], String::from_utf8_lossy(&text).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Makes the folder a repository with one commit.
pub(crate) fn init_and_commit(out: &Path) -> Result<()> {
    git(out, &["init", "--quiet", "--initial-branch=main"])?;
    // Without `--force`, a global ignore file could leave out `.cargo/` or `Cargo.lock`.
    git(out, &["add", "--all", "--force"])?;
    git(out, &["commit", "--quiet", "--message=The labs, as they were handed out"]).map(drop)
}

/// Removes from `Cargo.lock` what only this repository needs. Otherwise cargo does so at the first
/// build, and `git diff` shows a thousand lines that the learner has not written.
pub(crate) fn prune_lock(out: &Path) {
    // Using `lab::binaries::cargo` would make this package depend on the simulator. That function
    // only hides variables from build scripts, and `cargo update` runs none.
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["update", "--workspace", "--offline", "--quiet"]).current_dir(out);
    // Without cargo, or its copy of the registry's index, the file stays as it is, which does no
    // harm.
    let _ = command.output();
}
