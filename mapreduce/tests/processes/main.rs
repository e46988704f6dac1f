//! Runs jobs as a user does: with real processes and real files, and outside the simulator.
//!
//! The commands are `mapreduce coordinator FOLDER FILES...` and `mapreduce worker FOLDER APP`. A
//! test removes its folder only if it passes, so you can inspect the files after a failure.

mod files;
mod process;

use std::fs;

use process::{Exit, Process, empty_folder, output_lines};

/// The workers share no memory here, so they must agree on everything through RPCs and files.
#[test]
fn three_workers_are_three_processes_1() {
    let folder = empty_folder("job");
    fs::write(folder.join("a.txt"), "to be or not to be\n").unwrap();
    fs::write(folder.join("b.txt"), "to be, that is \"the question\"").unwrap();

    let coordinator = Process::start_coordinator(&folder, "out", &["a.txt", "b.txt"]);
    let workers: Vec<Process> =
        (0..3).map(|_| Process::start(&folder, &["worker", "out", "wc"])).collect();
    for worker in workers {
        // On a busy machine, the other workers may finish the job before this one has started.
        let Exit { has_succeeded, stderr } = worker.wait();
        let was_too_late =
            stderr.contains("no coordinator runs in") && !folder.join("out/mr-socket").exists();
        assert!(has_succeeded || was_too_late, "{stderr}");
    }
    coordinator.expect_success();

    let expected = ["be 3", "is 1", "not 1", "or 1", "question 1", "that 1", "the 1", "to 3"];
    assert_eq!(output_lines(&folder, "out"), expected);

    // A second job must not overwrite the output.
    let again = Process::start(&folder, &["coordinator", "out", "a.txt"]).expect_failure();
    assert!(again.contains("has files of another job"), "{again}");
    fs::remove_dir_all(&folder).unwrap();
}

/// A wrong command line fails with a message that says what is wrong.
#[test]
fn mistakes_are_named_1() {
    let folder = empty_folder("mistakes");
    let error_of = |arguments: &[&str]| Process::start(&folder, arguments).expect_failure();

    let no_file = error_of(&["coordinator", ".", "nowhere.txt"]);
    assert!(no_file.contains("nowhere.txt") && no_file.contains("No such file"), "{no_file}");

    let no_coordinator = error_of(&["worker", ".", "wc"]);
    assert!(no_coordinator.contains("no coordinator runs in"), "{no_coordinator}");

    let unknown_app = error_of(&["worker", ".", "sort"]);
    assert!(unknown_app.contains("wc, indexer"), "{unknown_app}");
    fs::remove_dir_all(&folder).unwrap();
}
