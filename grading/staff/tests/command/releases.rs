//! The grader notices that a class has received its handout from another release.

use std::fs;

use crate::course::{Course, SERVER};
use crate::{command, text};

#[test]
fn students_with_a_handout_of_another_release_are_listed() {
    let course = Course::with_our_labs();
    // The handout has more labs than the grader's, which makes it no other release.
    let mut handout = command(&["handout", "--labs", "2-4", "--out"]);
    let output = handout.arg(course.path("labs")).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let origin = course.read(&format!("labs/{}", handout::ORIGIN));
    let (options, _) = origin.split_once("release = ").unwrap();
    for (name, origin) in [
        ("ada", origin.clone()),
        ("bob", format!("{options}release = '0.3.0-00000000'")),
        ("cid", format!("{options}release = '0.3.0-11111111'")),
        ("dan", "no record".to_owned()),
    ] {
        course.write(&format!("in/{name}/{SERVER}"), "work");
        course.write(&format!("in/{name}/{}", handout::ORIGIN), origin);
    }
    course.write(&format!("in/eve/{SERVER}"), "work");

    let assert_listed = || {
        let list = course.needs_a_look();
        let remarks: Vec<&str> = list.lines().filter(|line| line.contains("of release")).collect();
        let [first, second] = remarks[..] else { panic!("{list}") };
        assert!(first.contains("release 0.3.0-00000000,") && first.contains(": bob."), "{first}");
        assert!(
            second.contains("release 0.3.0-11111111,") && second.contains(": cid."),
            "{second}"
        );

        for name in ["ada", "bob", "cid", "dan", "eve"] {
            let page = course.read(&format!("out/{name}/index.html"));
            assert_eq!(page.contains("another release"), ["bob", "cid"].contains(&name), "{page}");
        }
    };
    course.grade("");
    assert_listed();

    // The results remember it.
    fs::remove_file(course.path("out/needs-a-look.txt")).unwrap();
    course.update_tables();
    assert_listed();
}
