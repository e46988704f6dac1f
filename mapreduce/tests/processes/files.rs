//! Tests of how the `mapreduce` program handles real files: their encodings, large ones that it
//! cuts into *pieces* for the map tasks, and the leftovers of an interrupted job.
//!
//! A test removes its folder only if it passes, so that you can inspect the files after a failure.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{OUTPUT_FILES, Process, empty_folder, output_lines, wait_until};

/// The results of a job.
struct Finished {
    /// The lines of all output files, sorted.
    lines: Vec<String>,
    /// What the coordinator has printed about its progress.
    messages: String,
}

/// Runs a job with one worker. The input `files` and the job's folder `out` are inside `folder`.
fn run_job(folder: &Path, out: &str, app: &str, files: &[&str]) -> Finished {
    let coordinator = Process::start_coordinator(folder, out, files);
    Process::start(folder, &["worker", out, app]).expect_success();
    let messages = coordinator.expect_success();
    Finished { lines: output_lines(folder, out), messages }
}

/// The text begins with a byte order mark, and both of its words have accents or other marks.
#[test]
fn a_word_is_the_same_in_each_encoding() {
    let folder = empty_folder("encodings");
    let text = "\u{feff}Köln हिन्दी\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let files: [(&str, Vec<u8>); 5] = [
        ("plain", text.into()),
        ("little", utf16(u16::to_le_bytes)),
        ("big", utf16(u16::to_be_bytes)),
        ("decomposed", "Ko\u{308}ln".into()),
        ("empty", Vec::new()),
    ];
    for (name, bytes) in &files {
        fs::write(folder.join(name), bytes).unwrap();
    }

    // The job must also work in a folder whose path exceeds the 107 bytes that a socket allows.
    let long_name = "o".repeat(120);
    let job = run_job(&folder, &long_name, "wc", &files.map(|(name, _)| name));
    assert_eq!(job.lines, ["Köln 4", "हिन्दी 3"]);
    fs::remove_dir_all(&folder).unwrap();
}

/// The error must name the file and its problem, and the failed job must leave nothing behind.
#[test]
fn a_file_that_is_no_text_is_rejected_by_name() {
    let folder = empty_folder("no-text");
    let check_rejected = |name: &str, bytes: &[u8], expected: &str| {
        fs::write(folder.join(name), bytes).unwrap();
        let error = Process::start(&folder, &["coordinator", "out", name]).expect_failure();
        assert!(error.contains(expected), "{error}");
        assert_eq!(fs::read_dir(folder.join("out")).unwrap().count(), 0);
    };

    // Latin-1, and the header of a gzip file.
    check_rejected("latin", b"a\nK\xf6ln", "latin: line 2 is not UTF-8");
    check_rejected("packed", b"\x1f\x8b\x08\0", "packed: line 1 is not UTF-8");

    // UTF-16 without its byte order mark, and without its last byte.
    check_rejected("unmarked", b"w\0o\0", "unmarked: has zero bytes");
    check_rejected("cut", b"\xff\xfew\0o", "cut: it begins like UTF-16");
    fs::remove_dir_all(&folder).unwrap();
}

/// Cutting a file into pieces of about 1 MiB must not change the result of either application.
#[test]
fn a_large_file_is_mapped_in_pieces_and_only_the_output_remains() {
    /// 1 MiB is not a multiple of this, so cutting exactly there would split a word.
    const LINE_BYTES: usize = 1000;
    /// Enough for three pieces.
    const LINES: usize = 2500;

    let folder = empty_folder("large");
    let word = "w".repeat(LINE_BYTES - "\n".len());
    fs::write(folder.join("large"), format!("{word}\n").repeat(LINES)).unwrap();

    // The counts of the pieces add up.
    let Finished { lines, messages } = run_job(&folder, "counts", "wc", &["large"]);
    assert_eq!(lines, [format!("{word} {LINES}")]);
    assert!(messages.contains("3 of 3 pieces mapped, 10 of 10 files written"), "{messages}");
    assert_eq!(fs::read_dir(folder.join("counts")).unwrap().count(), OUTPUT_FILES);

    // The index lists the original file once, and not its pieces.
    let Finished { lines, .. } = run_job(&folder, "index", "indexer", &["large"]);
    let path = folder.canonicalize().unwrap().join("large");
    assert_eq!(lines, [format!("{word} 1 {}", path.display())]);
    fs::remove_dir_all(&folder).unwrap();
}

/// Replaces the first piece of the job in `job_folder` with a named pipe, and returns its path.
fn replace_piece_with_pipe(job_folder: &Path) -> PathBuf {
    let mut entries = fs::read_dir(job_folder).unwrap().map(|entry| entry.unwrap().path());
    let hidden_folder = entries.find(|path| path.is_dir()).unwrap();

    let piece = hidden_folder.join("input-0");
    fs::remove_file(&piece).unwrap();
    assert!(Command::new("mkfifo").arg(&piece).status().unwrap().success());
    piece
}

/// The worker's piece is a named pipe, so the test decides how long its task takes.
#[test]
fn a_worker_of_an_interrupted_job_stays_out_of_the_next_one() {
    let folder = empty_folder("next-job");
    fs::write(folder.join("old"), "old").unwrap();
    fs::write(folder.join("new"), "new").unwrap();

    // Hold a worker in its map task. Opening the pipe blocks until the worker has opened it too.
    let old_coordinator = Process::start_coordinator(&folder, "out", &["old"]);
    let piece = replace_piece_with_pipe(&folder.join("out"));
    let old_worker = Process::start(&folder, &["worker", "out", "wc"]);
    let opened = labrt::spawn(move || fs::OpenOptions::new().write(true).open(piece).unwrap());
    wait_until("the worker's task", || opened.is_finished());
    let mut pipe = opened.join().unwrap();

    // Kill the coordinator, and start another job in the same folder.
    drop(old_coordinator);
    fs::remove_file(folder.join("out/mr-socket")).unwrap();
    let new_coordinator = Process::start_coordinator(&folder, "out", &["new"]);

    // Let the old worker continue. It must notice that its job is gone.
    pipe.write_all(b"old").unwrap();
    drop(pipe);
    assert!(old_worker.expect_success().contains("The job has ended"));

    // The new job's output has no trace of the old input.
    Process::start(&folder, &["worker", "out", "wc"]).expect_success();
    new_coordinator.expect_success();
    assert_eq!(output_lines(&folder, "out"), ["new 1"]);
    fs::remove_dir_all(&folder).unwrap();
}

/// Nobody listens on the socket of an interrupted job. A new coordinator refuses to start, and
/// [`Process::start_coordinator`] must not mistake the old file for a coordinator that is ready.
#[test]
#[should_panic(expected = "has files of another job")]
fn a_socket_file_is_not_a_running_coordinator() {
    let folder = empty_folder("stale-socket");
    fs::write(folder.join("input"), "word").unwrap();
    drop(Process::start_coordinator(&folder, "out", &["input"]));

    Process::start_coordinator(&folder, "out", &["input"]);
}
