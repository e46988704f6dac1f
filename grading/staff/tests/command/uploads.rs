//! No upload keeps the grader from the next student.

use std::io::{Cursor, Write as _};

use zip::write::SimpleFileOptions;

use crate::course::{Course, SERVER};

/// Grades an archive with [`SERVER`] and one further file, and then another student. Returns the
/// report on the archive.
fn grade_with(name: &str, text: &str) -> serde_json::Value {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in [(SERVER, "work"), (name, text)] {
        zip.start_file(name, SimpleFileOptions::default()).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }

    let course = Course::new();
    course.write("in/ada.zip", zip.finish().unwrap().into_inner());
    course.write(&format!("in/zoe/{SERVER}"), "work");
    course.grade("");
    assert_eq!(course.report("zoe")["status"], "unfinished", "{name:.80}");
    course.report("ada")
}

#[test]
fn deeply_nested_code_is_rejected() {
    let report = grade_with("kvsrv/src/lock.rs", &("(".repeat(100_000) + &")".repeat(100_000)));
    assert_eq!(report["status"], "rejected");
    assert_eq!(report["findings"][0]["rule"], "nesting");
}

#[test]
fn deeply_nested_records_are_ignored() {
    let arrays = format!("a = {}", "[".repeat(100_000));
    // This is the deepest table that fits into a file which is parsed.
    let tables =
        format!("{}1{}", format!("{}a={{", "a.".repeat(75)).repeat(26) + "a=", "}".repeat(26));
    for name in ["kvsrv/Cargo.toml", handout::ORIGIN] {
        for text in [&arrays, &arrays[..4000], &tables] {
            assert_eq!(grade_with(name, text)["status"], "unfinished");
        }
    }
}

#[test]
fn a_path_that_cannot_be_written_is_refused() {
    for (name, problem) in [
        (format!("{}a.rs", "a/".repeat(20_000)), "more than 64 folders"),
        (format!("kvsrv/src/{}.rs", "a".repeat(300)), "more than 255 bytes"),
        ("kvsrv/src/a\n.rs".to_owned(), "a control character"),
        (format!("{SERVER}/a.rs"), "named like a file"),
        ("kvsrv/src/Later.RS/a.rs".to_owned(), "named like a file"),
    ] {
        let report = grade_with(&name, "work");
        assert!(report["problem"].as_str().unwrap().contains(problem), "{}", report["problem"]);
    }
}
