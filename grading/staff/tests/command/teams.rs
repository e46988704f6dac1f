//! Teams in a course whose first labs are individual work.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.

use crate::course::{Course, Outcome, SERVER};

const RED: &str = "[teams]\nred = ['ada', 'bob']";

/// Grades the team `red`, which is two days late. `ada` and `bob` are the late days that each
/// member has used in two earlier labs.
fn late_team(ada: [u64; 2], bob: [u64; 2]) -> Course {
    let course = Course::new();
    let mut term = "arrived = { red = 2040-01-17T12:00:00Z }\n".to_owned();
    for lab in 0..2 {
        term += &format!(
            "[assignment.lab{lab}]\ndeadline = 2040-01-0{}T12:00:00Z\nresults = '@/lab{lab}'\n",
            lab + 1
        );
        for (name, days) in [("ada", ada[lab]), ("bob", bob[lab])] {
            course.write(
                &format!("lab{lab}/{name}/report.json"),
                format!("{{\"late_days\":{days}}}"),
            );
        }
    }

    course.write_term(&(term + RED));
    course.write(&format!("in/ada/{SERVER}"), "work");
    course.grade("--term @/term.toml");
    course
}

#[test]
fn a_team_has_the_late_days_that_all_its_members_have() {
    // Each member has two late days left, which is enough.
    let course = late_team([1, 0], [0, 1]);
    assert_eq!(course.outcome("red"), Outcome::late("work", 2));
    assert_eq!(course.notes("red"), "");

    // Ada has only one left, so the second day costs the whole team 10 %.
    let course = late_team([1, 1], [0, 1]);
    assert_eq!(course.outcome("red"), Outcome::late("work", 1).losing_percent(10));
    assert!(course.notes("red").contains("(ada 2, bob 1)"));
}

#[test]
fn teams_do_not_apply_to_earlier_individual_results() {
    let course = Course::new();
    for name in ["ada", "bob"] {
        course.write(&format!("in/{name}/{SERVER}"), name);
    }
    course.grade("--term @/term.toml");

    // The team is formed later, and then Ada's individual work is graded again.
    course.write_term(RED);
    course.write(&format!("in/ada/{SERVER}"), "again");
    course.run("--points @/grade.toml --out @/out --read-only --submission @/in/ada");
    assert_eq!(["ada", "bob"].map(|name| course.outcome(name).work), ["again", "bob"]);
    assert!(!course.path("out/red").exists() && course.needs_a_look().contains("`teams = {}`"));

    course.write_term(&format!("teams = {{}}\n{RED}"));
    course.update_tables();
    assert!(!course.needs_a_look().contains("`teams = {}`"));
}

#[test]
fn an_assignment_may_have_its_own_teams() {
    let course = Course::new();
    course.write(&format!("in/ada/{SERVER}"), "work");
    course.write_term(&format!("teams = {{ blue = ['ada', 'eve'] }}\n{RED}"));

    course.grade("--term @/term.toml");
    assert_eq!(course.report("blue")["members"], serde_json::json!(["ada", "eve"]));
    assert!(!course.read("out/class.csv").contains("bob"));
}
