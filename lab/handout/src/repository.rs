//! Runs git and cargo in the folder of a handout, to give learners a clean repository.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::amendments::{CHECKSUMS, Checksums};

/// The author of commits that hand out or correct the labs.
pub(crate) const AUTHOR: &str = "labs@localhost";

/// Overrides of the user's own settings, which are meant for the user's own commits. For example,
/// there is no key to sign with for our author.
const SETTINGS: [&str; 5] = [
    "commit.gpgSign=false",
    "core.hooksPath=/dev/null",
    "core.attributesFile=/dev/null",
    "core.safecrlf=false",
    "log.mailmap=false",
];

/// Whether git works. A Mac without the developer tools has a program of that name, which fails.
pub(crate) fn has_git() -> bool {
    Command::new("git").arg("--version").output().is_ok_and(|output| output.status.success())
}

/// Runs git in a folder, and returns what it prints.
pub(crate) fn git(folder: &Path, args: &[&str]) -> Result<String> {
    run(git_command(AUTHOR), folder, args)
}

/// The command `git`, whose commits get this email address.
pub(crate) fn git_command(email: &str) -> Command {
    let mut command = Command::new("git");
    for setting in SETTINGS {
        command.args(["-c", setting]);
    }
    // If we run inside a git hook, these variables point to the hook's repository.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    // These override every setting. `--update` finds the last handout commit by its author.
    command.env("GIT_AUTHOR_NAME", "The labs").env("GIT_AUTHOR_EMAIL", email);
    command.env("GIT_COMMITTER_NAME", "The labs").env("GIT_COMMITTER_EMAIL", email);
    command
}

/// Runs a [`git_command`] in a folder, and returns what it prints.
pub(crate) fn run(mut command: Command, folder: &Path, args: &[&str]) -> Result<String> {
    let output = command.args(args).current_dir(folder).output().context("cannot start git")?;
    if !output.status.success() {
        let text = [output.stdout, output.stderr].concat();
        bail!("git {}: {}", args[0], String::from_utf8_lossy(&text).trim());
    }
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Makes the folder a repository with one commit.
pub(crate) fn init_and_commit(out: &Path) -> Result<()> {
    git(out, &["init", "--quiet", "--initial-branch=main"])?;

    // On a shared or foreign drive, git may doubt that the folder is ours, although we have just
    // filled it. It does not ask that of a repository that is named explicitly.
    let git_in_new_repository = |args: &[&str]| {
        let mut command = git_command(AUTHOR);
        command.arg("--git-dir=.git");
        run(command, out, args)
    };
    // Without `--force`, a global ignore file could leave out `.cargo/` or `Cargo.lock`.
    git_in_new_repository(&["add", "--all", "--force"])?;
    let checksums = staged_checksums(git_in_new_repository)?;
    fs::write(out.join(CHECKSUMS), checksums.to_record()).context(CHECKSUMS)?;
    git_in_new_repository(&["add", "--force", CHECKSUMS])?;
    git_in_new_repository(&["commit", "--quiet", "--message=The labs, as they were handed out"])?;
    Ok(())
}

/// The checksums of the files that have been added for the next commit.
pub(crate) fn staged_checksums(git: impl Fn(&[&str]) -> Result<String>) -> Result<Checksums> {
    let tree = git(&["write-tree"])?;
    Ok(Checksums::from_listing(&git(&["ls-tree", "-r", "-z", tree.trim()])?))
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
