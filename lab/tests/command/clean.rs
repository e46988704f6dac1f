//! `make clean`, in a small workspace with the real cargo.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use tempfile::TempDir;

use super::{ERROR, PASS, assert_result, text};

const CHECKOUT: &str = include_str!("../../../Makefile");
const HANDOUT: &str = include_str!("../../handout/data/make/commands.mk");

const SAVED_RUN: &str = "lab/saved/play-1.json";
const OWN_FILES: [&str; 4] = ["src/lib.rs", "seeds.jsonl", "results/class.csv", "key"];

/// A package with our scripts, and some files of its user.
struct Project {
    folder: TempDir,
}

impl Project {
    fn with(makefile: &str) -> Project {
        let project = Project { folder: tempfile::tempdir().unwrap() };
        project.write("Makefile", &makefile.replace("\r\n", "\n"));
        project.write("Cargo.toml", "[workspace]\n[package]\nname = 'one'\nedition = '2024'\n");
        project.write("solutions/a.rs", "");
        for script in ["scripts/clean", "lab/clean.sh"] {
            project.write(script, "");
            // A file that this process writes could still be open in the child of another test.
            let original = rig::package_folder().join("..").join(script);
            rig::succeeds(Command::new("install").arg(original).arg(project.path(script)));
        }
        for file in OWN_FILES {
            project.write(file, "// mine");
        }
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    /// Runs a program with these folders for cargo's results and its intermediate files.
    fn run(&self, words: [&str; 2], target: &str, build: &str) -> Output {
        let mut command = Command::new(words[0]);
        command.arg(words[1]).current_dir(self.folder.path()).env_remove("MAKEFLAGS");
        command.env_remove("MAKELEVEL").env_remove("CARGO_TERM_QUIET");
        command.env("CARGO_TARGET_DIR", target).env("CARGO_BUILD_BUILD_DIR", build);
        command.output().unwrap()
    }

    fn make_clean(&self) -> Output {
        self.run(["make", "clean"], "target", "target")
    }
}

#[test]
fn builds_are_deleted_wherever_they_are_and_the_users_files_stay() {
    if !rig::is_installed("make") {
        return;
    }
    for makefile in [CHECKOUT, HANDOUT] {
        let project = Project::with(makefile);
        assert_result(&project.run([env!("CARGO"), "check"], "out", "build"), PASS, "Finished");
        project.write("target/gallery/Cargo.toml", "");

        assert_result(&project.run(["make", "clean"], "out", "build"), PASS, "Removed");
        for folder in ["out", "build", "target"] {
            assert!(!project.path(folder).exists(), "{folder} is left");
        }
        for file in OWN_FILES {
            assert!(project.path(file).exists(), "{file} is gone");
        }
    }
}

#[test]
fn the_saved_runs_of_the_playground_stay() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(HANDOUT);
    assert_result(&project.run([env!("CARGO"), "check"], "target", "target"), PASS, "Finished");
    project.write(&format!("target/{SAVED_RUN}"), "mine");
    project.write("target/lab/basic_4b-1/run.html", "");

    // The second time, the folder is the one that the first has put back.
    for _ in 0..2 {
        assert_result(&project.make_clean(), PASS, "Your saved runs stay");
        assert_eq!(fs::read_to_string(project.path("target").join(SAVED_RUN)).unwrap(), "mine");
    }
    assert!(!project.path("target/debug").exists());
    assert!(!project.path("target/lab/basic_4b-1").exists());
}

/// The user has saved runs before and after setting `CARGO_TARGET_DIR`, and with the model
/// solutions.
#[test]
fn saved_runs_stay_in_each_target_folder() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(CHECKOUT);
    let folders = ["my out", "target", "target/solutions/target"];
    for folder in folders {
        project.write(&format!("{folder}/{SAVED_RUN}"), folder);
        project.write(&format!("{folder}/debug/a"), "");
    }

    assert_result(&project.run(["make", "clean"], "my out", "my out"), PASS, "Removed");
    for folder in folders {
        assert_eq!(fs::read_to_string(project.path(folder).join(SAVED_RUN)).unwrap(), folder);
        assert!(!project.path(folder).join("debug").exists(), "the build in {folder} is left");
    }
}

#[test]
fn the_model_solutions_leave_the_projects_build_alone() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(HANDOUT);
    project.write(".cargo/environment", "export CARGO_TARGET_DIR=target\n");
    project.write("target/debug/a", "");
    project.write("outer/debug/a", "");

    assert_result(&project.run(["make", "clean"], "outer", "target"), PASS, "Removed");
    assert!(!project.path("target").exists());
    assert!(project.path("outer/debug/a").exists());
}

#[cfg(unix)]
#[test]
fn a_link_to_another_disk_stops_the_command() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(HANDOUT);
    project.write("scratch/thesis.tex", "");
    std::os::unix::fs::symlink("scratch", project.path("target")).unwrap();

    assert_result(&project.make_clean(), ERROR, "Empty scratch yourself");
    assert!(project.path("target/thesis.tex").exists());
}

#[test]
fn work_that_only_the_copy_of_the_solutions_has_stops_the_command() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(CHECKOUT);
    for folder in ["target/solutions", "target/solutions-as-generated"] {
        project.write(&format!("{folder}/test.rs"), "// generated");
        project.write(&format!("{folder}/untouched.rs"), "// generated");
    }

    // A link that was replaced, an edited copy, and new files.
    for name in ["a.rs", "test.rs", "raft/timer.rs", "my notes/.plan", "raft/target/b.txt"] {
        let file = format!("target/solutions/{name}");
        project.write(&file, "// mine");
        assert_result(&project.make_clean(), ERROR, &format!("(1 in all):\n  {file}\n"));
        fs::remove_file(project.path(&file)).unwrap();
    }

    // Nothing is lost with a file that `solutions` has too, or with what cargo has written.
    for file in ["solutions/a.rs", "target/solutions/a.rs"] {
        project.write(file, "// mine");
    }
    project.write("target/solutions/Cargo.lock", "# pruned");
    project.write("target/solutions/target/debug/a", "built");
    assert_result(&project.make_clean(), PASS, "Removed");
    assert!(!project.path("target").exists());
}

#[test]
fn a_students_own_rule_takes_precedence() {
    if !rig::is_installed("make") {
        return;
    }
    let project = Project::with(&format!("{HANDOUT}clean: ; @echo mine\n"));
    project.write("target/a", "");

    assert_eq!(text(&project.make_clean()), "mine\n");
    assert!(project.path("target/a").exists());
}
