//! `--collect`: clones the repositories that the roster names.
//!
//! Each clone is bare, so none of its files is checked out or run. Git uses the user's
//! configuration, because that has the credentials.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::inbox::Upload;
use super::names::Label;
use super::roster::Roster;
use crate::grade::scoring::session;

/// The time that one clone may take.
const CLONE_TIMEOUT: Duration = Duration::from_mins(5);

/// Clones each repository to `folder/KEY.git`. A failed clone affects only that student, and leaves
/// an older copy in place.
pub fn collect(roster: &Roster, folder: &Path) -> Result<Vec<Upload>> {
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let mut uploads = Vec::new();
    for person in roster.people.iter().filter(|person| !person.repository.is_empty()) {
        let path = folder.join(format!("{}.git", person.key));
        let is_bare_repository = path.join("HEAD").is_file() && path.join("objects").is_dir();
        if path.exists() && !is_bare_repository {
            bail!(
                "--collect: {} is not an earlier clone, and would be replaced: move it, or choose \
                 another folder",
                path.display()
            );
        }

        let problem = update_clone(&person.repository, &path, folder)?;
        let label = Label { student: person.key.clone(), ..Label::default() };
        uploads.push(Upload { path, label, problem, ..Upload::default() });
    }

    if uploads.is_empty() {
        bail!("--collect: the roster has no column `repository` with git URLs");
    }
    Ok(uploads)
}

/// Replaces the repository at `path` with a new clone, which is first made elsewhere in `folder`.
/// Returns a message for the student if cloning fails. An error is a fault of this machine.
fn update_clone(url: &str, path: &Path, folder: &Path) -> Result<Option<String>> {
    let scratch = tempfile::Builder::new().prefix(".new-").tempdir_in(folder)?;
    let new_clone = scratch.path().join("clone");
    if let Err(error) = clone(url, &new_clone, &scratch.path().join("log")) {
        return Ok(Some(hide_credentials(format!("cannot be cloned: {error:#}"), url)));
    }

    // The older copy moves into the scratch folder, and is deleted with it.
    if path.exists() {
        fs::rename(path, scratch.path().join("old"))?;
    }
    fs::rename(new_clone, path)?;
    Ok(None)
}

/// Removes the token of a URL such as `https://TOKEN@host/ada.git` from a message, because the
/// student will see it.
fn hide_credentials(message: String, url: &str) -> String {
    match url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')) {
        Some((credentials, _)) => message.replace(&format!("{credentials}@"), ""),
        None => message,
    }
}

/// Runs `git clone` with a timeout. Git's messages go to the file `log`.
fn clone(url: &str, destination: &Path, log: &Path) -> Result<()> {
    let mut git = Command::new("git");
    // The user's hooks and working tree have nothing to do with this clone.
    git.args(["-c", "core.hooksPath=/dev/null"]).env_remove("GIT_WORK_TREE");
    git.args(["clone", "--quiet", "--bare", "--no-local", "--template=", "--", url]);
    git.arg(destination).env("GIT_ALLOW_PROTOCOL", "https:http:ssh:git:file");
    // A password prompt would block the grading of the whole class.
    git.env("GIT_TERMINAL_PROMPT", "0")
        .env("SSH_ASKPASS_REQUIRE", "force")
        .env("SSH_ASKPASS", "false");
    git.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(log)?);

    let mut child = git.process_group(0).spawn().context("cannot start git")?;
    match session::wait(&mut child, CLONE_TIMEOUT)? {
        Some(status) if status.success() => Ok(()),
        Some(_) => bail!("{}", fs::read_to_string(log)?.lines().next().unwrap_or("git failed")),
        None => bail!("it took more than {} s", CLONE_TIMEOUT.as_secs()),
    }
}
