//! The clean tree on which submissions are built: a handout, with the learner's files in their
//! places.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use handout::{Asked, Plan};
use lab::binaries::{Built, Selection, Test, cargo, mark_versions};
use lab::parts;

use super::intake::Submission;
use super::points::Points;
use super::scope::Scope;

/// CPU seconds of one process of the compiler, and its address space. Code can ask the compiler for
/// endless work.
const COMPILER: [&str; 3] = ["--cpu=900", "--as=17179869184", "--core=0"];

/// A handout, and where it is built.
pub struct Tree {
    /// Its `editable` lists only the files that this assignment takes.
    pub plan: Plan,
    /// See [`Scope::own`].
    pub own: Vec<String>,
    folder: PathBuf,
    target: PathBuf,
    selection: Selection,
    has_prlimit: bool,
    /// Held as long as the folder is in use: two gradings would build each other's submissions.
    _lock: Option<fs::File>,
}

impl Tree {
    /// Makes the handout that students were given. Writes it, unless submissions are only read.
    pub fn new(points: &Points, read_only: bool) -> Result<Tree> {
        let root = handout::root()?;
        let labs = handout::names(&root, &points.labs)?;
        let parts = parts::parse("labs", &labs.join(","))?;
        let solved = match points.solved.as_str() {
            "" => Vec::new(),
            solved => handout::names(&root, solved)?,
        };
        let mut plan = Plan::new(&root, Asked { track: points.track, labs, solved })?;
        let Scope { parts, own, taken } = Scope::new(&parts, &points.item, &plan.editable);
        plan.editable = taken;
        // One for all tracks: what they share is built once.
        let folder = root.join("target/grade");
        let mut lock = None;
        if !read_only {
            let path = root.join("target/grade.lock");
            fs::create_dir_all(root.join("target"))?;
            let file = fs::File::create(&path).with_context(|| path.display().to_string())?;
            file.try_lock().context("another `lab grade` is at work in this repository")?;
            lock = Some(file);
        }
        let version = Command::new("prlimit").arg("--version").output();
        Ok(Tree {
            plan,
            own,
            folder,
            // Crates from outside are built once for both workspaces.
            target: root.join("target"),
            selection: Selection::Parts(parts),
            has_prlimit: version.is_ok_and(|output| output.status.success()),
            _lock: lock,
        })
    }

    /// Puts a submission into the tree. Files that it lacks are those of the handout; files of the
    /// submission before it are gone.
    fn place(&self, submission: &Submission) -> Result<()> {
        let mut files = self.plan.files.clone();
        for path in submission.files.keys().map(Path::new) {
            // The compiler rejects a module with two files, `raft.rs` and `raft/mod.rs`.
            files.remove(&match path.ends_with("mod.rs") {
                true => path.parent().unwrap_or(path).with_extension("rs"),
                false => path.with_extension("").join("mod.rs"),
            });
        }
        files.extend(submission.files.iter().map(|(path, text)| {
            let path = PathBuf::from(path);
            (path.clone(), handout::File { source: path, bytes: text.clone().into_bytes() })
        }));
        handout::write_tree(&files, &self.folder)?;
        mark_versions(&self.folder, "grade")
    }

    /// Builds the tests on a submission. The inner error is the compiler's.
    pub fn build(&self, submission: &Submission) -> Result<Result<Vec<Test>, String>> {
        self.place(submission)?;
        let cargo = cargo();
        let mut command = if self.has_prlimit {
            let mut command = Command::new("prlimit");
            command.args(COMPILER).arg("--").arg(cargo.get_program());
            command
        } else {
            cargo
        };
        command.current_dir(&self.folder).env("CARGO_TARGET_DIR", &self.target);
        // Handouts are built fast. Here, runs take more time than the build.
        command.env("CARGO_PROFILE_DEV_OPT_LEVEL", "3");
        // With what an earlier submission has left, linking fails at times (rust-lang/rust#81280).
        command.env("CARGO_INCREMENTAL", "0");
        command.args(["test", "--offline", "--quiet", "--no-run", "--test", "lab"]);
        command.arg("--message-format=json-render-diagnostics");
        command.args(self.selection.package_options());
        let built = command.stdin(Stdio::null()).output().context("cannot start cargo")?;
        if !built.status.success() {
            return Ok(Err(String::from_utf8_lossy(&built.stderr).into_owned()));
        }
        let binaries = Built::read(&built.stdout).binaries;
        Ok(Ok(self.selection.tests(&binaries, None, true)?))
    }
}
