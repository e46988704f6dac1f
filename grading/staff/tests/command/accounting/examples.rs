//! Cases of lab 2 that the generated uploads lack.

use super::{LAB_2, MISSING, NOT_GRADED, listed, paragraph, tar_of, write_files};
use crate::course::LAB_2_FILES;
use crate::environment::has_git;
use crate::repository::{History, LOCK};

/// The students share one command, because most of its time goes into making the handout.
#[test]
fn unusual_files_are_named() {
    if !has_git() {
        return;
    }
    let course = LAB_2.course();
    for name in ["rar", "link", "many", "names"] {
        write_files(&course, &format!("in/{name}"), &LAB_2.work());
    }
    course.write("in/rar/fix.rar", "Rar!");
    std::os::unix::fs::symlink("lock.rs", course.path("in/link/kvsrv/src/own.rs")).unwrap();
    for file in ["lock.rs (1)", "lock.rs~", "notes.rst"] {
        course.write(&format!("in/names/{file}"), "// other");
    }
    for number in 100..203 {
        course.write(&format!("in/many/{number}.rs"), "// scratch");
    }

    // Canvas numbers the second of lab 2's two clerks like a second attempt.
    course.write("in/clerks_1_1_clerk.rs", "// kvapi");
    course.write("in/clerks_1_2_clerk-1.rs", "// kvsrv");

    // The punctual commit lacks the lock, and the folder has a file that was never committed.
    let history = History::new(&course, "git");
    for file in LAB_2_FILES.into_iter().filter(|file| *file != LOCK) {
        history.write(file, "// work");
    }
    history.work(14, "// work").commit(20, LOCK, "// work").write("lock.rs", "// corrected");

    course.grade("--term @/term.toml");
    assert_eq!(listed(&course, "rar", NOT_GRADED), ["fix.rar (not unpacked)"]);
    assert_eq!(listed(&course, "names", NOT_GRADED), ["lock.rs (1)"]);
    assert_eq!(listed(&course, "link", NOT_GRADED), ["kvsrv/src/own.rs"]);
    assert_eq!(listed(&course, "many", NOT_GRADED)[99..], ["199.rs and 3 more"]);

    assert_eq!(listed(&course, "clerks_1", NOT_GRADED), ["clerks_1_1_clerk.rs"]);
    assert!(paragraph(&course, "clerks_1").contains("kvapi/src/clerk.rs and kvsrv/src/clerk.rs"));

    assert_eq!(listed(&course, "git", NOT_GRADED), ["lock.rs"]);
    assert_eq!(listed(&course, "git", MISSING), [LOCK]);
    assert!(paragraph(&course, "git").contains("This concerns only commit"));

    // Only the student hears of an optional file.
    assert!(course.read("out/rar/index.html").contains("have to change: kvsrv/src/lib.rs."));
    assert!(!course.needs_a_look().contains("lib.rs"));
}

#[test]
fn a_note_stays_until_its_advice_is_followed() {
    let course = LAB_2.course();
    for name in ["ada", "bob"] {
        course.write(&format!("in/{name}/labs.tar"), tar_of(&LAB_2.work()));
        course.write(&format!("in/{name}/lock.rs"), "// corrected");
    }
    course.grade("");
    course.pretend_graded("ada", 60.0);
    course.update_tables();
    assert_eq!(listed(&course, "ada", NOT_GRADED), ["lock.rs"]);

    // The staff repairs only Bob's submission.
    std::fs::remove_dir_all(course.path("in/bob")).unwrap();
    course.write_whole_lab("in/bob", "// corrected");
    assert!(course.grade("--new").contains("ada: 60.00 of"));
    assert_eq!(listed(&course, "ada", NOT_GRADED), ["lock.rs"]);
    assert_eq!(paragraph(&course, "bob"), "");
}
