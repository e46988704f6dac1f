//! No option that names an output replaces a file of another kind.

use crate::course::{Course, SERVER};
use crate::{command, text};

const PRECIOUS: &str = "{\"theme\": \"dark\"}\n";

#[test]
fn the_grader_refuses_to_replace_other_files() {
    let submit = "--submission @/in/ada";
    for (file, options) in [
        ("in/ada/pictures/design.png", format!("--read-only {submit} --out @/in")),
        ("editor/settings.json", format!("--read-only {submit} --out @/editor")),
        ("notes.txt", format!("--read-only {submit} --out @/notes.txt")),
        ("notes.txt", format!("--read-only {submit} --out @/out --csv @/notes.txt")),
        ("mine/grade/notes.txt", "--prepare --out @/out --build @/mine".into()),
        (
            "mine/ada.git/notes.txt",
            "--read-only --out @/out --roster @/urls --collect @/mine".into(),
        ),
    ] {
        let course = Course::new();
        course.write(&format!("in/ada/{SERVER}"), "work");
        course.write("urls", format!("login,repository\nada,{}\n", course.url("ada")));
        course.write(file, PRECIOUS);

        let mut grade = course.command(&format!("--points @/grade.toml {options}"));
        let output = grade.output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{options}: {}", text(&output));
        assert_eq!(course.read(file), PRECIOUS, "{options}");
    }
}

#[test]
fn the_other_commands_refuse_to_replace_other_files() {
    let course = Course::new();
    course.write("mine/README.md", PRECIOUS);
    for (words, path) in [
        ("handout --out", "mine"),
        ("handout --out", "mine/README.md"),
        ("handout --update", "mine"),
        ("bench --record yes --history", "mine/README.md"),
    ] {
        let mut staff = command(&Vec::from_iter(words.split(' ')));
        let output = staff.arg(course.path(path)).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{words}: {}", text(&output));
        assert_eq!(course.read("mine/README.md"), PRECIOUS, "{words}");
    }
}
