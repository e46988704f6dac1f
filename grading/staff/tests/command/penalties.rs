//! Penalties follow the term file, and a time that cannot be read never counts as on time.
//!
//! A [`Course`] is a temporary folder, written `@/` in commands, with submissions in `in` and
//! results in `out`. Its deadline is the end of 15 January 2040. Students have 3 late days, and
//! each further day costs 10 %.
//!
//! The *term file*, `term.toml`, has these rules, the `extensions` in days, and the times at which
//! work has `arrived`. To be *listed* is to appear among the cases that the staff should look at.

use serde_json::Value;

use crate::course::{Course, SERVER};

/// Writes a term file in which Ada is three days late for lab 2, and two days late for lab 3, whose
/// results are in `next`. `more` has further lines for lab 2.
fn write_term_of_two_labs(course: &Course, more: &str) {
    course.write_term(&format!(
        "{more}\narrived = {{ ada = 2040-01-18T12:00:00Z }}\n[assignment.'Lab 3']\n\
         deadline = 2040-01-25T23:59:00Z\nresults = '@/next'\n\
         arrived = {{ ada = 2040-01-27T12:00:00Z }}"
    ));
}

/// Gives Ada these points for lab 3, as if its tests had run.
fn pretend_lab_3_graded(course: &Course, points: f64) {
    let mut report: Value = serde_json::from_str(&course.read("next/ada/report.json")).unwrap();
    report["status"] = "graded".into();
    report["points"] = points.into();
    course.write("next/ada/runs/1/report.json", report.to_string());
}

#[test]
fn an_extension_gives_late_days_back_to_later_assignments() {
    let course = Course::new();
    course.write(&format!("in/ada/{SERVER}"), "work");
    course.write("next.toml", course.read("grade.toml").replace("Lab 2: Server", "Lab 3"));
    write_term_of_two_labs(&course, "");

    // The order of the deadlines decides who uses the late days, and not that of the gradings.
    course.run(
        "--points @/next.toml --out @/next --term @/term.toml --read-only --submission @/in/*",
    );
    course.grade("--term @/term.toml");
    course.pretend_graded("ada", 50.0);
    pretend_lab_3_graded(&course, 60.0);

    // Lab 2 has used all three late days, so the two days of lab 3 cost 20 % of 60 points.
    // A row of term.csv ends with the points of both labs, their sum, and the late days used.
    assert!(course.update_tables().contains("late days or points of ada in Lab 3"));
    course.run("--out @/next --table");
    assert!(course.read("next/term.csv").ends_with("\nada,,50.00,48.00,98.00,3\n"));

    // With an extension for lab 2, the late days are left for lab 3.
    write_term_of_two_labs(&course, "extensions = { ada = 3 }");
    let printed = course.run("--out @/next --table");
    assert!(
        printed.contains("grade of ada. Before: 48.00 of") && printed.contains("Now: 60.00 of")
    );
    assert!(course.read("next/term.csv").ends_with("\nada,,50.00,60.00,110.00,2\n"));
    assert!(course.read("next/ada/index.html").contains("<strong>60.00 of"));
    assert!(!course.run("--out @/next --table").contains("grade of ada"));
}

#[test]
fn results_of_an_earlier_release_follow_a_moved_deadline() {
    let course = Course::new();
    // That release recorded the time only as part of a description.
    for (name, state) in [
        ("ada", "commit 0123456789ab of 2040-01-20T12:00:00+00:00, branch main"),
        ("bob", "bob.zip, sent 2040-01-20 12:00"),
        ("eve", "eve.zip"),
    ] {
        let report = serde_json::json!({
            "title": "Lab 2: Server", "name": name, "status": "graded", "state": state,
            "points": 80, "max_points": 100, "late_days": 3, "late_cost": 0.2, "late": "5 days",
        });
        course.write(&format!("out/{name}/report.json"), report.to_string());
    }

    // Each day by which the deadline moves is worth 10 points, except for Eve, who has no time.
    for (day, points) in [("15", 80.0), ("16", 90.0), ("14", 70.0)] {
        course.write_term("");
        course.replace_in_term("01-15", &format!("01-{day}"));
        course.run("--out @/out --table --term @/term.toml");
        let all = ["ada", "bob", "eve"].map(|name| course.report(name)["points"].clone());
        assert_eq!(all, [points, points, 80.0]);
    }
    assert!(course.notes("eve").contains("without recording its time"));
    assert!(course.read("out/ada/runs/1/report.json").contains("\"points\":80"));
}

#[test]
fn a_submission_without_a_time_is_listed_until_it_has_one() {
    let course = Course::new();
    // Ada's folder is from Moodle, and Bob's is a plain one. The two files are from Canvas, which
    // says only whether they are late.
    course.write(&format!("in/Ada Byron_5_assignsubmission_file/{SERVER}"), "work");
    course.write(&format!("in/bob/{SERVER}"), "work");
    course.write("in/LATE_anon_x7Kq_55_server.rs", "work");
    course.write("in/kim_12_56_server.rs", "work");

    course.grade("--term @/term.toml");
    for name in ["Ada_Byron_5", "bob"] {
        assert!(course.notes(name).contains("time of this submission is unknown"), "{name}");
    }
    assert_eq!(course.outcome("anon_x7Kq").late_days, 1);
    assert!(course.needs_a_look().contains("under `arrived`: kim_12\n"));

    // The term file supplies Bob's time, and Moodle's worksheet Ada's.
    course.write_term("arrived = { bob = 2040-01-19T12:00:00Z }");
    let roster = "Identifier,Full name,Grade,Last modified (submission)\n\
                  Participant 5,Ada Byron,,2040-01-20 12:00\n";
    course.write("roster.csv", roster);
    course.run("--out @/out --table --roster @/roster.csv");
    assert_eq!(["Ada_Byron_5", "bob"].map(|name| course.outcome(name).percent_lost), [20, 10]);
    assert!(!course.needs_a_look().contains("is unknown"));

    // Removing Bob's time removes his penalty, and lists him again.
    course.write_term("");
    course.update_tables();
    assert!(course.outcome("bob").percent_lost == 0 && course.notes("bob").contains("is unknown"));
}

/// In New York, the clocks go back on Sunday, 4 November 2040.
#[test]
fn the_hour_lost_at_the_end_of_daylight_saving_time_is_noted() {
    let notes = |deadline: &str, arrived: &str| {
        let course = Course::new();
        course.write(&format!("in/ada/{SERVER}"), "work");
        course.write_term(&format!("arrived = {{ ada = 2040-{arrived} }}"));
        course.replace_in_term("01-15T23:59:00Z", deadline);
        course.grade("--term @/term.toml");
        assert_eq!(course.outcome("ada").late_days, 2);
        course.notes("ada")
    };

    // Only the first submission is a day later than the student's clock suggests. The second is
    // after midnight anyway, and the clocks do not change in October.
    let saturday = "11-03T23:59:00-04:00";
    assert!(notes(saturday, "11-04T23:30:00-05:00").contains("daylight saving time"));
    assert_eq!(notes(saturday, "11-05T00:30:00-05:00"), "");
    assert_eq!(notes("10-13T23:59:00-04:00", "10-15T00:30:00-04:00"), "");
}

/// Grades Ada's upload to Moodle, whose worksheet has this status and time.
fn grade_moodle_upload(status: &str, time: &str) -> Course {
    let course = Course::new();
    course.write(&format!("in/Ada Byron_5_assignsubmission_file/{SERVER}"), "work");
    let header = "Identifier,Full name,Email address,Status,Grade,Last modified (submission)";
    course.write("roster.csv", format!("{header}\nParticipant 5,Ada Byron,ada@x,{status},,{time}"));
    course.grade("--term @/term.toml --roster @/roster.csv");
    course
}

#[test]
fn an_extension_in_moodle_is_listed_until_the_term_file_has_it() {
    // By the term file, Ada is over four days late. Each of these statuses disagrees with that.
    for status in [
        "Submitted for grading - Extension granted until: 22 January 2040 11:59 PM",
        "Zur Bewertung abgegeben - Verlängert bis: 22. Januar 2040 23:59",
        "Submitted for grading - 3 hours late",
        "Submitted for grading",
    ] {
        let course = grade_moodle_upload(status, "2040-01-20 10:37");
        assert!(course.notes("ada@x").contains("under `extensions`"), "{status}");

        course.write_term("extensions = { 'ada@x' = 7 }");
        course.update_tables();
        assert!(!course.needs_a_look().contains("under `extensions`"), "{status}");
    }

    let agreed =
        grade_moodle_upload("Submitted for grading - 4 days 10 hours late", "2040-01-20 10:37");
    assert_eq!(agreed.notes("ada@x"), "");
}

#[test]
fn an_extension_in_gradescope_is_listed() {
    let course = Course::new();
    course.write(&format!("in/submission_1/{SERVER}"), "work");
    course.write(
        "in/submission_metadata.yml",
        "submission_1:\n  :submitters:\n  - :email: ada@x\n  \
         :created_at: 2040-01-20 08:00:00.1 Z\n",
    );
    course.write(
        "roster.csv",
        "Name,Email,Submission ID,Submission Time,Lateness (H:M:S)\n\
         Ada,ada@x,1,2040-01-20 00:00:00 -0800,00:00:00\n",
    );

    course.grade("--term @/term.toml --roster @/roster.csv");
    assert!(course.notes("ada@x").contains("counts it as on time"));
}

/// In the autograder, the metadata has the student's own due date.
#[test]
fn an_extension_in_the_autograder_is_listed() {
    let course = Course::new();
    course.write(&format!("submission/{SERVER}"), "work");
    course.write(
        "submission_metadata.json",
        r#"{"created_at": "2040-01-20T08:00:00Z",
            "assignment": {"due_date": "2040-01-15T23:59:00Z"},
            "users": [{"email": "ada@x", "assignment": {"due_date": "2040-01-22T23:59:00Z"}}]}"#,
    );

    let grade = "--points @/grade.toml --out @/out --read-only --submission @/submission";
    course.run(grade);
    assert_eq!(course.notes("submission"), "");
    course.run(&format!("{grade} --term @/term.toml"));
    assert!(course.notes("submission").contains("counts it as on time"));
}

/// Moodle's times have no zone, so they are read in that of the deadline, whatever it is.
#[test]
fn local_times_follow_a_corrected_time_zone() {
    let course = grade_moodle_upload("x", "2040-01-15 22:37");
    for zone in ["+09:00", "-04:00"] {
        course.write_term("");
        course.replace_in_term("00Z", &format!("00{zone}"));
        course.update_tables();
        assert_eq!(course.outcome("ada@x").late_days, 0, "{zone}");
    }
}

/// Ada's upload is graded as if an earlier release had read the roster's time `written` as the
/// morning before the deadline.
fn grade_with_misread_time(written: &str) -> Course {
    const AS_READ: &str = "2040-01-15 11:30";
    let course = grade_moodle_upload("x", AS_READ);
    course.pretend_graded("ada@x", 100.0);
    for file in ["roster.csv", "out/ada@x/runs/1/report.json"] {
        course.write(file, course.read(file).replace(AS_READ, written));
    }
    course.replace_in_term("23:59", "18:00");
    course
}

/// Release 0.1.14 skipped the word for PM, which made Ada punctual.
#[test]
fn a_time_that_an_earlier_release_has_misread_is_listed_until_the_staff_supplies_it() {
    const WRITTEN: &str = "2040/01/15 下午 11:30";
    let course = grade_with_misread_time(WRITTEN);
    let is_listed = || {
        course.update_tables();
        course.notes("ada@x").contains("is not understood")
    };
    assert!(is_listed());

    let term = course.read("term.toml");
    course.write("term.toml", format!("{term}arrived = {{ 'ada@x' = 2040-01-15T23:30:00Z }}"));
    assert!(!is_listed());
    assert_eq!(course.outcome("ada@x").late_days, 1);
    course.write("term.toml", term);

    // The grader then treats it like any other time that has changed in the roster.
    course.write("roster.csv", course.read("roster.csv").replace(WRITTEN, "2040-01-15 23:30"));
    assert!(!is_listed());
    assert!(course.needs_a_look().contains("$ cargo lab grade"), "{}", course.needs_a_look());
}

/// The second time can be read today, but release 0.1.14 took its weekday for the month.
#[test]
fn a_misread_time_is_listed_even_if_the_roster_no_longer_has_it() {
    for written in ["2040/01/15 下午 11:30", "2 oct 2040 (mar) 11:30"] {
        let course = grade_with_misread_time(written);
        course.write("roster.csv", course.read("roster.csv").replace(written, ""));

        course.update_tables();
        assert!(course.notes("ada@x").contains("is not understood"), "{written}");
    }
}
