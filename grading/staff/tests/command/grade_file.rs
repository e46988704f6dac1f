//! Grade files that load, but would give wrong points.

use crate::course::Course;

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
