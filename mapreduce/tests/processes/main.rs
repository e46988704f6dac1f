//! A job as real processes, over real files.

mod files;
mod process;

use std::fs;

use process::{Process, folder, output};

#[test]
fn three_workers_are_three_processes_1() {
    let folder = folder("job");
    fs::write(folder.join("a.txt"), "to be or not to be\n").unwrap();
    fs::write(folder.join("b.txt"), "to be, that is \"the question\"").unwrap();
    let coordinator = Process::coordinator(&folder, "out", &["a.txt", "b.txt"]);
    for worker in [(); 3].map(|()| Process::start(&folder, &["worker", "out", "wc"])) {
        // On a busy machine, the other workers may finish the job before this one has started.
        let (has_succeeded, messages) = worker.end();
        let was_too_late =
            messages.contains("no coordinator runs in") && !folder.join("out/mr-socket").exists();
        assert!(has_succeeded || was_too_late, "{messages}");
    }
    coordinator.succeeds();
    let expected = ["be 3", "is 1", "not 1", "or 1", "question 1", "that 1", "the 1", "to 3"];
    assert_eq!(output(&folder, "out"), expected);
    // The folder now has the files of a job.
    let again = Process::start(&folder, &["coordinator", "out", "a.txt"]).fails();
    assert!(again.contains("has files of another job"), "{again}");
    fs::remove_dir_all(&folder).unwrap();
}

#[test]
fn mistakes_are_named_1() {
    let folder = folder("mistakes");
    let error = |arguments: &[&str]| Process::start(&folder, arguments).fails();
    let no_file = error(&["coordinator", ".", "nowhere.txt"]);
    assert!(no_file.contains("nowhere.txt") && no_file.contains("No such file"), "{no_file}");
    let nobody = error(&["worker", ".", "wc"]);
    assert!(nobody.contains("no coordinator runs in"), "{nobody}");
    assert!(error(&["worker", ".", "sort"]).contains("wc, indexer"));
    fs::remove_dir_all(&folder).unwrap();
}
