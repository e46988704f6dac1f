//! Reads a student's git repository.
//!
//! A repository's configuration can make git run programs. So the grader works in a bare clone,
//! because cloning is safe even for an untrusted repository (git(1), "Security").

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;

use crate::grade::lateness::calendar::Moment;

/// How many of the newest commits of a branch are read.
const MAX_COMMITS: usize = 20_000;
/// How many of the newest branches are searched for work that the default branch lacks.
const MAX_BRANCHES: usize = 20;
/// A file that holds the name of a reference is shorter than this.
const MAX_REFERENCE_BYTES: u64 = 999;

/// The committer addresses of the commits that `cargo handout` makes.
const STAFF_ADDRESSES: [&str; 2] = ["labs@localhost", "merge@localhost"];

/// The name of the clone within its temporary folder.
const CLONE: &str = "copy";

/// Replaces the user's configuration. Submissions may belong to another user, and git would read
/// the user's attributes even though no configuration names them.
const CONFIG: &str = "[safe]\n\tdirectory = *\n[core]\n\tattributesFile = /dev/null\n";

/// Makes `git log` print the fields that [`parse_commit`] reads. Each time appears twice, in
/// seconds and as text.
const LOG_FORMAT: &str = "--format=%H|%P|%at|%aI|%ct|%cI|%ce";
const LOG_FIELDS: usize = 7;

/// A temporary bare clone, which is removed on drop.
pub struct Repository {
    /// Has the clone in [`CLONE`], git's configuration in `config`, and scratch files.
    folder: TempDir,
    /// The default branch of the repository that the submission was cloned from.
    upstream_default: Option<String>,
    /// Whether the submission has a working tree.
    pub has_work_tree: bool,
}

/// A commit of a branch.
#[derive(Clone, Debug)]
pub struct Commit {
    pub id: String,
    /// The positions of its parents in the history.
    pub parents: Vec<usize>,
    /// Whether the staff made this commit with `cargo handout`, as the handout or a correction to
    /// it.
    pub is_by_staff: bool,
    /// When it was first made, by the student's clock. A rebase and `--amend` keep this time.
    pub authored: Moment,
    /// When it was made in its present form.
    pub committed: Moment,
    /// How it differs from its first parent.
    pub changes: Vec<Change>,
}

/// A changed file, with git's hashes of its contents.
#[derive(Clone, Debug)]
pub struct Change {
    pub path: String,
    pub old: String,
    pub new: String,
}

/// Fails if a submission is a repository and git is missing, which is not the student's fault.
pub fn check_git<'a>(mut submissions: impl Iterator<Item = &'a Path>) -> Result<()> {
    if let Some(path) = submissions.find(|path| path.join(".git").exists() || is_bare(path)) {
        let advice = || format!("{} is a git repository, so install git", path.display());
        Command::new("git").arg("--version").output().with_context(advice)?;
    }
    Ok(())
}

impl Repository {
    /// Copies the repository of a submission; `None` if the submission is not a repository.
    pub fn copy_of(submission: &Path) -> Result<Option<Repository>> {
        let has_work_tree = submission.join(".git").exists();
        if !has_work_tree && !is_bare(submission) {
            return Ok(None);
        }

        let folder = TempDir::new().context("cannot write to the temporary folder")?;
        fs::write(folder.path().join("config"), CONFIG)?;
        let upstream_default = read_upstream_default(submission);
        let repository = Repository { folder, upstream_default, has_work_tree };
        let from = std::path::absolute(submission)?.display().to_string();
        let clone = ["clone", "--quiet", "--mirror", "--template=", &from, CLONE];
        repository.run_isolated_git(&clone, Stdio::null())?;

        // The student's `.gitattributes` must not change what `git archive` writes.
        let info = repository.folder.path().join(CLONE).join("info");
        fs::create_dir_all(&info)?;
        fs::write(info.join("attributes"), "* -export-ignore -export-subst\n")?;
        Ok(Some(repository))
    }

    /// The commit that a reference names, if there is one.
    pub fn resolve(&self, reference: &str) -> Option<String> {
        let id =
            self.git(&["rev-parse", "--verify", "--quiet", &format!("{reference}^{{commit}}")]);
        id.ok().map(|id| id.trim().to_owned())
    }

    /// The reference of the default branch; `None` if there is no commit.
    ///
    /// A server's `HEAD` names that branch. In a student's folder, `HEAD` is only the branch that
    /// happens to be checked out.
    pub fn default_branch(&self) -> Option<String> {
        let head = self.git(&["symbolic-ref", "--quiet", "HEAD"]).unwrap_or("HEAD".to_owned());
        let head = head.trim().to_owned();
        let usual = ["refs/heads/main", "refs/heads/master"].map(str::to_owned);

        // The first of these references that exists wins.
        let mut candidates: Vec<String> = Vec::new();
        if let Some(name) = &self.upstream_default {
            candidates.push(format!("refs/heads/{name}"));
            candidates.push(format!("refs/remotes/origin/{name}"));
        }
        if !self.has_work_tree || usual.contains(&head) {
            candidates.push(head.clone());
        }
        candidates.extend(usual.into_iter().chain([head]));
        candidates.into_iter().find(|reference| self.resolve(reference).is_some())
    }

    /// The branches with commits that `reference` lacks, the newest first.
    pub fn branches_beside(&self, reference: Option<&str>) -> Result<Vec<String>> {
        let count = format!("--count={MAX_BRANCHES}");
        let beside = reference.map(|reference| format!("--no-merged={reference}"));
        let mut arguments = vec!["for-each-ref", "--format=%(refname)", "--sort=-committerdate"];
        arguments.extend(beside.as_deref().into_iter().chain([&*count]));
        arguments.extend(["refs/heads", "refs/remotes"]);

        let listed = self.git(&arguments)?;
        Ok(listed.lines().filter(|name| !name.ends_with("/HEAD")).map(str::to_owned).collect())
    }

    /// The names of the tags.
    pub fn tags(&self) -> Result<Vec<String>> {
        Ok(self.git(&["tag", "--list"])?.lines().map(str::to_owned).collect())
    }

    /// Whether the oldest commits were left out when it was cloned.
    pub fn is_shallow(&self) -> bool {
        self.folder.path().join(CLONE).join("shallow").exists()
    }

    /// The commits of a branch, along all parents of its merges. Parents come before children.
    pub fn history(&self, reference: &str) -> Result<Vec<Commit>> {
        let mut commits = self.log(reference)?;
        self.read_changes(&mut commits)?;
        Ok(commits)
    }

    /// The commits of a branch, without their changes.
    fn log(&self, reference: &str) -> Result<Vec<Commit>> {
        let max_count = format!("--max-count={MAX_COMMITS}");
        let text = self.git(&[
            "log",
            "--date-order",
            "--reverse",
            &max_count,
            LOG_FORMAT,
            reference,
            "--",
        ])?;

        let mut commits = Vec::new();
        let mut positions = BTreeMap::new();
        for line in text.lines() {
            if let Some(commit) = parse_commit(line, &positions) {
                positions.insert(commit.id.clone(), commits.len());
                commits.push(commit);
            }
        }
        Ok(commits)
    }

    /// Compares each commit with its first parent, using one process for all of them.
    fn read_changes(&self, commits: &mut [Commit]) -> Result<()> {
        let path = self.folder.path().join("pairs");
        fs::write(&path, pairs_to_compare(commits))?;

        let compare = ["-C", CLONE, "diff-tree", "--stdin", "--root", "--no-renames", "-r", "-z"];
        let text = self.run_isolated_git(&compare, fs::File::open(path)?.into())?;
        parse_changes(&text, commits);
        Ok(())
    }

    /// The hashes that git gives files with these contents.
    pub fn hashes<'a>(&self, contents: impl Iterator<Item = &'a [u8]>) -> Result<Vec<String>> {
        let mut paths = Vec::new();
        for (number, bytes) in contents.enumerate() {
            fs::write(self.folder.path().join(format!("file-{number}")), bytes)?;
            paths.push(format!("../file-{number}"));
        }

        let mut arguments = vec!["hash-object", "--no-filters"];
        arguments.extend(paths.iter().map(String::as_str));
        Ok(self.git(&arguments)?.lines().map(str::to_owned).collect())
    }

    /// The files of a commit, as an archive. The next call replaces it.
    pub fn archive(&self, commit: &str) -> Result<PathBuf> {
        let path = self.folder.path().join("state.tar");
        self.git(&["archive", &format!("--output={}", path.display()), commit])?;
        Ok(path)
    }

    /// Runs git in the temporary folder, without this machine's configuration. Returns its output.
    fn run_isolated_git(&self, arguments: &[&str], input: Stdio) -> Result<String> {
        let mut command = Command::new("git");
        command.current_dir(&self.folder).args(arguments).stdin(input);

        // Variables can hold settings too, or name another repository, as they do in a hook.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("GIT_") && name != "GIT_EXEC_PATH" {
                command.env_remove(name);
            }
        }
        command
            .env("GIT_CONFIG_GLOBAL", self.folder.path().join("config"))
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_ATTR_NOSYSTEM", "1");

        let output = command.output().context("cannot start git")?;
        if !output.status.success() {
            let problem = String::from_utf8_lossy(&output.stderr);
            bail!(
                "has a repository that git cannot read. Commit the work, and send the whole folder \
                 with `.git`: {}",
                problem.trim()
            );
        }
        Ok(String::from_utf8_lossy_owned(output.stdout))
    }

    /// Runs git in the clone.
    fn git(&self, arguments: &[&str]) -> Result<String> {
        self.run_isolated_git(&[&["-C", CLONE], arguments].concat(), Stdio::null())
    }
}

fn is_bare(folder: &Path) -> bool {
    folder.join("HEAD").is_file() && folder.join("objects").is_dir()
}

/// Reads `main` from `ref: refs/remotes/origin/main`. Cloning does not preserve the target of this
/// reference, so it is read from the original, in which it could also be a link or a huge file.
fn read_upstream_default(submission: &Path) -> Option<String> {
    let path = submission.join(".git/refs/remotes/origin/HEAD");
    let metadata = fs::symlink_metadata(&path).ok()?;
    if !metadata.is_file() || metadata.len() >= MAX_REFERENCE_BYTES {
        return None;
    }
    let text = fs::read_to_string(path).ok()?;
    text.trim().strip_prefix("ref: refs/remotes/origin/").map(str::to_owned)
}

/// Reads a line in [`LOG_FORMAT`]. `positions` has the index of each earlier commit. A parent that
/// it lacks lies beyond [`MAX_COMMITS`], and is left out.
fn parse_commit(line: &str, positions: &BTreeMap<String, usize>) -> Option<Commit> {
    let fields: Vec<&str> = line.splitn(LOG_FIELDS, '|').collect();
    let [id, parents, authored, authored_text, committed, committed_text, email] = fields[..]
    else {
        return None;
    };

    let moment = |seconds: &str, text: &str| Moment {
        seconds: seconds.parse().unwrap_or(0),
        text: text.to_owned(),
    };
    Some(Commit {
        id: id.to_owned(),
        parents: parents.split(' ').filter_map(|parent| positions.get(parent).copied()).collect(),
        is_by_staff: STAFF_ADDRESSES.contains(&email),
        authored: moment(authored, authored_text),
        committed: moment(committed, committed_text),
        changes: Vec::new(),
    })
}

/// The input of `git diff-tree --stdin`: a line for each commit, with its first parent if any.
fn pairs_to_compare(commits: &[Commit]) -> String {
    let line = |commit: &Commit| match commit.parents.first() {
        Some(&parent) => format!("{} {}\n", commit.id, commits[parent].id),
        None => format!("{}\n", commit.id),
    };
    commits.iter().map(line).collect()
}

/// Adds the changes that `git diff-tree -z` has printed to their commits. Zero bytes separate the
/// records: a commit's id, and then for each change `:MODE MODE OLD NEW STATUS` and the path.
fn parse_changes(output: &str, commits: &mut [Commit]) {
    let positions: BTreeMap<String, usize> =
        commits.iter().map(|commit| commit.id.clone()).zip(0..).collect();

    let mut records = output.split('\0');
    let mut current_commit = None;
    while let Some(record) = records.next() {
        let fields: Vec<&str> = record.split(' ').collect();
        let [_old_mode, _new_mode, old, new, _status] = fields[..] else {
            current_commit = positions.get(record.trim());
            continue;
        };
        let Some(path) = records.next() else { break };
        if let Some(&position) = current_commit {
            let change = Change { path: path.into(), old: old.into(), new: new.into() };
            commits[position].changes.push(change);
        }
    }
}
