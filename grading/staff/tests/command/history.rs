//! Which commit of a student's repository `lab grade` chooses. Days are those of January 2040.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.
//!
//! `work(14, "a")` commits a solution with the text `a` on day 14. `assert_graded` takes the text
//! that must be graded, with its lateness, and words from the grader's notes (`""` for no notes).

use std::fs;

use crate::course::{Course, Outcome, SERVER};
use crate::environment::has_git;
use crate::repository::{BEST_VERSION_NOTE, History, LOCK};

const LOCK_STUB: &str = include_str!("../../../../lab/handout/data/stubs/kvsrv/lock.rs");

/// The outcome of work from day 20: three late days are used up, and two more cost 10 % each.
fn five_days_late(work: &str) -> Outcome {
    Outcome::late(work, 3).losing_percent(20)
}

#[test]
fn the_newest_work_without_a_penalty_is_preferred() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    student("in-time").work(10, "a").work(15, "b").assert_graded(Outcome::on_time("b"), "");
    student("late").work(20, "a").assert_graded(five_days_late("a"), "");
    student("late-days")
        .work(14, "a")
        .work(17, "b")
        .assert_graded(Outcome::late("b", 2), BEST_VERSION_NOTE);
    student("too-late")
        .work(14, "a")
        .work(20, "b")
        .assert_graded(Outcome::on_time("a"), "penalty 20 %");
    student("worthless")
        .work(20, "a")
        .work(31, "b")
        .assert_graded(five_days_late("a"), "16 days late");

    // A time in the term file overrides the dates of commits.
    course.write_term("arrived = { arrived = 2040-01-16T12:00:00Z }");
    student("arrived").work(10, "a").work(25, "b").assert_graded(Outcome::late("b", 1), "");
}

#[test]
fn other_labs_backups_and_undone_changes_cost_nothing() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    student("next-lab")
        .work(14, "a")
        .commit(18, "raft/src/raft.rs", "unsafe")
        .assert_graded(Outcome::on_time("a"), "");
    assert_eq!(course.report("next-lab")["status"], "unfinished", "lab 3 is not searched");

    student("restored")
        .work(14, "a")
        .work(16, "b")
        .work(17, "a")
        .assert_graded(Outcome::on_time("a"), BEST_VERSION_NOTE);

    let history = student("reverted");
    history.work(10, "a").commit(11, LOCK, "unsafe").commit(12, LOCK, LOCK_STUB);
    history.assert_graded(Outcome::on_time("a"), "");
    assert_eq!(course.report("reverted")["status"], "unfinished", "the experiment is gone");

    let backup = format!("old/{SERVER}");
    student("backup")
        .work(14, "a")
        .commit(17, &backup, "x")
        .assert_graded(Outcome::on_time("a"), "not graded: old/");
}

#[test]
fn a_tag_selects_the_commit_if_that_has_work() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    student("tag")
        .work(14, "a")
        .git(14, "tag lab2")
        .work(17, "b")
        .assert_graded(Outcome::on_time("a"), "passed over");
    student("late-tag")
        .work(14, "a")
        .work(20, "b")
        .git(25, "tag -m x Lab-2")
        .assert_graded(five_days_late("b"), "");
    student("empty-tag")
        .git(1, "tag lab2")
        .work(14, "a")
        .assert_graded(Outcome::on_time("a"), "ignored");
}

#[test]
fn another_branch_counts_only_if_the_default_one_has_no_work() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    let history = student("experiment");
    history.work(10, "a").git(11, "checkout -b try").work(12, "b");
    history.assert_graded(Outcome::on_time("a"), "on the branch try");

    student("on-a-branch")
        .git(2, "checkout -b mine")
        .work(12, "a")
        .assert_graded(Outcome::on_time("a"), "branch mine");
}

#[test]
fn a_late_merge_does_not_make_the_work_late() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    let history = student("merged-late");
    history.work(10, "a").git(11, "checkout -b try").work(12, "b").git(17, "checkout main");
    history.git(17, "merge --no-ff try").assert_graded(Outcome::on_time("b"), BEST_VERSION_NOTE);

    // A teammate changes the README in an old clone, and pulls: the solution is the second parent.
    let history = student("pull");
    history.git(1, "branch old").work(14, "a").git(20, "checkout old").commit(20, "README.md", "x");
    history.git(20, "merge main").git(20, "checkout -B main");
    history.assert_graded(Outcome::on_time("a"), "");

    // The same, but the old clone already has a draft, which competes with the solution.
    let history = student("pull-with-draft");
    history.work(5, "draft").git(5, "branch old").work(14, "a").git(20, "checkout old");
    history.commit(20, "README.md", "x").git(20, "merge main").git(20, "checkout -B main");
    history.assert_graded(Outcome::on_time("a"), BEST_VERSION_NOTE);

    // The squashed commit is late, but the branch shows that the same work existed in time.
    let history = student("squashed");
    history.git(2, "checkout -b try").work(12, "a").git(20, "checkout main");
    history.git(20, "merge --squash try").git(20, "commit --message=x");
    history.assert_graded(Outcome::on_time("a"), "");
}

#[test]
fn a_correction_of_the_handout_keeps_the_date_but_an_amendment_does_not() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    for (name, how, note) in [("pulled", "merge", ""), ("rebased", "rebase", "looks rebased")] {
        let history = student(name);
        history.git(1, "branch staff").work(13, "a").work(14, "b").correction(10);
        history.git(17, &format!("{how} staff"));
        history.assert_graded(Outcome::on_time("b"), note);
    }

    let history = student("amended");
    history.work(14, "a").write(SERVER, "b").git(17, "commit --all --amend --no-edit");
    history.assert_graded(Outcome::late("b", 2), "looks amended");
}

#[test]
fn work_that_may_be_missing_from_the_commits_is_noted() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    let history = student("template");
    history.git(2, "commit --amend --reset-author --no-edit").work(20, "a");
    history.assert_graded(five_days_late("a"), "looks like an unchanged handout");

    student("uncommitted")
        .work(14, "a")
        .write(SERVER, "b")
        .assert_graded(Outcome::on_time("a"), "not committed");
    student("never-committed").write(SERVER, "a").assert_graded(Outcome::on_time("a"), "no date");
    student("nothing").assert_graded(Outcome::on_time("// handout"), "No commit seems");
}

#[test]
fn git_does_not_obey_the_settings_of_a_submission() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let student = |name: &str| History::new(&course, name);

    let history = student("attributes");
    history.commit(2, ".gitattributes", "*.rs export-ignore").work(9, "a");
    history.assert_graded(Outcome::on_time("a"), "");

    let history = student("settings");
    history.work(9, "a").write(".git/config", "[core]\n\tfsmonitor = touch started\n");
    history.assert_graded(Outcome::on_time("a"), "");
    assert!(!course.path("in/settings/started").exists());
}

#[test]
fn the_better_version_counts_and_follows_the_term_file() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    // The text of each version is the number of points that it earns.
    History::new(&course, "ada").work(9, "10").work(10, "70").work(22, "100");
    course.grade("--term @/term.toml");
    let earned = |folder: &str| course.read(&format!("{folder}/{SERVER}")).parse().unwrap();
    course.pretend_versions_graded("ada", earned);
    let table = |more: &str| {
        course.write_term(more);
        course.update_tables();
        (course.outcome("ada"), course.report("ada")["points"].as_f64().unwrap())
    };

    // The last version is 7 days late, so 4 days beyond the free ones reduce it to 60 points. Each
    // day of an extension gives 10 points back.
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
    course.replace_in_term("01-15", "01-09");
    course.update_tables();
    assert!(course.notes("ada").contains("grade this repository again with --new"));
}

#[test]
fn without_a_term_a_folder_is_graded_as_it_is_unless_it_has_a_tag() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    History::new(&course, "folder").work(14, "a").write(SERVER, "b");
    History::new(&course, "tag").work(14, "a").git(14, "tag lab2").work(20, "b");
    History::new(&course, "broken").work(14, "a");
    fs::remove_dir_all(course.path("in/broken/.git/objects")).unwrap();

    course.grade("");
    let graded = ["folder", "tag", "broken"].map(|name| course.outcome(name).work);
    assert_eq!(graded, ["b", "a", "a"]);
}

#[test]
fn a_commit_has_only_the_files_that_the_student_sent() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let history = History::new(&course, "ada");
    history.git(2, "rm Makefile").git(2, "commit --amend --reset-author --no-edit").work(20, "a");

    // A first commit with stubs is a template, even if none of its files is ignored.
    history.assert_graded(five_days_late("a"), "looks like an unchanged handout");
    assert_eq!(course.report("ada")["ignored"].to_string(), "[]");
}

#[test]
fn the_git_settings_of_the_staff_change_nothing() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    History::new(&course, "ada").work(9, "$Id$").git(9, "tag lab2").git(9, "tag x").work(10, "b");
    course.write("urls.txt", course.url("in/ada"));

    let hooks = course.path("hooks");
    fs::create_dir(&hooks).unwrap();
    std::os::unix::fs::symlink("/usr/bin/false", hooks.join("reference-transaction")).unwrap();
    let settings = "[log]\nshowSignature\n[color]\nui = always\n[core]\nautocrlf\nhooksPath";
    course.write("git/config", format!("{settings} = {}\n", hooks.display()));
    course.write("git/attributes", "* ident\n");

    let mut grade = course.command(
        "--points @/grade.toml --term @/term.toml --roster @/urls.txt --collect @/clones \
         --out @/out --read-only",
    );
    grade.env("GIT_CONFIG_GLOBAL", course.path("git/config"));
    grade.env("XDG_CONFIG_HOME", course.path(""));
    grade.env("GIT_CONFIG_PARAMETERS", "'column.ui=always'");
    grade.env("GIT_DIR", course.path("other")).env("GIT_WORK_TREE", course.path("in"));
    assert!(grade.output().unwrap().status.success());
    assert_eq!(course.outcome("ada"), Outcome::on_time("$Id$"));
}
