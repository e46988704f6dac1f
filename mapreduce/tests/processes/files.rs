//! What the program does around the lab: encodings, large files, and one job after another.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::process::{Process, folder, output, wait_until};

/// Runs a job with one worker. Returns the lines of its output, and the coordinator's messages.
fn run(folder: &Path, out: &str, app: &str, files: &[&str]) -> (Vec<String>, String) {
    let coordinator = Process::coordinator(folder, out, files);
    Process::start(folder, &["worker", out, app]).succeeds();
    let messages = coordinator.succeeds();
    (output(folder, out), messages)
}

/// The path of the folder is too long for a socket, too.
#[test]
fn a_word_is_the_same_in_each_encoding() {
    let folder = folder("encodings");
    let text = "\u{feff}Köln हिन्दी\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let files: [(&str, Vec<u8>); 5] = [
        ("plain", text.into()),
        ("little", utf16(u16::to_le_bytes)),
        ("big", utf16(u16::to_be_bytes)),
        ("decomposed", "Ko\u{308}ln".into()),
        ("empty", Vec::new()),
    ];
    files.iter().for_each(|(name, bytes)| fs::write(folder.join(name), bytes).unwrap());
    let (lines, _) = run(&folder, &"o".repeat(120), "wc", &files.map(|(name, _)| name));
    assert_eq!(lines, ["Köln 4", "हिन्दी 3"]);
    fs::remove_dir_all(&folder).unwrap();
}

#[test]
fn a_file_that_is_no_text_is_rejected_by_name() {
    let folder = folder("no-text");
    let files: [(&str, &[u8], &str); 4] = [
        ("latin", b"a\nK\xf6ln", "latin: line 2 is not UTF-8"),
        ("packed", b"\x1f\x8b\x08\0", "packed: line 1 is not UTF-8"),
        ("unmarked", b"w\0o\0", "unmarked: has zero bytes"),
        ("cut", b"\xff\xfew\0o", "cut: it begins like UTF-16"),
    ];
    for (name, bytes, expected) in files {
        fs::write(folder.join(name), bytes).unwrap();
        let error = Process::start(&folder, &["coordinator", "out", name]).fails();
        assert!(error.contains(expected), "{error}");
        assert_eq!(fs::read_dir(folder.join("out")).unwrap().count(), 0);
    }
    fs::remove_dir_all(&folder).unwrap();
}

/// 1 MiB is not a multiple of the line length, so splitting the file there would split a word.
#[test]
fn a_large_file_is_mapped_in_pieces_and_only_the_output_remains() {
    let folder = folder("large");
    let word = "w".repeat(999);
    fs::write(folder.join("large"), format!("{word}\n").repeat(2500)).unwrap();
    let (lines, messages) = run(&folder, "counts", "wc", &["large"]);
    assert_eq!(lines, [format!("{word} 2500")]);
    assert!(messages.contains("3 of 3 pieces mapped, 10 of 10 files written"), "{messages}");
    assert_eq!(fs::read_dir(folder.join("counts")).unwrap().count(), 10);
    let (lines, _) = run(&folder, "index", "indexer", &["large"]);
    let path = folder.canonicalize().unwrap().join("large");
    assert_eq!(lines, [format!("{word} 1 {}", path.display())]);
    fs::remove_dir_all(&folder).unwrap();
}

/// The worker's piece is a named pipe, so the test decides how long its task takes.
#[test]
fn a_worker_of_an_interrupted_job_stays_out_of_the_next_one() {
    let folder = folder("next-job");
    fs::write(folder.join("old"), "old").unwrap();
    fs::write(folder.join("new"), "new").unwrap();
    let first = Process::coordinator(&folder, "out", &["old"]);
    let mut entries = fs::read_dir(folder.join("out")).unwrap().map(|it| it.unwrap().path());
    let piece = entries.find(|path| path.is_dir()).unwrap().join("input-0");
    fs::remove_file(&piece).unwrap();
    assert!(Command::new("mkfifo").arg(&piece).status().unwrap().success());
    let late = Process::start(&folder, &["worker", "out", "wc"]);
    let opened = labrt::spawn(move || fs::OpenOptions::new().write(true).open(piece).unwrap());
    wait_until("the worker's task", || opened.is_finished());
    let mut pipe = opened.join().unwrap();
    drop(first);
    fs::remove_file(folder.join("out/mr-socket")).unwrap();
    let second = Process::coordinator(&folder, "out", &["new"]);
    std::io::Write::write_all(&mut pipe, b"old").unwrap();
    drop(pipe);
    assert!(late.succeeds().contains("The job has ended"));
    Process::start(&folder, &["worker", "out", "wc"]).succeeds();
    second.succeeds();
    assert_eq!(output(&folder, "out"), ["new 1"]);
    fs::remove_dir_all(&folder).unwrap();
}

/// Nobody listens on the socket of an interrupted job. A new coordinator refuses to start, and
/// [`Process::coordinator`] must not mistake the old file for a coordinator that is ready.
#[test]
#[should_panic(expected = "has files of another job")]
fn a_socket_file_is_not_a_running_coordinator() {
    let folder = folder("stale-socket");
    fs::write(folder.join("input"), "word").unwrap();
    drop(Process::coordinator(&folder, "out", &["input"]));

    Process::coordinator(&folder, "out", &["input"]);
}
