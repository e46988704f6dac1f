//! Reads submissions in the forms in which they arrive, and checks which files would be graded.
//!
//! Most tests pack the same two sources, [`RAFT`] and [`LOG`], in some unusual way, and expect to
//! get them back unchanged and at their paths in the handout.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Cursor, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Result;
use handout::Plan;
use lab::rules::Rule;
use tempfile::{NamedTempFile, TempDir};
use zip::ZipArchive;
use zip::write::SimpleFileOptions;

use super::entries::{Content, Entries, unpack};
use super::inventory::MAX_SEARCHED_ARCHIVES;
use super::{MAX_FILE_BYTES, MAX_UNPACKED_BYTES, Submission, read};

/// The path of a file in an archive, and its content.
type File<'a> = (&'a str, &'a [u8]);

const RAFT: &[u8] = b"mod log;\n";
const LOG: &[u8] = b"fn log() {}\n";
/// The two sources at their paths in the handout.
const AT_TOP: [File; 2] = [("raft/src/raft.rs", RAFT), ("raft/src/raft/log.rs", LOG)];
/// The two sources as a student might pack them, with the project's folder.
const IN_LABS: [File; 2] = [("labs/raft/src/raft.rs", RAFT), ("labs/raft/src/raft/log.rs", LOG)];

const SYMLINK_MODE: u32 = 0o120_777;

/// Reads a submission for a small handout, in which students edit the module `raft`.
fn read_path(path: &Path) -> Result<Submission> {
    let editable = vec!["raft/src/raft.rs".to_owned(), "raft/src/raft/".to_owned()];
    let makefile = handout::File { source: PathBuf::new(), bytes: b"all:\n\tlab\n".to_vec() };
    let files = BTreeMap::from([("Makefile".into(), makefile)]);
    read(path, &Plan { files, editable, ..Plan::default() })
}

fn zip_of(files: &[File]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in files {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(bytes).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

/// Packs a ZIP64 archive, whose central directory has the positions of the files in ZIP64 fields,
/// after `large_sizes` of each file's two sizes. The crate `zip` writes these only beyond 4 GB.
fn zip64_of(files: &[File], large_sizes: usize) -> Vec<u8> {
    // The offsets are those of sections 4.3.12 and 4.3.16 of the ZIP specification.
    const RECORD_BYTES: usize = 46;
    const UNCOMPRESSED_AND_COMPRESSED_SIZE: [usize; 2] = [24, 20];
    const POSITION: usize = 42;
    const EXTRA_LENGTH: usize = 30;
    const END_BYTES: usize = 22;
    const DIRECTORY_LENGTH_IN_END: usize = 12;
    /// An extra field of another kind, with two bytes of data.
    const OTHER_FIELD: [u8; 6] = [0xfe, 0xca, 2, 0, 1, 0];

    let plain = zip_of(files);
    let directory_start = ZipArchive::new(Cursor::new(&plain)).unwrap().central_directory_start();
    let (contents, mut rest) = plain.split_at(directory_start as usize);

    let mut directory = Vec::new();
    for (name, _) in files {
        let mut record = rest.split_off(..RECORD_BYTES + name.len()).unwrap().to_vec();
        let mut values = Vec::new();
        for &offset in UNCOMPRESSED_AND_COMPRESSED_SIZE[..large_sizes].iter().chain(&[POSITION]) {
            values.extend(record.splice(offset..offset + 4, [0xff; 4]).chain([0; 4]));
        }

        let extra = [&OTHER_FIELD[..], &[1, 0, values.len() as u8, 0], &values].concat();
        record[EXTRA_LENGTH] = extra.len() as u8;
        directory.extend([record, extra].concat());
    }

    let mut end: [u8; END_BYTES] = rest.try_into().unwrap();
    end[DIRECTORY_LENGTH_IN_END..][..4].copy_from_slice(&(directory.len() as u32).to_le_bytes());
    [contents, &directory, &end].concat()
}

/// Packs a tar archive. A file with the content `-> name` becomes a hard link to `name`.
fn tar_of(files: &[File]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for &(name, mut bytes) in files {
        let mut header = tar::Header::new_ustar();
        if let Some(first) = bytes.strip_prefix(b"-> ") {
            header.set_entry_type(tar::EntryType::Link);
            header.set_link_name(std::str::from_utf8(first).unwrap()).unwrap();
            bytes = b"";
        }
        header.set_size(bytes.len() as u64);
        // `set_path` would reject some of the names that are tested.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_cksum();
        tar.append(&header, bytes).unwrap();
    }
    tar.into_inner().unwrap()
}

fn gzip_of(bytes: &[u8]) -> Vec<u8> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(bytes).unwrap();
    gzip.finish().unwrap()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Reads a submission that is a single file.
fn read_bytes(bytes: &[u8]) -> Result<Submission> {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    read_path(file.path())
}

fn names(submission: &Submission) -> Vec<&str> {
    submission.files.keys().map(String::as_str).collect()
}

fn graded_files(submission: &Submission) -> Vec<File<'_>> {
    submission.files.iter().map(|(name, text)| (name.as_str(), text.as_bytes())).collect()
}

/// Checks that an archive yields the two sources, and no complaint about a file in the project.
#[track_caller]
fn assert_read(archive: &[u8]) {
    let submission = read_bytes(archive).unwrap();
    assert_eq!(graded_files(&submission), AT_TOP);
    for line in &submission.ignored {
        assert!(line.ends_with("is outside of the project"), "{line}");
    }
}

/// Checks that an upload is refused with an error that gives a reason and a remedy.
#[track_caller]
fn assert_refused(upload: &[u8], reason: &str, remedy: &str) {
    let problem = format!("{:#}", read_bytes(upload).unwrap_err());
    assert!(problem.contains(reason) && problem.contains(remedy), "{problem}");
}

fn oversized_source() -> Vec<u8> {
    vec![b'x'; usize::try_from(MAX_FILE_BYTES).unwrap() + 1]
}

#[test]
fn zip_tar_and_gzip_are_read() {
    assert_read(&zip_of(&IN_LABS));
    assert_read(&tar_of(&IN_LABS));
    assert_read(&gzip_of(&tar_of(&IN_LABS)));
}

#[test]
fn zip64_is_read_whichever_values_its_fields_have() {
    for large_sizes in 0..=2 {
        assert_read(&zip64_of(&IN_LABS, large_sizes));
    }
}

#[test]
fn the_prefixes_that_packing_tools_add_are_removed() {
    assert_read(&zip_of(&[("./raft/src/raft.rs", RAFT), ("./raft/src/raft/log.rs", LOG)]));
    for prefix in ["../labs", "/home/a"] {
        let [raft, log] = AT_TOP.map(|(path, _)| format!("{prefix}/{path}"));
        assert_read(&tar_of(&[(&raft, RAFT), (&log, LOG)]));
    }
}

#[test]
fn an_archive_within_an_archive_is_unpacked() {
    let inner = zip_of(&IN_LABS);
    assert_read(&zip_of(&[("homework.zip", &inner)]));
    assert_read(&zip_of(&[("labs (1).zip", &inner), ("labs.zip", &inner)]));
    assert_read(&zip_of(&[("a/labs.tar.gz", &gzip_of(&tar_of(&IN_LABS)))]));
}

#[test]
fn paths_and_line_endings_of_windows_are_converted() {
    assert_read(&zip_of(&[
        ("labs\\raft\\src\\raft.rs", b"\xef\xbb\xbfmod log;\r\n"),
        ("labs\\raft\\src\\raft\\log.rs", b"fn log() {}\r\n"),
        ("labs\\Makefile", b"all:\r\n\tlab\r\n"),
        ("labs\\desktop.ini", b""),
    ]));
}

#[test]
fn utf16_with_a_byte_order_mark_is_read() {
    let raft = utf16("\u{feff}mod log;\r\n");
    assert_read(&zip_of(&[("raft/src/raft.rs", &raft), ("raft/src/raft/log.rs", LOG)]));
}

#[test]
fn a_carriage_return_alone_ends_a_line() {
    assert_read(&zip_of(&[
        ("raft/src/raft.rs", b"mod log;\r"),
        ("raft/src/raft/log.rs", b"fn log() {}\r"),
    ]));
}

#[test]
fn the_extension_that_notepad_adds_is_removed() {
    assert_read(&zip_of(&[
        ("labs/raft/src/raft.rs.txt", RAFT),
        ("labs/raft/src/raft/log.rs", LOG),
    ]));
}

#[test]
fn metadata_of_macos_is_skipped() {
    // The start of a file in which macOS stores the attributes of another one.
    let apple_double: &[u8] = b"\0\x05\x16\x07\0\x02\0\0Mac OS X        ";
    let [raft, log] = IN_LABS;
    assert_read(&zip_of(&[
        raft,
        log,
        ("labs/.DS_Store", b"Bud1"),
        ("labs/raft/src/raft/._log.rs", apple_double),
        ("__MACOSX/labs/raft/src/raft/._log.rs", apple_double),
    ]));
}

/// `cp -al` makes such copies.
#[test]
fn a_hard_link_has_the_content_of_its_target() {
    assert_read(&tar_of(&[
        ("backup/raft/src/raft.rs", RAFT),
        ("backup/raft/src/raft/log.rs", LOG),
        ("labs/raft/src/raft.rs", b"-> backup/raft/src/raft.rs"),
        ("labs/raft/src/raft/log.rs", b"-> backup/raft/src/raft/log.rs"),
    ]));
}

#[test]
fn outer_folders_may_be_missing() {
    assert_read(&zip_of(&AT_TOP));
    assert_read(&zip_of(&[("src/raft.rs", RAFT), ("src/raft/log.rs", LOG)]));
    assert_read(&zip_of(&[("raft.rs", RAFT), ("raft/log.rs", LOG)]));
}

#[test]
fn an_equal_copy_of_the_project_is_no_conflict() {
    let copy = [("labs (1)/raft/src/raft.rs", RAFT), ("labs (1)/raft/src/raft/log.rs", LOG)];
    assert_read(&zip_of(&[IN_LABS, copy].concat()));
}

#[test]
fn an_older_copy_within_the_project_is_not_graded() {
    let [raft, log] = IN_LABS;
    let archive = zip_of(&[raft, log, ("labs/old/raft/src/raft.rs", b"x")]);
    assert_eq!(graded_files(&read_bytes(&archive).unwrap()), AT_TOP);
}

#[test]
fn unsupported_formats_are_recognised_by_their_first_bytes() {
    let rar = b"Rar!\x1a\x07\0";
    let remedy = "as ZIP or tar.gz";
    assert_refused(rar, "RAR", remedy);
    assert_refused(&zip_of(&[("labs.rar", rar)]), "RAR", remedy);
    assert_refused(b"7z\xbc\xaf\x27\x1c", "7z", remedy);
    assert_refused(b"\xfd7zXZ\0", "xz", remedy);
    assert_refused(b"\n<!DOCTYPE html><html>", "a web page", remedy);
}

#[test]
fn truncated_uploads_are_refused() {
    assert_refused(b"", "is empty", "Send it again");

    let zip = zip_of(&AT_TOP);
    assert_refused(&zip[..zip.len() / 2], "damaged", "send it again");

    let tar = tar_of(&[("a", &oversized_source())]);
    let within_first_file = 9000;
    assert_refused(&tar[..within_first_file], "damaged", "Pack the folder again");
}

#[test]
fn a_tar_header_is_not_read_without_end() {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    tar.append_data(&mut header, "a".repeat(2 << 20), &b""[..]).unwrap();
    assert_refused(&tar.into_inner().unwrap(), "a header is too large", "Pack the folder again");
}

/// Each archive is also read intact, because padding and members must not count as damage.
#[test]
fn an_archive_with_a_flipped_bit_is_refused_or_read_exactly() {
    // The two names differ in one bit, so that one file can replace the other.
    let files = [("é/raft/a.rs", RAFT), ("é/raft/c.rs", LOG)];
    let tar = tar_of(&files);
    let gzip = gzip_of(&tar);
    let (first_file, rest) = tar.split_at(1024);
    let archives = [
        ("zip", zip_of(&files)),
        ("zip64", zip64_of(&files, 2)),
        ("padded gzip", [&gzip[..], &[0; 8]].concat()),
        ("two gzip members", [gzip_of(first_file), gzip_of(rest)].concat()),
        ("gzip", gzip),
    ];

    for (kind, archive) in archives {
        assert!(has_exactly(&unpack(archive.clone()).unwrap(), &files), "{kind}");
        for bit in 0..8 * archive.len() {
            let mut damaged = archive.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(entries) = unpack(damaged) {
                assert!(has_exactly(&entries, &files), "{kind}, bit {bit}");
            }
        }
    }
}

/// A file that claims to be too large counts as exact, because the submission is refused for it.
fn has_exactly(entries: &Entries, files: &[File]) -> bool {
    let is_exact = |(name, content): &File| match entries.get(*name).map(|entry| &entry.content) {
        Some(Content::Bytes(bytes)) => bytes == content,
        Some(Content::Dropped) => true,
        _ => false,
    };
    entries.len() == files.len() && files.iter().all(is_exact)
}

#[test]
fn an_archive_without_graded_files_is_refused() {
    assert_refused(&zip_of(&[]), "has no files", "Send the whole folder");
    assert_refused(&zip_of(&[("main.rs", LOG)]), "but main.rs", "Send the whole folder");
}

#[test]
fn unusable_sources_are_refused() {
    let with_source = |content: &[u8]| zip_of(&[("raft/src/raft.rs", content)]);
    assert_refused(&with_source(b"\r\n"), "only empty files", "Save them");
    assert_refused(&with_source(&oversized_source()), "too large", "At most 1048576 bytes");
    assert_refused(&with_source(b"// \xe4"), "not UTF-8", "Save it as UTF-8");
    assert_refused(&with_source(&utf16("mod log;")), "not UTF-8", "Save it as UTF-8");
}

#[test]
fn two_different_projects_are_refused() {
    let folders = zip_of(&[("a/raft/src/raft.rs", RAFT), ("b/raft/src/raft.rs", b"")]);
    assert_refused(&folders, "two different projects, a/ and b/", "Send only one");

    let other = zip_of(&[("raft/src/raft.rs", b"")]);
    let archives = zip_of(&[("a.zip", &zip_of(&AT_TOP)), ("b.zip", &other)]);
    assert_refused(&archives, "several archives: a.zip, b.zip", "Send only one");
}

#[test]
fn an_export_of_a_class_is_not_taken_for_one_student() {
    let files = [("x/submission_1/raft.rs", RAFT), ("x/submission_metadata.yml", b"")];
    assert_refused(&zip_of(&files), "export of a whole class", "Unpack it");
}

#[test]
fn archives_beyond_the_limit_are_recorded_unopened() {
    let mut nested = zip_of(&[("fix.rs", b"x")]);
    for depth in 1..=MAX_SEARCHED_ARCHIVES + 1 {
        let submission = read_bytes(&zip_of(&[AT_TOP[0], ("a.zip", &nested)])).unwrap();
        let archives = vec!["a.zip"; depth].join("/");
        let end = if depth <= MAX_SEARCHED_ARCHIVES { "/fix.rs" } else { " (not unpacked)" };
        assert_eq!(submission.sent.into_names()[0], archives + end);
        nested = zip_of(&[("a.zip", &nested)]);
    }
}

/// A whole repository has gigabytes in `target`, and they may come first.
#[test]
fn the_size_of_target_does_not_matter() {
    let target = vec![0; usize::try_from(MAX_UNPACKED_BYTES).unwrap() + 1];
    let files = [("labs/target/a.rlib", &target[..]), ("labs/raft/src/raft.rs", b"fn f() {}")];
    let submission = read_bytes(&gzip_of(&tar_of(&files))).unwrap();
    assert_eq!(names(&submission), ["raft/src/raft.rs"]);
}

/// Archives made on Windows often unpack to such names.
#[cfg(target_os = "linux")]
#[test]
fn folders_may_have_names_in_any_encoding() {
    use std::os::unix::ffi::OsStrExt as _;

    let folder = TempDir::new().unwrap();
    let sources = folder.path().join(std::ffi::OsStr::from_bytes(b"\xdcbung")).join("raft/src");
    fs::create_dir_all(&sources).unwrap();
    fs::write(sources.join("raft.rs"), "fn f() {}").unwrap();
    let submission = read_path(folder.path());
    assert_eq!(names(&submission.unwrap()), ["raft/src/raft.rs"]);
}

#[test]
fn no_path_leads_out_and_no_link_is_followed() {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default();
    zip.start_file("raft/src/raft.rs", options.unix_permissions(0o644)).unwrap();
    zip.write_all(b"fn f() {}").unwrap();
    zip.start_file("raft/src/raft/../../../x.rs", options).unwrap();
    zip.add_symlink("raft/src/raft/x.rs", "/etc/passwd", options.unix_permissions(SYMLINK_MODE))
        .unwrap();

    let submission = read_bytes(&zip.finish().unwrap().into_inner()).unwrap();
    assert_eq!(names(&submission), ["raft/src/raft.rs"]);
    let expected =
        ["raft/src/raft/x.rs: is a link", "x.rs: is not one of the files that are graded"];
    assert_eq!(submission.ignored, expected);
}

#[test]
fn a_folder_gives_the_files_of_the_learner_and_a_list_of_the_others() {
    let folder = TempDir::new().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };

    write("raft/src/raft.rs", "mod log;");
    write("raft/src/raft/log.rs", "fn f() { std::process::Command::new(0) }");
    write("raft/src/raft/notes.txt", "x");
    write("raft/src/util.rs", "");
    write("raft/build.rs", "fn main() {}");
    write("Cargo.lock", "changed by cargo");
    write("Makefile", "all:\n\ttrue\n");
    write("target/debug/x", "");
    #[cfg(unix)]
    std::os::unix::fs::symlink("/etc/passwd", folder.path().join("raft/src/raft/passwd.rs"))
        .unwrap();

    let submission = read_path(folder.path()).unwrap();
    assert_eq!(names(&submission), ["raft/src/raft.rs", "raft/src/raft/log.rs"]);
    let expected = [
        #[cfg(unix)]
        "raft/src/raft/passwd.rs: is a link",
        "raft/src/raft/notes.txt: is not a Rust source",
        "raft/src/util.rs: is not one of the files that are graded",
        "Makefile: changes are ignored; the current handout's version is used",
    ];
    let mut ignored = submission.ignored.clone();
    ignored.sort_by_key(|line| expected.iter().position(|wanted| wanted == line));
    assert_eq!(ignored, expected);
    let found: Vec<Rule> = submission.findings.iter().map(|finding| finding.rule).collect();
    assert_eq!(found, [Rule::BuildScript, Rule::Processes]);

    // A given file that differs only in its line endings is not reported.
    write("Makefile", "all:\r\n\tlab\r\n");
    assert!(
        !read_path(folder.path()).unwrap().ignored.iter().any(|line| line.contains("Makefile"))
    );
}

#[test]
fn the_history_of_an_editor_is_left_out() {
    for copy in [".history/raft/src/raft_1.rs", "raft/src/.ipynb_checkpoints/raft-checkpoint.rs"] {
        let submission = read_bytes(&zip_of(&[AT_TOP[0], (copy, b"// old")])).unwrap();
        assert!(submission.ignored.is_empty(), "{copy}");
        assert_eq!(submission.sent.into_names(), ["raft/src/raft.rs"]);
    }
}

#[test]
fn untouched_files_of_a_handout_with_more_labs_are_not_named() {
    // The checksums are those of "a\n".
    let files: [File; 9] = [
        ("labs/.cargo/provided.txt", b"ddeaa107 kv/tests/same.rs\nddeaa107 kv/tests/edited.rs\n"),
        ("labs/editable.txt", b"raft/src/raft.rs\nkv/src/\n"),
        IN_LABS[0],
        ("labs/Makefile", b"for more labs"),
        ("labs/kv/README.md", b""),
        ("labs/kv/src/clerk.rs", b""),
        ("labs/kv/src/server.rs", b""),
        ("labs/kv/tests/edited.rs", b"b\n"),
        ("labs/kv/tests/same.rs", b"a\r\n"),
    ];
    // Unlike a real handout, that of these tests lacks the two lists.
    let expected = [
        ".cargo/provided.txt, editable.txt, kv/tests/edited.rs: are not among the files that are \
         graded",
        "kv/: any work there on other labs is not used for this assignment",
    ];
    assert_eq!(read_bytes(&zip_of(&files)).unwrap().ignored, expected);

    // Without the lists, there is still only a line for each kind.
    assert_eq!(read_bytes(&zip_of(&files[2..])).unwrap().ignored.len(), 2);
}
