//! Builds the git history of a student, one commit at a time. Days are those of January 2040.

use crate::course::{Course, Outcome, SERVER};
use crate::environment::isolated;
use crate::text;

const STUB: &str = include_str!("../../../../lab/handout/data/stubs/kvsrv/server.rs");

/// The second file of lab 2, besides [`SERVER`].
pub const LOCK: &str = "kvsrv/src/lock.rs";
/// Begins the note that lists competing versions.
pub const BEST_VERSION_NOTE: &str = "The best of these versions counts";

/// A student's repository in the folder `in`.
pub struct History<'a> {
    course: &'a Course,
    name: String,
    pub folder: String,
}

impl History<'_> {
    /// Begins with a handout of day 1, whose stub differs from that of this release.
    pub fn new<'a>(course: &'a Course, name: &str) -> History<'a> {
        let history = History { course, name: name.to_owned(), folder: format!("in/{name}") };
        history.write(SERVER, &format!("{STUB}// handout\n"));
        history.write("Makefile", "of an earlier release");
        history.git(1, "init --quiet --template= --initial-branch=main");
        history.git(1, "add --all");
        history.git(1, "-c user.email=labs@localhost commit --message=handout");
        history
    }

    /// Runs git at noon of a day.
    pub fn git(&self, day: u64, words: &str) -> &Self {
        let date = format!("2040-01-{day:02}T12:00:00Z");
        let mut git = isolated("git");
        git.current_dir(self.course.path(&self.folder));
        git.env("GIT_EDITOR", "true");
        git.env("GIT_AUTHOR_DATE", &date).env("GIT_COMMITTER_DATE", &date);
        git.args(["-c", "maintenance.auto=0"]);
        git.args(["-c", "user.name=a", "-c", "user.email=a@localhost"]).args(words.split(' '));
        let output = git.output().unwrap();
        assert!(output.status.success(), "{words}: {}", text(&output));
        self
    }

    pub fn write(&self, file: &str, text: &str) -> &Self {
        self.course.write(&format!("{}/{file}", self.folder), text);
        self
    }

    pub fn commit(&self, day: u64, file: &str, text: &str) -> &Self {
        self.write(file, text).git(day, "add --all").git(day, "commit --message=x")
    }

    /// Commits work on this assignment.
    pub fn work(&self, day: u64, text: &str) -> &Self {
        self.commit(day, SERVER, text)
    }

    /// Commits a correction of the handout to the branch `staff`. It adds a file of lab 2.
    pub fn correction(&self, day: u64) -> &Self {
        self.git(day, "checkout staff").write(&format!("kvsrv/src/new{day}.rs"), "// new");
        self.git(day, "add --all").git(day, "-c user.email=labs@localhost commit --message=fix");
        self.git(day, "checkout main")
    }

    /// Grades only this repository. Its notes must contain `note`, and `""` means no notes.
    #[track_caller]
    pub fn assert_graded(&self, outcome: Outcome, note: &str) {
        let History { course, name, folder } = self;
        let options = "--points @/grade.toml --term @/term.toml --out @/out --read-only";
        course.run(&format!("{options} --submission @/{folder}"));

        let notes = course.notes(name);
        assert_eq!(course.outcome(name), outcome, "{name}: {notes}");
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{name}: {notes}");
    }
}
