//! Reads submissions in the forms in which they arrive, and checks which files would be graded.

use std::io::{Cursor, Write as _};
use std::path::PathBuf;

use zip::write::SimpleFileOptions;

use super::*;

const SYMLINK_MODE: u32 = 0o120_777;

/// Reads a submission for a small handout, in which students edit the module `raft`.
fn read_path(path: &Path) -> Result<Submission> {
    let editable = vec!["raft/src/raft.rs".to_owned(), "raft/src/raft/".to_owned()];
    let makefile = handout::File { source: PathBuf::new(), bytes: b"all:\n\tlab\n".to_vec() };
    let files = BTreeMap::from([("Makefile".into(), makefile)]);
    let (parts, left_out, common) = Default::default();
    read(path, &Plan { parts, files, editable, left_out, common })
}

fn temporary(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("lab-intake-{}-{name}", std::process::id()))
}

fn zip_of(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, bytes) in files {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(bytes).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

/// The content `-> name` makes a hard link.
fn tar_of(files: &[(&str, &[u8])]) -> Vec<u8> {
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

/// Reads a submission that is a single file. Tests run in parallel, so `name` must be unique.
fn read_bytes(name: &str, bytes: &[u8]) -> Result<Submission> {
    let path = temporary(name);
    fs::write(&path, bytes).unwrap();
    let submission = read_path(&path);
    fs::remove_file(path).unwrap();
    submission
}

fn names(submission: &Submission) -> Vec<&str> {
    submission.files.keys().map(String::as_str).collect()
}

/// The same two files in every form that has been seen.
#[test]
fn each_form_of_a_submission_is_read() {
    let (raft, log): (&[u8], &[u8]) = (b"mod log;\n", b"fn log() {}\n");
    // The start of a file in which macOS stores the attributes of another one.
    let apple_double: &[u8] = b"\0\x05\x16\x07\0\x02\0\0Mac OS X        ";
    let plain = [("labs/raft/src/raft.rs", raft), ("labs/raft/src/raft/log.rs", log)];
    let top = [("raft/src/raft.rs", raft), ("raft/src/raft/log.rs", log)];
    let forms: Vec<(&str, Vec<u8>)> = vec![
        // Kinds of archives, and the paths that packing tools write.
        ("zip", zip_of(&plain)),
        ("top", zip_of(&top)),
        ("bsdtar", zip_of(&top.map(|(name, text)| (&*format!("./{name}").leak(), text)))),
        ("outside", tar_of(&plain.map(|(name, text)| (&*format!("../{name}").leak(), text)))),
        ("absolute", tar_of(&top.map(|(name, text)| (&*format!("/home/a/{name}").leak(), text)))),
        ("tar", tar_of(&plain)),
        ("tar.gz", gzip_of(&tar_of(&plain))),
        // Archives within archives.
        ("zip in zip", zip_of(&[("homework.zip", &zip_of(&plain))])),
        ("one archive twice", {
            let zip = zip_of(&plain);
            zip_of(&[("labs (1).zip", &zip), ("labs.zip", &zip)])
        }),
        ("tar.gz in zip", zip_of(&[("a/labs.tar.gz", &gzip_of(&tar_of(&plain)))])),
        // What operating systems and editors do to files.
        (
            "windows",
            zip_of(&[
                ("labs\\raft\\src\\raft.rs", b"\xef\xbb\xbfmod log;\r\n"),
                ("labs\\raft\\src\\raft\\log.rs", b"fn log() {}\r\n"),
                ("labs\\Makefile", b"all:\r\n\tlab\r\n"),
                ("labs\\desktop.ini", b""),
            ]),
        ),
        (
            "powershell",
            zip_of(&[
                ("raft/src/raft.rs", &utf16("\u{feff}mod log;\r\n")),
                ("raft/src/raft/log.rs", log),
            ]),
        ),
        (
            "finder",
            zip_of(&[
                plain[0],
                plain[1],
                ("labs/.DS_Store", b"Bud1"),
                ("labs/raft/src/raft/._log.rs", apple_double),
                ("__MACOSX/labs/raft/src/raft/._log.rs", apple_double),
            ]),
        ),
        ("utf-16", zip_of(&[(top[0].0, &utf16("mod log;\r\n")), top[1]])),
        (
            // `cp -al` makes such copies.
            "hard links",
            tar_of(&[
                ("backup/raft/src/raft.rs", raft),
                ("backup/raft/src/raft/log.rs", log),
                ("labs/raft/src/raft.rs", b"-> backup/raft/src/raft.rs"),
                ("labs/raft/src/raft/log.rs", b"-> backup/raft/src/raft/log.rs"),
            ]),
        ),
        ("old editor", zip_of(&[(top[0].0, b"mod log;\r"), (top[1].0, b"fn log() {}\r")])),
        ("notepad", zip_of(&[("labs/raft/src/raft.rs.txt", raft), plain[1]])),
        // Too few folders, or too many.
        ("crate alone", zip_of(&[("src/raft.rs", raft), ("src/raft/log.rs", log)])),
        ("files alone", zip_of(&[("raft.rs", raft), ("raft/log.rs", log)])),
        (
            "two equal copies",
            zip_of(&[
                plain[0],
                plain[1],
                ("labs (1)/raft/src/raft.rs", raft),
                ("labs (1)/raft/src/raft/log.rs", log),
            ]),
        ),
        ("an older copy", zip_of(&[plain[0], plain[1], ("labs/old/raft/src/raft.rs", b"x")])),
    ];

    for (form, bytes) in forms {
        let submission = read_bytes(form, &bytes).unwrap();
        let files: Vec<(&str, &[u8])> =
            submission.files.iter().map(|(name, text)| (&**name, text.as_bytes())).collect();
        assert_eq!(files, top, "{form}");
        let is_copy = |line: &String| line.ends_with("is outside of the project");
        let copies = submission.ignored.iter().all(is_copy) || form == "an older copy";
        assert!(copies, "{form}: {:?}", submission.ignored);
    }
}

/// The error for an unreadable submission gives the reason and a remedy.
#[test]
fn unreadable_forms_name_a_remedy() {
    let raft: &[u8] = b"fn f() {}";
    let big = vec![b'x'; usize::try_from(MAX_FILE_BYTES).unwrap() + 1];
    let good = zip_of(&[("raft/src/raft.rs", raft)]);
    // Each case has a name, the bytes that are sent, and the expected reason and remedy.
    let forms: Vec<(&str, Vec<u8>, &str, &str)> = vec![
        ("empty", Vec::new(), "is empty", "Send it again"),
        ("rar", b"Rar!\x1a\x07\0".to_vec(), "RAR", "as ZIP or tar.gz"),
        ("7z", b"7z\xbc\xaf\x27\x1c".to_vec(), "7z", "as ZIP or tar.gz"),
        ("xz", b"\xfd7zXZ\0".to_vec(), "xz", "as ZIP or tar.gz"),
        ("page", b"\n<!DOCTYPE html><html>".to_vec(), "a web page", "as ZIP or tar.gz"),
        ("cut", good[..good.len() / 2].to_vec(), "damaged", "send it again"),
        ("cut tar", tar_of(&[("a", &big)])[..9000].to_vec(), "damaged", "Pack the folder again"),
        ("rar in a folder", zip_of(&[("labs.rar", b"Rar!\x1a\x07\0")]), "RAR", "as ZIP"),
        ("no code", zip_of(&[("raft/src/raft.rs", b"\r\n")]), "only empty files", "Save them"),
        ("nothing", zip_of(&[]), "has no files", "Send the whole folder"),
        ("large", zip_of(&[("raft/src/raft.rs", &big)]), "too large", "At most 1048576 bytes"),
        ("latin", zip_of(&[("raft/src/raft.rs", b"// \xe4")]), "not UTF-8", "Save it as UTF-8"),
        ("other", zip_of(&[("main.rs", raft)]), "but main.rs", "Send the whole folder"),
        (
            "two",
            zip_of(&[("a/raft/src/raft.rs", raft), ("b/raft/src/raft.rs", b"")]),
            "two different projects, a/ and b/",
            "Send only one",
        ),
        (
            "archives",
            zip_of(&[("a.zip", &good), ("b.zip", &zip_of(&[("raft/src/raft.rs", b"")]))]),
            "several archives: a.zip, b.zip",
            "Send only one",
        ),
    ];

    for (form, bytes, reason, remedy) in forms {
        let problem = format!("{:#}", read_bytes(form, &bytes).unwrap_err());
        assert!(problem.contains(reason) && problem.contains(remedy), "{form}: {problem}");
    }
}

/// A whole repository has gigabytes in `target`, and they may come first.
#[test]
fn the_size_of_target_does_not_matter() {
    let target = vec![0; usize::try_from(MAX_UNPACKED_BYTES).unwrap() + 1];
    let files = [("labs/target/a.rlib", &target[..]), ("labs/raft/src/raft.rs", b"fn f() {}")];
    let submission = read_bytes("whole", &gzip_of(&tar_of(&files))).unwrap();
    assert_eq!(names(&submission), ["raft/src/raft.rs"]);
}

/// Archives made on Windows often unpack to such names.
#[cfg(target_os = "linux")]
#[test]
fn folders_may_have_names_in_any_encoding() {
    use std::os::unix::ffi::OsStrExt as _;

    let folder = temporary("encoding");
    let sources = folder.join(std::ffi::OsStr::from_bytes(b"\xdcbung")).join("raft/src");
    fs::create_dir_all(&sources).unwrap();
    fs::write(sources.join("raft.rs"), "fn f() {}").unwrap();
    let submission = read_path(&folder);
    fs::remove_dir_all(folder).unwrap();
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

    let submission = read_bytes("out.zip", &zip.finish().unwrap().into_inner()).unwrap();
    assert_eq!(names(&submission), ["raft/src/raft.rs"]);
    let expected =
        ["raft/src/raft/x.rs: is a link", "x.rs: is not one of the files that are graded"];
    assert_eq!(submission.ignored, expected);
}

#[test]
fn a_folder_gives_the_files_of_the_learner_and_a_list_of_the_others() {
    let folder = temporary("folder");
    let write = |name: &str, text: &str| {
        let path = folder.join(name);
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
    std::os::unix::fs::symlink("/etc/passwd", folder.join("raft/src/raft/passwd.rs")).unwrap();

    let submission = read_path(&folder).unwrap();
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
    assert!(!read_path(&folder).unwrap().ignored.iter().any(|line| line.contains("Makefile")));
    fs::remove_dir_all(&folder).unwrap();
}
