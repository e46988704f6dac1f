//! What `sequences` cannot show: that results are not listed without need, and a few rare steps.

use crate::course::SERVER;
use crate::office::Office;

const RESULTS: &str = "results/A";
const TERM: &str = "late_cost = 0.1\n\
                    [assignment.B]\nresults = 'results/B'\ndeadline = 2040-02-15T23:59:00Z\n\
                    [assignment.A]\nresults = 'results/A'\ndeadline = 2040-01-15T23:59:00Z\n";

/// Ada and Bob have sent perfect work. `more` has further lines for assignment A.
fn office(more: &str) -> Office {
    let office = Office::new();
    office.files.write("term.toml", format!("{TERM}{more}"));
    office.files.write("key", "0123456789abcdef");
    for name in ["ada", "bob"] {
        office.files.write(&format!("inbox/{name}/{SERVER}"), "100");
    }
    office
}

fn grade(office: &Office, title: &str, uploads: &str) {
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
