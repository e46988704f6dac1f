//! Processes and folders of a test. No process outlives its test.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The longest wait for a process or a file.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// An empty folder.
pub fn folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("mapreduce-{name}"));
    let _ = fs::remove_dir_all(&folder); // it exists after a failed test
    fs::create_dir_all(&folder).unwrap();
    folder
}

#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = labrt::now() + LONGEST_WAIT;
    while !holds() {
        assert!(labrt::now() < deadline, "waited {LONGEST_WAIT:?} for {what}");
        labrt::sleep(Duration::from_millis(10));
    }
}

/// The lines of all output files in the folder `out`, sorted.
pub fn output(folder: &Path, out: &str) -> Vec<String> {
    let read = |n| fs::read_to_string(folder.join(format!("{out}/mr-out-{n}"))).unwrap();
    let all: String = (0..10).map(read).collect();
    let mut lines: Vec<String> = all.lines().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

/// A running `mapreduce`. It is killed when this is dropped.
pub struct Process(Child);

impl Process {
    pub fn start(folder: &Path, arguments: &[&str]) -> Process {
        Process::start_with_stdout(folder, arguments, Stdio::null())
    }

    fn start_with_stdout(folder: &Path, arguments: &[&str], stdout: Stdio) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mapreduce"));
        command.args(arguments).current_dir(folder).stdout(stdout).stderr(Stdio::piped());
        Process(command.spawn().unwrap())
    }

    /// Starts a coordinator, and waits until it announces that workers can reach it. The socket's
    /// file would not prove that, because it appears before the socket accepts connections.
    #[track_caller]
    pub fn coordinator(folder: &Path, out: &str, files: &[&str]) -> Process {
        let stdout_path = folder.join("coordinator.stdout");
        let stdout = fs::File::create(&stdout_path).unwrap();
        let arguments = [&["coordinator", out], files].concat();
        let mut process = Process::start_with_stdout(folder, &arguments, stdout.into());

        let is_ready = || {
            let printed = fs::read(&stdout_path).unwrap();
            String::from_utf8_lossy(&printed).contains("Now start workers")
        };
        wait_until("the coordinator", || is_ready() || process.has_ended());
        if !is_ready() {
            panic!("the coordinator has ended at once: {}", process.end().1);
        }
        process
    }

    fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// Waits for the process to exit. Returns whether it has succeeded, and its messages.
    #[track_caller]
    pub fn end(mut self) -> (bool, String) {
        // A process that fills the pipe would wait for its reader.
        let mut messages = self.0.stderr.take().unwrap();
        let reader = labrt::spawn(move || {
            let mut text = String::new();
            let _ = messages.read_to_string(&mut text);
            text
        });
        wait_until("the end of a process", || self.has_ended());
        (self.0.wait().unwrap().success(), reader.join().unwrap())
    }

    #[track_caller]
    pub fn succeeds(self) -> String {
        let (has_succeeded, text) = self.end();
        assert!(has_succeeded, "{text}");
        text
    }

    #[track_caller]
    pub fn fails(self) -> String {
        let (has_succeeded, text) = self.end();
        assert!(!has_succeeded, "{text}");
        text
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
