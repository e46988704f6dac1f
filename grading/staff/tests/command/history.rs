//! The choice of the commit, on generated git histories. Days are those of January 2040.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use crate::course::{Course, Outcome, SERVER};
use crate::text;

const STUB: &str = include_str!("../../../../lab/handout/data/stubs/kvsrv/server.rs");
const LOCK_STUB: &str = include_str!("../../../../lab/handout/data/stubs/kvsrv/lock.rs");
const LOCK: &str = "kvsrv/src/lock.rs";
/// Begins the note that lists competing versions.
const BEST: &str = "The best of these versions counts";

/// A student's repository in the folder `in`.
struct History<'a> {
    course: &'a Course,
    name: String,
    folder: String,
}

impl History<'_> {
    /// Begins with a handout of day 1, whose stub differs from that of this release.
    fn new<'a>(course: &'a Course, name: &str) -> History<'a> {
        let history = History { course, name: name.to_owned(), folder: format!("in/{name}") };
        history.write(SERVER, &format!("{STUB}// handout\n"));
        history.write("Makefile", "of an earlier release");
        history.git(1, "init --quiet --initial-branch=main");
        history.git(1, "add --all");
        history.git(1, "-c user.email=labs@localhost commit --message=handout");
        history
    }

    /// Runs git at noon of a day.
    fn git(&self, day: u64, words: &str) -> &Self {
        let date = format!("2040-01-{day:02}T12:00:00Z");
        let mut git = Command::new("git");
        git.current_dir(self.course.path(&self.folder));
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_EDITOR", "true");
        git.env("GIT_AUTHOR_DATE", &date).env("GIT_COMMITTER_DATE", &date);
        git.args(["-c", "user.name=a", "-c", "user.email=a@localhost"]).args(words.split(' '));
        let output = git.output().unwrap();
        assert!(output.status.success(), "{words}: {}", text(&output));
        self
    }

    fn write(&self, file: &str, text: &str) -> &Self {
        self.course.write(&format!("{}/{file}", self.folder), text);
        self
    }

    fn commit(&self, day: u64, file: &str, text: &str) -> &Self {
        self.write(file, text).git(day, "add --all").git(day, "commit --message=x")
    }

    /// Commits work on this assignment.
    fn work(&self, day: u64, text: &str) -> &Self {
        self.commit(day, SERVER, text)
    }

    /// Commits a correction of the handout to the branch `staff`. It adds a file of lab 2.
    fn correction(&self, day: u64) -> &Self {
        self.git(day, "checkout staff").write(&format!("kvsrv/src/new{day}.rs"), "// new");
        self.git(day, "add --all").git(day, "-c user.email=labs@localhost commit --message=fix");
        self.git(day, "checkout main")
    }

    /// Grades only this repository. Its notes must contain `note`, or be empty if that is.
    #[track_caller]
    fn assert_graded(&self, outcome: Outcome, note: &str) {
        let History { course, name, folder } = self;
        let options = "--points @/grade.toml --term @/term.toml --out @/out --read-only";
        course.run(&format!("{options} --submission @/{folder}"));

        let notes = course.notes(name);
        assert_eq!(course.outcome(name), outcome, "{name}: {notes}");
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{name}: {notes}");
    }
}

/// The outcome of work from day 20.
fn five_days_late(work: &str) -> Outcome {
    Outcome::late(work, 3).losing_percent(20)
}

#[test]
fn the_newest_work_without_a_penalty_is_preferred() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    new("in-time").work(10, "a").work(15, "b").assert_graded(Outcome::on_time("b"), "");
    new("late").work(20, "a").assert_graded(five_days_late("a"), "");
    new("late-days").work(14, "a").work(17, "b").assert_graded(Outcome::late("b", 2), BEST);
    new("too-late")
        .work(14, "a")
        .work(20, "b")
        .assert_graded(Outcome::on_time("a"), "penalty 20 %");
    new("worthless").work(20, "a").work(31, "b").assert_graded(five_days_late("a"), "16 days late");

    // A time in the term file overrides the dates of commits.
    course.term("arrived = { arrived = 2040-01-16T12:00:00Z }");
    new("arrived").work(10, "a").work(25, "b").assert_graded(Outcome::late("b", 1), "");
}

#[test]
fn other_labs_backups_and_undone_changes_cost_nothing() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    new("next-lab")
        .work(14, "a")
        .commit(18, "raft/src/raft.rs", "unsafe")
        .assert_graded(Outcome::on_time("a"), "");
    assert_eq!(course.report("next-lab")["status"], "unfinished", "lab 3 is not searched");

    new("restored")
        .work(14, "a")
        .work(16, "b")
        .work(17, "a")
        .assert_graded(Outcome::on_time("a"), BEST);

    let history = new("reverted");
    history.work(10, "a").commit(11, LOCK, "unsafe").commit(12, LOCK, LOCK_STUB);
    history.assert_graded(Outcome::on_time("a"), "");
    assert_eq!(course.report("reverted")["status"], "unfinished", "the experiment is gone");

    let backup = format!("old/{SERVER}");
    new("backup").work(14, "a").commit(17, &backup, "x").assert_graded(Outcome::on_time("a"), "");
}

#[test]
fn a_tag_selects_the_commit_if_that_has_work() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    new("tag")
        .work(14, "a")
        .git(14, "tag lab2")
        .work(17, "b")
        .assert_graded(Outcome::on_time("a"), "passed over");
    new("late-tag")
        .work(14, "a")
        .work(20, "b")
        .git(25, "tag -m x Lab-2")
        .assert_graded(five_days_late("b"), "");
    new("empty-tag")
        .git(1, "tag lab2")
        .work(14, "a")
        .assert_graded(Outcome::on_time("a"), "ignored");
}

#[test]
fn another_branch_counts_only_if_the_default_one_has_no_work() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    let history = new("experiment");
    history.work(10, "a").git(11, "checkout -b try").work(12, "b");
    history.assert_graded(Outcome::on_time("a"), "on the branch try");

    new("on-a-branch")
        .git(2, "checkout -b mine")
        .work(12, "a")
        .assert_graded(Outcome::on_time("a"), "branch mine");
}

#[test]
fn a_late_merge_does_not_make_the_work_late() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    let history = new("merged-late");
    history.work(10, "a").git(11, "checkout -b try").work(12, "b").git(17, "checkout main");
    history.git(17, "merge --no-ff try").assert_graded(Outcome::on_time("b"), BEST);

    // A teammate changes the README in an old clone, and pulls: the solution is the second parent.
    let history = new("pull");
    history.git(1, "branch old").work(14, "a").git(20, "checkout old").commit(20, "README.md", "x");
    history.git(20, "merge main").git(20, "checkout -B main");
    history.assert_graded(Outcome::on_time("a"), "");

    let history = new("pull-with-draft");
    history.work(5, "draft").git(5, "branch old").work(14, "a").git(20, "checkout old");
    history.commit(20, "README.md", "x").git(20, "merge main").git(20, "checkout -B main");
    history.assert_graded(Outcome::on_time("a"), BEST);

    let history = new("squashed");
    history.git(2, "checkout -b try").work(12, "a").git(20, "checkout main");
    history.git(20, "merge --squash try").git(20, "commit --message=x");
    history.assert_graded(Outcome::on_time("a"), "");
}

#[test]
fn a_correction_of_the_handout_keeps_the_date_but_an_amendment_does_not() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    for (name, how, note) in [("pulled", "merge", ""), ("rebased", "rebase", "looks rebased")] {
        let history = new(name);
        history.git(1, "branch staff").work(13, "a").work(14, "b").correction(10);
        history.git(17, &format!("{how} staff"));
        history.assert_graded(Outcome::on_time("b"), note);
    }

    let history = new("amended");
    history.work(14, "a").write(SERVER, "b").git(17, "commit --all --amend --no-edit");
    history.assert_graded(Outcome::late("b", 2), "looks amended");
}

#[test]
fn work_that_may_be_missing_from_the_commits_is_noted() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    let history = new("template");
    history.git(2, "commit --amend --reset-author --no-edit").work(20, "a");
    history.assert_graded(five_days_late("a"), "looks like an unchanged handout");

    new("uncommitted")
        .work(14, "a")
        .write(SERVER, "b")
        .assert_graded(Outcome::on_time("a"), "not committed");
    new("never-committed").write(SERVER, "a").assert_graded(Outcome::on_time("a"), "no date");
    new("nothing").assert_graded(Outcome::on_time("// handout"), "No commit seems");
}

#[test]
fn git_does_not_obey_the_settings_of_a_submission() {
    let course = Course::new();
    let new = |name: &str| History::new(&course, name);

    let history = new("attributes");
    history.commit(2, ".gitattributes", "*.rs export-ignore").work(9, "a");
    history.assert_graded(Outcome::on_time("a"), "");

    let history = new("settings");
    history.work(9, "a").write(".git/config", "[core]\n\tfsmonitor = touch started\n");
    history.assert_graded(Outcome::on_time("a"), "");
    assert!(!course.path("in/settings/started").exists());
}

/// Draws numbers below a bound.
fn random(mut state: u64) -> impl FnMut(u64) -> u64 {
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(12_345);
        (state >> 40) % below
    }
}

/// Random histories of work, other labs, merges and corrections of the handout. A model that knows
/// only the days of the work chooses an archive, which must get the same grade.
#[test]
#[ignore = "endurance"]
fn a_repository_and_an_archive_with_the_same_work_get_the_same_grade() {
    let course = Course::new();
    let mut arrived = Vec::new();
    let mut passed_over = Vec::new();
    for seed in 0..10_u64 {
        let mut draw = random(seed);
        let history = History::new(&course, &format!("repository{seed}"));
        history.git(1, "branch staff");

        // Steps of the kinds 0 and 1 are work on this assignment, and the first step is one.
        let mut day = 9 + draw(12);
        let mut works = Vec::new();
        for step in 0..5 {
            let text = format!("// day {day}");
            let kind = if step == 0 { 0 } else { draw(5) };
            match kind {
                0 => history.work(day, &text),
                1 => {
                    history.git(day, "checkout -B side").work(day, &text).git(day, "checkout main");
                    history.git(day, "merge --no-ff side")
                }
                2 => history.commit(day, "raft/src/raft.rs", &text),
                3 => history.correction(day).git(day, "merge staff"),
                _ => history.correction(day).git(day, "rebase staff"),
            };
            if kind < 2 {
                works.push(day);
            }
            day += 1 + draw(2);
        }

        // The late days end on day 18.
        let graded = *works.iter().rfind(|day| **day <= 18).or(works.last()).unwrap();
        course.write(&format!("in/archive{seed}/{SERVER}"), format!("// day {graded}"));
        arrived.push(format!("archive{seed} = 2040-01-{graded:02}T12:00:00Z"));
        passed_over.push(Some(&graded) != works.last());
    }

    course.term(&format!("arrived = {{ {} }}", arrived.join(", ")));
    course.grade("--term @/term.toml");
    assert!(passed_over.contains(&true) && passed_over.contains(&false));
    for (seed, is_passed_over) in passed_over.into_iter().enumerate() {
        let name = format!("repository{seed}");
        let notes = course.notes(&name);
        assert_eq!(course.outcome(&name), course.outcome(&format!("archive{seed}")), "{name}");
        assert!(!is_passed_over || notes.contains(BEST), "{name}: {notes}");
    }
}

/// Two teammates commit, revert and pull in any order, and every state of their files earns
/// arbitrary points. On any day, either could have sent an archive instead. The repository must get
/// at least the points of each archive, and no more than one of its states earned at its own time.
///
/// `GRADE_HISTORIES=500` sets the number of histories.
#[test]
#[ignore = "endurance"]
fn a_repository_never_gets_fewer_points_than_an_archive() {
    let count = std::env::var("GRADE_HISTORIES").map_or(12, |count| count.parse().unwrap());
    let course = Course::new();
    let earned = |folder: &str| {
        let read = |file| fs::read(course.path(&format!("{folder}/{file}"))).unwrap();
        let bytes = [read(SERVER), read(LOCK)].concat().into_iter();
        let mut draw = random(bytes.fold(0, |sum, byte| (257 * sum + u64::from(byte)) % 999_983));
        (draw(99) + draw(99)).div_ceil(2) as f64
    };
    // The deadline is on day 15, and the late days end on day 18.
    let points = |earned: f64, day: u64| earned * (1.0 - 0.1 * day.saturating_sub(18) as f64);

    let mut bounds = Vec::new();
    for seed in 0..count {
        let mut draw = random(seed);
        let history = History::new(&course, &format!("team{seed}"));
        let mut day = 12 + draw(5);
        history.write(LOCK, "0").work(day, "0").git(day, "branch two");
        let clones = ["main", "two"];
        let mut earned_by_clone = [earned(&history.folder); 2];
        let mut upper_bound = points(earned(&history.folder), day);
        // By late day: what the two clones earn at its end.
        let mut archives = BTreeMap::from([(day.max(15), earned_by_clone)]);

        // The last step always merges the teammate's clone into the default branch.
        for step in 0..9 {
            day += draw(3).min(27 - day);
            let teammate = if step == 8 { 0 } else { draw(2) as usize };
            history.git(day, &format!("checkout {}", clones[teammate]));
            let side = ["ours", "theirs"][draw(2) as usize];
            match if step == 8 { 4 } else { draw(6) } {
                kind @ 0..=2 => {
                    history.write([SERVER, SERVER, LOCK][kind as usize], &draw(4).to_string());
                    history.git(day, "commit --all --allow-empty --message=x")
                }
                3 => history.commit(day, "README.md", &step.to_string()),
                _ => history.git(day, &format!("merge --no-ff -X{side} {}", clones[1 - teammate])),
            };
            earned_by_clone[teammate] = earned(&history.folder);
            upper_bound = upper_bound.max(points(earned_by_clone[teammate], day));
            archives.insert(day.max(15), earned_by_clone);
        }

        let archives = archives.iter().map(|(day, [one, two])| points(one.max(*two), *day));
        bounds.push((archives.fold(0.0, f64::max), upper_bound));
    }

    course.grade("--term @/term.toml");
    for seed in 0..count {
        course.pretend_versions_graded(&format!("team{seed}"), earned);
    }
    course.run("--out @/out --table");
    for (seed, (least, most)) in bounds.into_iter().enumerate() {
        let report = course.report(&format!("team{seed}"));
        let got = report["points"].as_f64().unwrap();
        assert!(
            least - 1e-3 < got && got < most + 1e-3,
            "seed {seed}: {least}..{most}: {report:#}"
        );
    }
}

#[test]
fn the_better_version_counts_and_follows_the_term_file() {
    let course = Course::new();
    // The text of each version is the number of points that it earns.
    History::new(&course, "ada").work(9, "10").work(10, "70").work(22, "100");
    course.grade("--term @/term.toml");
    let earned = |folder: &str| course.read(&format!("{folder}/{SERVER}")).parse().unwrap();
    course.pretend_versions_graded("ada", earned);
    let table = |more: &str| {
        course.term(more);
        course.run("--out @/out --table");
        (course.outcome("ada"), course.report("ada")["points"].as_f64().unwrap())
    };

    assert_eq!(table(""), (Outcome::on_time("70"), 70.0));
    assert_eq!(table("extensions = { ada = 1 }"), (Outcome::on_time("70"), 70.0), "a tie");
    assert_eq!(
        table("extensions = { ada = 3 }"),
        (Outcome::late("100", 3).losing_percent(10), 90.0)
    );
    let notes = course.notes("ada");
    assert!(notes.contains("(on time): 70.00 points; ") && notes.contains("90.00 points, which"));
    assert!(!notes.contains("--new") && course.grade("--new").contains("ada: 90.00 of"));
    assert_eq!(table(""), (Outcome::on_time("70"), 70.0));

    // The commit that was the last one on day 9 has never been tested.
    course.write("term.toml", course.read("term.toml").replace("01-15", "01-09"));
    course.run("--out @/out --table");
    assert!(course.notes("ada").contains("grade this repository again with --new"));
}

#[test]
fn without_a_term_a_folder_is_graded_as_it_is_unless_it_has_a_tag() {
    let course = Course::new();
    History::new(&course, "folder").work(14, "a").write(SERVER, "b");
    History::new(&course, "tag").work(14, "a").git(14, "tag lab2").work(20, "b");
    History::new(&course, "broken").work(14, "a");
    fs::remove_dir_all(course.path("in/broken/.git/objects")).unwrap();

    course.grade("");
    let graded = ["folder", "tag", "broken"].map(|name| course.outcome(name).work);
    assert_eq!(graded, ["b", "a", "a"]);
}
