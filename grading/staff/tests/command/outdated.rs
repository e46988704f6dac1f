//! An example of each change of an input, which the few everyday seeds of `sequences` may miss.
//! Further tests show that results are not listed without need, and take a few rare steps.

use crate::course::SERVER;
use crate::environment::has_git;
use crate::office::Office;
use crate::repository::History;

pub const RESULTS: &str = "results/A";
const TERM: &str = "late_cost = 0.1\n\
                    [assignment.B]\nresults = 'results/B'\ndeadline = 2040-02-15T23:59:00Z\n\
                    [assignment.A]\nresults = 'results/A'\ndeadline = 2040-01-15T23:59:00Z\n";

/// Ada and Bob have sent perfect work. `more` has further lines for assignment A.
pub fn office(more: &str) -> Office {
    let office = Office::new();
    office.files.write("term.toml", format!("{TERM}{more}"));
    office.files.write("key", "0123456789abcdef");
    for name in ["ada", "bob"] {
        office.files.write(&format!("inbox/{name}/{SERVER}"), "100");
    }
    office
}

pub fn grade(office: &Office, title: &str, uploads: &str) {
    office.write_grade_file("grade.toml", title, 100);
    office.grade(&format!(
        "cargo lab grade --points grade.toml --secret @key --term term.toml \
         --out results/{title} --submission {uploads}"
    ));
}

#[track_caller]
fn assert_is_current(office: &Office) {
    office.table(RESULTS);
    assert!(office.commands(RESULTS).is_empty(), "{}", office.needs_a_look(RESULTS));
}

/// Checks that `--table` lists the `finding`.
#[track_caller]
fn assert_is_listed(office: &Office, finding: &str) {
    office.table(RESULTS);
    let list = office.needs_a_look(RESULTS);
    assert!(list.contains(finding), "{list}");
}

/// Also checks that the first command settles it.
#[track_caller]
fn assert_is_listed_until_settled(office: &Office, finding: &str) {
    assert_is_listed(office, finding);
    office.grade(&office.commands(RESULTS)[0]);
    assert!(office.commands(RESULTS).is_empty(), "{}", office.needs_a_look(RESULTS));
}

#[test]
fn another_key_or_grade_file_is_listed() {
    let office = office("");
    grade(&office, "A", "inbox/*");
    office.files.write("key", "fedcba9876543210");
    assert_is_listed_until_settled(&office, "the key has changed since these were graded: ada,");

    office.shell("echo \"rule = 'all'\" >>grade.toml");
    assert_is_listed(&office, "track has changed since these were graded: ada, bob.");
}

#[test]
fn new_untested_failed_and_deleted_uploads_are_listed() {
    const NEW: &str = "are new, or may have changed since they were graded: kim.";
    let office = office("");
    grade(&office, "A", "inbox/*");
    office.files.write(&format!("inbox/kim/{SERVER}"), "90");
    assert_is_listed_until_settled(&office, NEW);

    office.files.write(&format!("inbox/kim/{SERVER}"), "broken");
    grade(&office, "A", "inbox/kim --read-only");
    assert_is_listed(&office, NEW);
    grade(&office, "A", "inbox/kim");
    assert_is_listed_until_settled(&office, "because the newest work got none: kim.");

    office.shell("rm -r inbox/kim");
    assert_is_listed_until_settled(&office, "although their uploads are gone: kim.");
}

#[test]
fn missing_or_unfinished_results_of_an_earlier_assignment_are_listed() {
    let office = office("[assignment.Planned]\nresults = 'results/C'\ndeadline = 2040-03-15");
    office.files.write("roster.csv", "login\nada\nbob\n");
    grade(&office, "B", "inbox/ada --roster roster.csv");
    let list = office.needs_a_look("results/B");
    assert!(list.contains("A has no results in results/A") && !list.contains("Planned"), "{list}");

    // An oral exam has only points by hand.
    office.files.write("results/A/by-hand.csv", "name,add,set,reason\nada,,80,exam\n");
    office.table("results/B");
    assert!(!office.needs_a_look("results/B").contains("no results"));

    office.shell("rm results/A/by-hand.csv");
    grade(&office, "A", "inbox/bob --read-only");
    office.table("results/B");
    let list = office.needs_a_look("results/B");
    assert!(list.contains("In A, grading did not finish for: bob."), "{list}");
    assert!(!list.contains("no results"), "{list}");
}

#[test]
fn another_time_in_the_roster_is_listed() {
    let office = office("");
    let set_time = |time: &str| {
        office.files.write("roster.csv", format!("login,A - Submission Time\nada,{time}\n"));
    };
    set_time("2040-01-14T12:00:00Z");
    grade(&office, "A", "inbox/ada --roster roster.csv");
    assert!(!office.needs_a_look(RESULTS).contains("no results"), "B is not due yet");

    set_time("2040-01-17T12:00:00Z");
    assert_is_listed_until_settled(&office, "another time than the one that counts for: ada.");
    set_time("");
    assert_is_listed(&office, "a time that the roster no longer has: ada.");

    // The staff's time outranks the roster's.
    office.shell("echo 'arrived.ada = 2040-01-14T12:00:00Z' >>term.toml");
    assert_is_current(&office);

    // A roster that the next assignment has replaced need not have the time.
    office.files.write("term.toml", TERM);
    grade(&office, "B", "inbox/bob --roster roster.csv");
    assert_is_current(&office);
}

#[test]
fn a_term_file_that_selects_other_commits_is_listed() {
    const FINDING: &str = "may now select other commits of: kim.";
    if !has_git() {
        return;
    }
    let office = office("arrived.kim = 2040-01-14T12:00:00Z");
    History::new(&office.files, "kim").work(10, "90").work(14, "60");
    grade(&office, "A", "in/*");

    // Without `arrived`, the dates of commits begin to count.
    office.files.write("term.toml", TERM);
    assert_is_listed_until_settled(&office, FINDING);

    office.shell("cargo lab grade --table --no-term --out results/A");
    assert!(office.needs_a_look(RESULTS).contains("but none is in use: kim."));
    office.shell("cargo lab grade --table --term term.toml --out results/A");

    // The first commit competes only while a late day ends between the two.
    office.files.replace_in_term("01-15", "01-09");
    assert_is_listed_until_settled(&office, FINDING);
    office.files.write("term.toml", TERM);
    assert_is_listed(&office, FINDING);
}

#[test]
fn other_teams_are_listed_with_and_without_the_uploads() {
    let office = office("teams.red = ['ada', 'kim']");
    grade(&office, "A", "inbox/*");
    office.files.replace_in_term("'kim'", "'zoe'");
    assert_is_listed(&office, "other authors: ada, kim, zoe.");

    office.shell("mv inbox away");
    assert_is_listed(&office, "other authors: ada, kim, zoe.");

    // One team is dissolved, and another is formed.
    office.files.replace_in_term("red = ['ada'", "blue = ['bob'");
    assert_is_listed(&office, "other authors: ada, bob, kim, zoe.");

    // Without a term file, Ada's upload is her own, but it is not new.
    office.shell("mv away inbox; cargo lab grade --table --no-term --out results/A");
    let list = office.needs_a_look(RESULTS);
    assert!(list.contains("other authors: ada, kim.") && !list.contains("are new"), "{list}");
}

#[test]
fn the_groups_and_times_of_gradescope_need_no_term_file_or_roster() {
    let office = office("");
    office.files.write(&format!("export/submission_1/{SERVER}"), "100");
    office.files.write(
        "export/submission_metadata.yml",
        "submission_1:\n  :submitters:\n  - :name: kim\n  - :name: zoe\n  \
         :created_at: 2040-01-17T12:00:00Z\n",
    );
    grade(&office, "A", "export/*");
    assert_is_current(&office);

    office.shell("rm -r export");
    assert_is_current(&office);
}

#[test]
fn comments_repairs_and_tidying_up_outdate_nothing() {
    let office = office("");
    grade(&office, "A", "inbox/*");
    office.files.write(&format!("repaired/ada/{SERVER}"), "90");
    grade(&office, "A", "repaired/ada");
    office.shell("echo '# a comment' >>grade.toml");
    assert_is_current(&office);

    office.shell("rm -r inbox repaired key grade.toml");
    assert_is_current(&office);
}

#[test]
fn a_second_download_outdates_only_the_uploads_that_differ() {
    let office = office("");
    grade(&office, "A", "inbox/*");
    office.files.write(&format!("inbox/bob/{SERVER}"), "099");
    office.shell("touch -t 202001010000 inbox/*/kvsrv/src/server.rs");
    office.table(RESULTS);
    assert!(office.needs_a_look(RESULTS).contains("since they were graded: bob."));
}

#[test]
fn a_repair_does_not_hide_newer_work() {
    let office = office("");
    grade(&office, "A", "inbox/*");
    office.files.write(&format!("repaired/ada/{SERVER}"), "90");
    grade(&office, "A", "repaired/ada");
    office.files.write(&format!("inbox/ada/{SERVER}"), "95");
    office.table(RESULTS);
    assert!(office.needs_a_look(RESULTS).contains("since they were graded: ada."));

    grade(&office, "A", "inbox/ada");
    assert_is_current(&office);
}

#[test]
fn skipping_the_next_assignment_does_not_withdraw_a_result() {
    let office = office("");
    office.files.write(&format!("by-mail/kim/{SERVER}"), "90");
    grade(&office, "A", "inbox/* by-mail/kim");
    office.shell("rm -r inbox/bob");
    grade(&office, "B", "inbox/*");
    assert_is_current(&office);
}

#[test]
fn a_repository_that_cannot_be_cloned_needs_no_new_key() {
    let office = office("");
    let url = office.files.path("missing.git");
    office.files.write("roster.csv", format!("login,repository\nkim,{}\n", url.display()));
    office.write_grade_file("grade.toml", "A", 100);
    office.shell(
        "cargo lab grade --points grade.toml --secret @key --roster roster.csv --collect clones \
         --out results/A",
    );
    office.files.write("key", "fedcba9876543210");
    assert_is_current(&office);

    // The maximum matters for points that are set by hand.
    office.write_grade_file("grade.toml", "A", 200);
    assert_is_listed(&office, "track has changed since these were graded: kim.");
}

#[test]
fn the_next_assignment_may_reuse_the_names_of_files_and_teams() {
    let office = office("[teams]\nred = ['ada', 'kim']");
    office.files.write("results/A/by-hand.csv", "name,add,set,reason\nred,-30,,copied\n");
    grade(&office, "A", "inbox/*");

    office.files.replace_in_term("'ada', 'kim'", "'ada', 'bob'");
    office.shell("echo 0123456789abcdeg >key; echo 60 | tee inbox/*/kvsrv/src/server.rs");
    grade(&office, "B", "inbox/*");
    let totals = "ada,,70.00,60.00,130.00,0\nbob,,100.00,60.00,160.00,0\nkim,,70.00,,70.00,0\n";
    assert!(office.files.read("results/B/term.csv").ends_with(totals));

    // The changed team is listed, but no command grades B's work as A's.
    let commands = office.commands("results/B").concat();
    assert!(commands.contains("--submission UPLOADS") && !commands.contains("inbox"), "{commands}");
    office.shell(&format!("{commands}; test -d results/A/red"));

    office.files.replace_in_term("[teams]", "teams = { red = ['kim', 'ada'] }\n[teams]");
    assert_is_current(&office);
}

#[test]
fn dropping_the_term_file_or_changing_the_track_is_listed() {
    let office = office("arrived = { ada = 2040-01-17T12:00:00Z }");
    grade(&office, "A", "inbox/*");
    office.shell("cargo lab grade --table --no-term --out results/A");
    office.grade(&office.commands(RESULTS)[0]);
    assert_eq!(office.rows("results/A/class.csv")[1][..3], ["ada", "graded", "100.00"]);
    assert!(!office.files.path("results/A/term.csv").exists());

    office.shell("cargo lab grade --table --points grade.toml --track rules --out results/A");
    office.grade(&office.commands(RESULTS)[0]);
    office.grade("cargo lab grade --again ada --secret @key --out results/A");
    assert_is_current(&office);
}

#[test]
fn the_late_mark_of_canvas_outlasts_an_extension() {
    let office = office("extensions = { kim_1 = 2 }");
    office.files.write("canvas/kim_1_5_server.rs", "100");
    grade(&office, "A", "canvas/*");
    office.shell("mv canvas/* canvas/kim_LATE_1_6_server.rs");
    grade(&office, "A", "canvas/* --new");
    assert!(office.needs_a_look(RESULTS).contains("counts as on time because of your extension"));

    office.files.write("term.toml", TERM);
    office.table(RESULTS);
    assert_eq!(office.rows("results/A/class.csv")[1][2], "90.00");
}
