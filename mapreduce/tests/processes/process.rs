//! Runs the `mapreduce` program in a test. Each test has a folder of its own, every wait has a
//! timeout, and no process outlives its test.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use runner::cargo_paths::{program, temporary_folder};

/// The longest wait for a process or a file.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The program always runs this many reduce tasks, and each writes one file.
pub const OUTPUT_FILES: usize = 10;

/// Creates an empty folder. Tests run in parallel, so each must use another `name`.
pub fn empty_folder(name: &str) -> PathBuf {
    let folder = temporary_folder().join(format!("mapreduce-{name}"));
    let _ = fs::remove_dir_all(&folder); // it exists after a failed test
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Polls until the condition holds. `what` names it in the message after a timeout.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = labrt::now() + TIMEOUT;
    while !holds() {
        assert!(labrt::now() < deadline, "waited {TIMEOUT:?} for {what}");
        labrt::sleep(POLL_INTERVAL);
    }
}

/// The lines of all output files in the folder `out`, sorted.
pub fn output_lines(folder: &Path, out: &str) -> Vec<String> {
    let text: String = (0..OUTPUT_FILES)
        .map(|number| fs::read_to_string(folder.join(format!("{out}/mr-out-{number}"))).unwrap())
        .collect();
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

/// A running `mapreduce`. It is killed when this is dropped.
pub struct Process {
    child: Child,
}

/// How a process has exited.
pub struct Exit {
    pub has_succeeded: bool,
    pub stderr: String,
}

impl Process {
    /// Starts the program with `folder` as its current one.
    pub fn start(folder: &Path, arguments: &[&str]) -> Process {
        Process::start_with_stdout(folder, arguments, Stdio::null())
    }

    fn start_with_stdout(folder: &Path, arguments: &[&str], stdout: Stdio) -> Process {
        let mut command = Command::new(program("mapreduce"));
        command.args(arguments).current_dir(folder).stdout(stdout).stderr(Stdio::piped());
        Process { child: command.spawn().unwrap() }
    }

    /// Starts a coordinator, and waits until it announces that workers can reach it. The socket's
    /// file would not prove that, because it appears before the socket accepts connections.
    #[track_caller]
    pub fn start_coordinator(folder: &Path, out: &str, files: &[&str]) -> Process {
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
            panic!("the coordinator has ended at once: {}", process.wait().stderr);
        }
        process
    }

    fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits for the process to exit.
    #[track_caller]
    pub fn wait(mut self) -> Exit {
        // Read concurrently, because a process that fills the pipe would never exit.
        let mut pipe = self.child.stderr.take().unwrap();
        let reader = labrt::spawn(move || {
            let mut text = String::new();
            let _ = pipe.read_to_string(&mut text);
            text
        });

        wait_until("the end of a process", || self.has_ended());
        Exit { has_succeeded: self.child.wait().unwrap().success(), stderr: reader.join().unwrap() }
    }

    /// Waits for the process to exit without an error, and returns what it has written to stderr.
    #[track_caller]
    pub fn expect_success(self) -> String {
        let Exit { has_succeeded, stderr } = self.wait();
        assert!(has_succeeded, "{stderr}");
        stderr
    }

    /// Waits for the process to exit with an error, and returns what it has written to stderr.
    #[track_caller]
    pub fn expect_failure(self) -> String {
        let Exit { has_succeeded, stderr } = self.wait();
        assert!(!has_succeeded, "{stderr}");
        stderr
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
