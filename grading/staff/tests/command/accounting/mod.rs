//! Every file is accounted for.
//!
//! Each Rust file that a student has sent is graded, equals a graded file, belongs to an older
//! attempt or to something that the assignment does not ask for, or is listed. So is each file that
//! the handout has to supply. This file has what the tests of that rule share.

mod examples;
mod proper_class;
mod random_uploads;

use std::collections::BTreeMap;
use std::io::{Cursor, Write as _};

use crate::course::{Course, LAB_2_FILES, shipped_grade_file};

/// Contents by path.
type Files = BTreeMap<String, Vec<u8>>;

/// An assignment, with the files in which its guide tells students to write.
struct Lab {
    grade_file: GradeFile,
    files: &'static [&'static str],
}

enum GradeFile {
    /// The name of a file in `grading/`.
    Shipped(&'static str),
    Text(&'static str),
}

impl GradeFile {
    fn text(&self) -> String {
        match self {
            GradeFile::Shipped(name) => shipped_grade_file(name),
            GradeFile::Text(text) => (*text).to_owned(),
        }
    }
}

const LAB_2: Lab = Lab { grade_file: GradeFile::Shipped("kvsrv.toml"), files: &LAB_2_FILES };

const SHIPPED_LABS: [Lab; 6] = [
    Lab {
        grade_file: GradeFile::Shipped("mapreduce.toml"),
        files: &["mapreduce/src/coordinator.rs", "mapreduce/src/rpc.rs", "mapreduce/src/worker.rs"],
    },
    LAB_2,
    Lab { grade_file: GradeFile::Shipped("raft.toml"), files: &["raft/src/raft.rs"] },
    Lab {
        grade_file: GradeFile::Shipped("kvraft.toml"),
        files: &[
            "kvraft/src/versioned/clerk.rs",
            "kvraft/src/versioned/machine.rs",
            "kvraft/src/versioned/server.rs",
            "rsm/src/lib.rs",
        ],
    },
    Lab {
        grade_file: GradeFile::Shipped("shardkv.toml"),
        files: &[
            "shardkv/src/clerk.rs",
            "shardkv/src/controller.rs",
            "shardkv/src/group.rs",
            "shardkv/src/group_clerk.rs",
        ],
    },
    Lab {
        grade_file: GradeFile::Shipped("kvraft-append.toml"),
        files: &[
            "kvraft/src/append/clerk.rs",
            "kvraft/src/append/machine.rs",
            "kvraft/src/append/messages.rs",
            "kvraft/src/append/server.rs",
        ],
    },
];

impl Lab {
    /// A course with this grade file, under the title that the term file expects.
    fn course(&self) -> Course {
        let settings = self.grade_file.text().replace("title = ", "# ");
        let course = Course::with_our_labs();
        course.write("grade.toml", format!("title = 'Lab 2: Server'\n{settings}"));
        course
    }

    /// The files of the lab, each with another text.
    fn work(&self) -> Files {
        self.files.iter().map(|path| (path.to_string(), format!("// {path}").into())).collect()
    }
}

fn write_files(course: &Course, folder: &str, files: &Files) {
    for (path, content) in files {
        course.write(&format!("{folder}/{path}"), content);
    }
}

fn tar_of(files: &Files) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, &content[..]).unwrap();
    }
    tar.into_inner().unwrap()
}

fn zip_of(files: &Files) -> Vec<u8> {
    let options =
        zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, content) in files {
        zip.start_file(path, options).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

/// Adds a student to the Gradescope export in `top`, and returns the folder for her files.
fn add_to_export(course: &Course, top: &str, name: &str, number: u64) -> String {
    let path = format!("{top}/submission_metadata.yml");
    let others = std::fs::read_to_string(course.path(&path)).unwrap_or_default();
    course
        .write(&path, format!("{others}submission_{number}:\n  :submitters:\n  - :name: {name}\n"));
    format!("{top}/submission_{number}")
}

/// A student's paragraph in `needs-a-look.txt`; empty if she has none.
fn paragraph(course: &Course, name: &str) -> String {
    let start = format!("{name} (grading ");
    let list = course.needs_a_look();
    list.split("\n\n").find(|text| text.starts_with(&start)).unwrap_or_default().to_owned()
}

// The words before the lists of files in the two notes.
const NOT_GRADED: &str = "were sent, but are not graded: ";
const MISSING: &str = "stubs are graded instead: ";

/// The files that a note names. The staff's list and the student's reports must agree on them.
fn listed(course: &Course, name: &str, words: &str) -> Vec<String> {
    let paragraph = paragraph(course, name);
    let Some((_, rest)) = paragraph.split_once(words) else { return Vec::new() };
    let (files, _advice) = rest.split_once(". ").unwrap();
    for report in ["index.html", "results.json"] {
        let text = course.read(&format!("out/{name}/{report}"));
        assert!(text.contains(&format!("{words}{files}.")), "{name}: {text}");
    }
    files.split(", ").map(str::to_owned).collect()
}
