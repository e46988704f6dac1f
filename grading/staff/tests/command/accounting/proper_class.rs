//! Students who submit properly get no note on their files, so that the staff's list stays short.

use handout::{Asked, Plan, Track};

use super::{
    Files, GradeFile, LAB_2, Lab, SHIPPED_LABS, add_to_export, tar_of, write_files, zip_of,
};
use crate::course::Course;
use crate::environment::has_git;
use crate::repository::History;

/// The number of cases in [`submit`].
const WAYS_TO_SUBMIT: u64 = 7;

/// Assignments that leave some stubs of their folders for later.
const PARTIAL_LABS: [Lab; 3] = [
    Lab {
        grade_file: GradeFile::Text(
            "track = 'rules'\nlabs = '3'\nitem = [{ tests = '3a', points = 1 }]",
        ),
        files: &[
            "raft/core/src/consensus/candidate.rs",
            "raft/core/src/consensus/follower.rs",
            "raft/core/src/consensus/leader.rs",
            "raft/core/src/consensus/mod.rs",
            "raft/core/src/consensus/quorum.rs",
        ],
    },
    Lab {
        grade_file: GradeFile::Text(
            "labs = '4,kv3'\nsolved = '2-4a'\nitem = [{ tests = '4b', points = 1 }]",
        ),
        files: &[
            "kvraft/src/versioned/clerk.rs",
            "kvraft/src/versioned/machine.rs",
            "kvraft/src/versioned/server.rs",
        ],
    },
    Lab {
        grade_file: GradeFile::Text(
            "labs = '4c'\nsolved = '2-4b'\nitem = [{ tests = '4c', points = 1 }]",
        ),
        files: &["rsm/src/lib.rs", "rsm/src/reader.rs"],
    },
];

#[test]
fn no_way_of_submitting_properly_is_listed() {
    if !has_git() {
        return;
    }
    let mut handout = Files::new();
    handout.insert("kvapi/src/lib.rs".into(), "// of an earlier release".into());
    handout.insert("shardkv/src/clerk.rs".into(), "// another lab".into());
    handout.insert("events/Cargo.toml".into(), "[package]\nname = \"events\"".into());
    handout.insert("events/src/lib.rs".into(), "// a crate that has moved since".into());
    assert_class_is_not_listed(&LAB_2, &handout, WAYS_TO_SUBMIT);
}

#[test]
#[ignore = "endurance"]
fn a_proper_class_of_200_is_not_listed_in_any_assignment() {
    if !has_git() {
        return;
    }
    let course_track = handout_of_all_labs(Track::Course);
    let rules_track = handout_of_all_labs(Track::Rules);
    for lab in SHIPPED_LABS.iter().chain(&PARTIAL_LABS) {
        let is_rules_track = lab.grade_file.text().starts_with("track = 'rules'");
        assert_class_is_not_listed(
            lab,
            if is_rules_track { &rules_track } else { &course_track },
            200,
        );
    }

    // The track makes no difference to lab 2, so its grade file names none.
    assert_class_is_not_listed(&LAB_2, &rules_track, WAYS_TO_SUBMIT);
}

/// The handout of a student who has worked on every lab.
fn handout_of_all_labs(track: Track) -> Files {
    let root = handout::root().unwrap();
    let labs = handout::names(&root, "1-kv3").unwrap();
    let plan = Plan::new(&root, Asked { track, labs, solved: Vec::new() }).unwrap();

    let mut files = Files::new();
    for (path, file) in &plan.files {
        let work = if plan.is_editable(path) { "// begun\n" } else { "" };
        files.insert(path.display().to_string(), [&file.bytes, work.as_bytes()].concat());
    }
    files
}

/// A whole `handout` is large, so it is sent only once in each way. The other students send just
/// the files that they had to write.
fn assert_class_is_not_listed(lab: &Lab, handout: &Files, students: u64) {
    let course = lab.course();
    for number in 0..students {
        let mut files = if number < WAYS_TO_SUBMIT { handout.clone() } else { Files::new() };
        files.extend(lab.work());
        add_personal_touches(&mut files, lab, number);
        submit(&course, number, &files);
    }
    let printed = course.grade("");
    assert_eq!(printed.matches(": not tested yet").count() as u64, students, "{printed}");
    assert!(course.path("out/s2").exists(), "the export was taken for a student");

    // Some entries appear only below full points.
    for name in printed.lines().filter_map(|line| line.strip_suffix(": not tested yet")) {
        course.pretend_graded(name, 0.5);
    }
    course.update_tables();

    // The list says only which of two different attempts counts.
    let list = course.needs_a_look();
    for note in list.lines().filter(|line| line.starts_with(' ')) {
        assert!(note.contains("The newest attempt is graded"), "{:?}: {note}", lab.files);
    }
    assert!(!course.path("out/s0/submission/Makefile").exists());
}

/// Adds files that are not graded. Some students leave a file unfinished, or make it a folder.
fn add_personal_touches(files: &mut Files, lab: &Lab, number: u64) {
    let first = lab.files[0];
    let (crate_folder, _) = first.split_once("/src/").unwrap();
    files.insert(format!("{crate_folder}/tests/mine.rs"), "// a test".into());
    files.insert("Makefile".into(), "test:\n\ttrue\n".into());
    files.insert("run.log.gz".into(), "a log".into());
    files.insert("figures.zip".into(), zip_of(&Files::from([("a.png".into(), Vec::new())])));

    if number.is_multiple_of(3) {
        files.insert(first.into(), "fn unfinished() { todo!() }\r\n".into());
    } else if files.remove("kvsrv/src/lock.rs").is_some() {
        files.insert("kvsrv/src/lock/mod.rs".into(), "mod lock_state;".into());
        files.insert("kvsrv/src/lock/lock_state.rs".into(), "// declared".into());
        files.insert("kvsrv/src/backoff.rs".into(), "// not declared yet".into());
    }
}

fn submit(course: &Course, number: u64, files: &Files) {
    let name = format!("s{number}");
    match number % WAYS_TO_SUBMIT {
        0 => write_files(course, &format!("in/{name}/labs"), files),
        1 => course.write(&format!("in/{name}_1_assignsubmission_file/labs.tar"), tar_of(files)),
        2 => {
            let folder = add_to_export(course, "in/assignment_5_export", &name, number);
            write_files(course, &folder, files);
        }
        // The same work twice, and a report.
        3 => {
            course.write(&format!("in/{name}_1_10_labs.tar"), tar_of(files));
            course.write(&format!("in/{name}_1_11_labs.zip"), zip_of(files));
            course.write(&format!("in/{name}_1_12_report.pdf"), "%PDF");
        }
        4 => {
            let draft = files.keys().map(|path| (path.clone(), "// draft".into())).collect();
            course.write(&format!("in/{name}@x_1_handin.tar"), tar_of(&draft));
            course.write(&format!("in/{name}@x_2_handin.tar"), tar_of(files));
        }
        // The last commit removes a scratch file.
        5 => {
            let history = History::new(course, &name);
            write_files(course, &history.folder, files);
            history.commit(10, "scratch.rs", "// scratch").git(11, "rm scratch.rs");
            history.git(11, "commit --message=x").git(11, "tag lab2");
        }
        // The folder still has the archive that was made of it.
        _ => {
            write_files(course, &format!("in/{name}"), files);
            course.write(&format!("in/{name}/labs.tar"), tar_of(files));
        }
    }
}
