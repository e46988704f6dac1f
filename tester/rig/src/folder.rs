//! Temporary folders, which keep the evidence of a failure.

use std::fs;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// How many lines of each log a failing test prints.
const SHOWN_LINES: usize = 20;

/// A folder that is deleted when it is dropped. A failing test keeps it instead, and prints its
/// path and the end of each `*.log` in it.
pub struct Folder(pub PathBuf);

impl Folder {
    /// An empty folder that no other test uses. `name` is the start of its name.
    pub fn new(name: &str) -> Folder {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("{name}-{}-{number}", std::process::id()));
        let _ = fs::remove_dir_all(&path); // kept by an earlier process with this id
        fs::create_dir_all(&path).unwrap();
        Folder(path)
    }

    /// A new folder with a copy of everything in `from`.
    pub fn copy(from: &Path, name: &str) -> Folder {
        let folder = Folder::new(name);
        copy_recursively(from, &folder);
        folder
    }

    /// Keeps the folder, for a test that reports its failure without a panic.
    pub fn keep(self) -> PathBuf {
        // Skip the destructor, which would delete the folder.
        std::mem::take(&mut ManuallyDrop::new(self).0)
    }
}

impl Deref for Folder {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.0); // the system cleans up eventually
            return;
        }
        eprintln!("The files of this test are kept in {}", self.display());
        print_ends_of_logs(self);
    }
}

fn copy_recursively(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let destination = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_recursively(&entry.path(), &destination);
        } else {
            fs::copy(entry.path(), destination).unwrap();
        }
    }
}

/// Prints the last lines of each `*.log`. This runs during a panic, so it ignores all errors.
fn print_ends_of_logs(folder: &Path) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
    let mut logs: Vec<_> = paths.filter(|path| path.extension() == Some("log".as_ref())).collect();
    logs.sort();

    for log in logs {
        let text = fs::read_to_string(&log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let end = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
        eprintln!("--- the end of {}\n{end}", log.display());
    }
}
