//! A handout has only the files that the staff have chosen, whatever else lies in the project.

use std::fs;
use std::path::Path;

use handout::Track;

use crate::git;
use crate::plans::plan;
use crate::project::{CHOSEN, Project, handout_in};

/// What editors, merge tools and people leave beside the sources.
const STRAYS: [&str; 7] = [
    "kvsrv/src/lock.rs~",
    "kvsrv/src/server.rs.orig",
    "kvsrv/src/server_old.rs",
    "kvsrv/src copy/lib.rs",
    "kvsrv/src copy/lock.rs",
    "docs/labs/exam-answers.md",
    "lab/handout/data/course/raft/src/notes.txt",
];

/// A test of the staff's own, the file that it includes, and a page that they have listed.
const ADDITIONS: [(&str, &str); 3] = [
    ("kvsrv/tests/lab/extra/ours.rs", "const TEXT: &str = include_str!(\"../ours.json\");\n"),
    ("kvsrv/tests/lab/ours.json", "{}\n"),
    ("docs/labs/syllabus.md", "# Syllabus\n"),
];

/// A copy of our project, with the strays and the staff's additions.
fn untidy_project() -> Project {
    let project = Project::copy_of_ours();
    handout::write(STRAYS.map(|name| (name, "mod lock;\n")), &project.root()).unwrap();
    handout::write(ADDITIONS, &project.root()).unwrap();
    for (file, line) in
        [("kvsrv/tests/lab/extra/mod.rs", "mod ours;\n"), (CHOSEN, "docs/labs/syllabus.md\n")]
    {
        project.write(file, &(project.read(file) + line));
    }
    project
}

/// Runs `cargo handout` in `project`, and checks what it has written to `labs` and printed.
fn assert_ships_only_the_chosen(project: &Path, options: &[&str], labs: &Path) {
    let output = handout_in(project).args(options).arg(labs).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let printed = String::from_utf8_lossy(&output.stdout);
    let checksums = fs::read_to_string(labs.join(".cargo/provided.txt")).unwrap();
    for stray in STRAYS {
        let shipped = stray.trim_start_matches("lab/handout/data/course/");
        assert!(!labs.join(shipped).exists() && !checksums.contains(shipped), "{stray}");
        assert!(printed.contains(stray), "{stray} is not named: {printed}");
    }
    for (addition, _) in ADDITIONS {
        assert!(labs.join(addition).exists(), "{addition} is missing: {printed}");
    }
}

#[test]
fn stray_files_are_named_and_left_out() {
    let untidy = untidy_project();
    let project = untidy.root();
    let labs = untidy.beside("labs");
    assert_ships_only_the_chosen(&project, &["--labs", "2", "--out"], &labs);

    // Adding everything to git is no choice either.
    if git::is_missing() {
        return;
    }
    for arguments in [["init", "--quiet"], ["add", "--all"]] {
        let output = git::isolated("git").args(arguments).current_dir(&project).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_ships_only_the_chosen(&project, &["--update"], &labs);
}

#[test]
fn every_committed_file_of_a_handout_is_chosen() {
    let root = handout::root().unwrap();
    // Without git, we cannot tell our files from those of the user.
    let listed = git::isolated("git").arg("ls-files").current_dir(&root).output();
    let committed = listed.map(|output| output.stdout).unwrap_or_default();
    let committed = String::from_utf8_lossy(&committed);

    let all = "1-5c,kv3";
    for track in Track::ALL {
        for solved in [None, Some(all)] {
            let mut unchosen = plan(track, all, solved).remove_unchosen(&root).unwrap();
            unchosen.retain(|path| committed.lines().any(|line| path == Path::new(line)));
            assert!(unchosen.is_empty(), "add these to {CHOSEN}, or drop them: {unchosen:?}");
        }
    }
}

#[test]
fn every_listed_file_exists() {
    let root = handout::root().unwrap();
    let list = fs::read_to_string(root.join(CHOSEN)).unwrap();
    for path in list.lines().filter(|line| !line.starts_with('#')) {
        assert!(root.join(path).is_file(), "remove {path} from {CHOSEN}");
    }
}
