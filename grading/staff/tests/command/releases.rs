//! The grader notices that a class has received its handout from another release.

use std::fs;

use crate::course::{Course, SERVER};
use crate::{command, text};

#[test]
fn students_with_a_handout_of_another_release_are_listed() {
    let course = Course::new();
    // The handout has more labs than the grader's, which makes it no other release.
    let mut handout = command(&["handout", "--labs", "2-4", "--out"]);
    let output = handout.arg(course.path("labs")).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let origin = course.read(&format!("labs/{}", handout::ORIGIN));
    let (options, _) = origin.split_once("release = ").unwrap();
    for (name, origin) in [
        ("ada", origin.clone()),
        ("bob", format!("{options}release = '0.3.0-00000000'")),
        ("cid", options.to_owned()),
        ("dan", "no record".to_owned()),
    ] {
        course.write(&format!("in/{name}/{SERVER}"), "work");
        course.write(&format!("in/{name}/{}", handout::ORIGIN), origin);
    }
    course.write(&format!("in/eve/{SERVER}"), "work");

    let assert_listed = || {
        let list = course.needs_a_look();
        let remarks: Vec<&str> = list.lines().filter(|line| line.contains("of release")).collect();
        let [unnamed, named] = remarks[..] else { panic!("{list}") };
        assert!(unnamed.contains("release 0.2.0,") && unnamed.contains(": cid."), "{unnamed}");
        assert!(named.contains("release 0.3.0-00000000,") && named.contains(": bob."), "{named}");
    };
    course.grade("");
    assert_listed();

    // The results remember it.
    fs::remove_file(course.path("out/needs-a-look.txt")).unwrap();
    course.update_tables();
    assert_listed();
}
