//! No option that names an output replaces a file of another kind, and no output is public.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use walkdir::WalkDir;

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

/// The permissions that anything at or below `name` gives to its group and to others.
fn access_of_others(course: &Course, name: &str) -> u32 {
    let entries = WalkDir::new(course.path(name)).into_iter();
    let modes = entries.map(|entry| entry.unwrap().path().metadata().unwrap().permissions().mode());
    modes.fold(0, |all, mode| all | mode) & 0o077
}

fn set_mode(course: &Course, name: &str, mode: u32) {
    fs::set_permissions(course.path(name), Permissions::from_mode(mode)).unwrap();
}

#[test]
fn only_the_owner_can_read_results_and_keys() {
    let course = Course::new();
    course.write(&format!("in/ada/{SERVER}"), "work");
    course.write("key", "0123456789abcdef");
    set_mode(&course, "key", 0o644);

    course.grade("--secret @@/key --csv @/table.csv");
    for name in ["out", "table.csv", "key"] {
        assert_eq!(access_of_others(&course, name), 0, "{name}");
    }

    // An earlier release has left a result open.
    set_mode(&course, "out/ada", 0o755);
    set_mode(&course, "out/by-hand.csv", 0o644);
    course.update_tables();
    assert_eq!(access_of_others(&course, "out"), 0);
}

#[test]
fn a_group_that_may_write_to_the_results_keeps_its_access() {
    let course = Course::new();
    course.write(&format!("in/ada/{SERVER}"), "work");
    fs::create_dir(course.path("out")).unwrap();
    set_mode(&course, "out", 0o775);

    course.grade("");
    course.update_tables();
    assert_eq!(access_of_others(&course, "out/ada"), 0o070);
    assert_eq!(access_of_others(&course, "out/class.csv"), 0o060);
}

#[test]
fn the_recipe_for_a_key_keeps_it_private_and_replaces_none() {
    let page = handout::root().unwrap().join("docs/teaching/first-assignment.md");
    let page = fs::read_to_string(page).unwrap();
    let recipe = page.lines().find(|line| line.contains("openssl rand")).unwrap();
    let course = Course::new();
    let create_key = |key: &str| {
        let script = format!("openssl() {{ echo {key}; }}; {}", recipe.trim().trim_prefix("$ "));
        let mut shell = crate::environment::isolated("sh");
        shell.args(["-c", &script]).current_dir(course.path("")).output().unwrap().status.success()
    };

    assert!(create_key("first") && !create_key("second"));
    assert_eq!(course.read("key"), "first\n");
    assert_eq!(access_of_others(&course, "key"), 0);
}
