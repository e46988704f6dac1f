//! Grade files that load, but would give wrong points or are not safe to grade with.

use crate::course::Course;
use crate::text;

#[test]
fn doubtful_settings_are_listed_until_the_class_is_graded_without_them() {
    let course = Course::new();
    course.write_whole_lab("in/ada", "fn f() { std::time::Instant::now(); }");
    let sound = course.read("grade.toml");
    course.write("grade.toml", format!("{sound}[price]\nclocks = inf\n[limits]\ncpu_s = 0\n"));

    let printed = course.grade("");
    course.update_tables();
    for setting in ["`clocks = inf`", "`cpu_s = 0`"] {
        assert!(printed.contains(&format!("warning: The grade file has {setting}")), "{printed}");
        assert!(course.needs_a_look().contains(setting));
    }

    course.write("grade.toml", sound);
    course.grade("--new");
    assert!(!course.needs_a_look().contains("The grade file has"));
}

/// A report of release 0.1 does not say which defaults it was graded under.
#[test]
fn a_grading_is_repeated_under_its_own_defaults() {
    let course = Course::new();
    course.write_whole_lab("in/ada", "fn f() {}");
    course.grade("");
    course.run("--again ada --out @/out --read-only");
    let mut report = course.report("ada");
    assert_eq!(report["defaults"], "0.2");

    report.as_object_mut().unwrap().remove("defaults");
    course.write("out/ada/runs/2/report.json", report.to_string());
    course.run("--again ada --out @/out --read-only");
    assert!(course.read("out/ada/runs/3/report.json").contains(r#""defaults": "0.1""#));
}

#[test]
fn a_rule_that_guards_the_key_cannot_have_a_price() {
    let course = Course::new();
    course.write_whole_lab("in/ada", "fn f() {}");
    let sound = course.read("grade.toml");

    let rules = "unsafe build-script include path processes environment files network hooks hidden \
                 unreadable";
    for rule in rules.split(' ') {
        course.write("grade.toml", format!("{sound}[price]\n{rule} = 5\n"));
        let mut command =
            course.command("--points @/grade.toml --out @/out --read-only --submission @/in/*");
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{rule}");
        assert!(text(&output).contains(&format!("`{rule}` cannot have a price")), "{rule}");
    }
}
