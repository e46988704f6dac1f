//! Runs the `porcupine` command, asserts on what it did, and builds small history files.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use flate2::Compression;
use flate2::write::GzEncoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

pub(crate) fn program() -> PathBuf {
    rig::program("porcupine")
}

/// A linearizable history of six lines, of which lines 1 and 3 are blank. It puts "x" and then "y",
/// and gets each. The get of "y" in line 6 sees a put that never returned.
pub(crate) const VALID_HISTORY: &str = r#"
{"client":1,"op":"put","key":"k","value":"x","version":0,"err":"OK","call":0,"return":10}

{"client":2,"op":"get","key":"k","out_value":"x","out_version":1,"err":"OK","call":5,"return":15,"meta":{"a":1}}
{"client":3,"op":"put","key":"k","value":"y","version":1,"call":20}
{"client":1,"op":"get","key":"k","out_value":"y","out_version":2,"err":"OK","call":30,"return":40}
"#;

/// The documented exit statuses of the command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Exit {
    /// The history is linearizable, or the page was written.
    Passed = 0,
    NotLinearizable = 1,
    /// The input or the arguments are invalid.
    Error = 2,
    /// A limit was reached before there was a verdict.
    Unknown = 3,
}

/// A finished run of the command. Its assertions can be chained.
pub(crate) struct Run {
    status: i32,
    pub(crate) stdout: String,
    /// Standard output, followed by standard error.
    pub(crate) text: String,
}

impl Run {
    pub(crate) fn of(command: &mut Command) -> Run {
        let output = command.output().expect("the command starts");
        let stdout = String::from_utf8(output.stdout).expect("the output is UTF-8");
        let text = stdout.clone() + str::from_utf8(&output.stderr).expect("the output is UTF-8");
        let Some(status) = output.status.code() else { panic!("{}: {text}", output.status) };
        Run { status, stdout, text }
    }

    #[track_caller]
    pub(crate) fn exits(&self, expected: Exit) -> &Run {
        assert_eq!(self.status, expected as i32, "expected {expected:?}: {}", self.text);
        self
    }

    #[track_caller]
    pub(crate) fn passes(&self) -> &Run {
        self.exits(Exit::Passed)
    }

    #[track_caller]
    pub(crate) fn finds_violation(&self) -> &Run {
        self.exits(Exit::NotLinearizable)
    }

    /// Asserts that the command refuses its input, with an error that contains `message`.
    #[track_caller]
    pub(crate) fn rejects(&self, message: &str) -> &Run {
        self.exits(Exit::Error).prints(message)
    }

    #[track_caller]
    pub(crate) fn prints(&self, fragment: &str) -> &Run {
        assert!(self.text.contains(fragment), "{fragment:?} is missing in: {}", self.text);
        self
    }

    #[track_caller]
    pub(crate) fn omits(&self, fragment: &str) -> &Run {
        assert!(!self.text.contains(fragment), "{fragment:?} is unexpected in: {}", self.text);
        self
    }
}

pub(crate) fn porcupine(arguments: &[&str]) -> Run {
    Run::of(Command::new(program()).args(arguments))
}

/// Runs `porcupine check` on a file with this content.
pub(crate) fn check(content: &str) -> Run {
    check_with(content, &[])
}

/// Like [`check`], with further options. Tests run in parallel, so each call has a file of its own.
pub(crate) fn check_with(content: &str, options: &[&str]) -> Run {
    static NEXT_FILE: AtomicUsize = AtomicUsize::new(0);
    let number = NEXT_FILE.fetch_add(1, Ordering::Relaxed);
    let path = write_file(&format!("history-{}-{number}", std::process::id()), content);

    let run = porcupine(&[&["check", &path], options].concat());
    fs::remove_file(path).expect("the file can be removed");
    run
}

/// Writes a temporary file, and returns its path. No other test may use the same name.
pub(crate) fn write_file(name: &str, content: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let path = rig::temporary_folder().join(name);
    fs::write(&path, content).expect("the file can be written");
    path.display().to_string()
}

/// JSON lines in which client 1 runs operations one after the other. Each is given by its fields
/// apart from the client and the times, as in `"op":"write","value":1`.
pub(crate) fn json_lines(operations: &[&str]) -> String {
    let mut lines = String::new();
    for (number, fields) in (1..).zip(operations) {
        let call = 10 * number;
        let returned = call + 5;
        lines += &format!(r#"{{"client":1,{fields},"call":{call},"return":{returned}}}"#);
        lines.push('\n');
    }
    lines
}

/// A history.txt in which no operations overlap. Each is a process, a function and a value.
pub(crate) fn sequential_txt(operations: &[(u32, &str, u32)]) -> String {
    let lines = operations.iter().map(|(process, function, value)| {
        let argument = if *function == "read" { "nil".to_owned() } else { value.to_string() };
        format!(
            "{process}\t:invoke\t:{function}\t{argument}\n{process}\t:ok\t:{function}\t{value}\n"
        )
    });
    lines.collect()
}

/// A history.txt in which ten clients add the numbers below `count` to a set. The read at its end
/// lacks the number 6.
pub(crate) fn lost_add(count: usize) -> String {
    let mut text = String::new();
    for value in 0..count {
        let client = value % 10;
        text += &format!("{client} :invoke :add {value}\n{client} :ok :add {value}\n");
    }

    let members: Vec<String> =
        (0..count).filter(|value| *value != 6).map(|value| value.to_string()).collect();
    text + &format!("0 :invoke :read nil\n0 :ok :read #{{{}}}\n", members.join(" "))
}

pub(crate) fn gzipped(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn zstd_compressed(text: &str) -> Vec<u8> {
    compress_to_vec(text.as_bytes(), CompressionLevel::Fastest)
}

/// The scale of the randomised tests, which `PORCUPINE_CASES` can change.
pub(crate) fn case_count() -> u64 {
    std::env::var("PORCUPINE_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(20_000)
}
