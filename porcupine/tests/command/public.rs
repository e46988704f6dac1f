//! Public histories with known verdicts. They are not part of the project. `PORCUPINE_DATA` names
//! the folder that contains them, in `jepsen`, `knossos` and `porcupine-kv`.

use std::path::PathBuf;

use crate::support::{Exit, porcupine};

/// The folder with some of the histories; `None` if they are not installed, which skips the test.
fn data_folder(name: &str) -> Option<PathBuf> {
    let Some(data) = std::env::var_os("PORCUPINE_DATA") else {
        println!("SKIPPED: the public histories are not installed (PORCUPINE_DATA)");
        return None;
    };
    Some(PathBuf::from(data).join(name))
}

/// All files in a folder, sorted.
fn history_files(folder: PathBuf) -> Vec<String> {
    let entries = std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder:?}: {error}"));
    let mut files: Vec<String> =
        entries.map(|entry| entry.expect("an entry").path().display().to_string()).collect();
    files.retain(|file| !file.ends_with("README.md"));
    files.sort();
    assert!(!files.is_empty(), "{folder:?} is empty");
    files
}

/// 52 histories that Jepsen recorded with etcd. In them, a failed compare-and-set means that it
/// found a different value.
#[test]
fn etcd_logs_have_their_known_verdicts() {
    let Some(folder) = data_folder("jepsen") else { return };
    let linearizable = [2, 18, 38, 48, 56, 76, 80, 92, 98, 100, 102];
    for number in (0..=102).step_by(2) {
        let path = folder.join(format!("etcd_{number:03}.log")).display().to_string();
        let expected =
            if linearizable.contains(&number) { Exit::Passed } else { Exit::NotLinearizable };
        porcupine(&["check", "--failed-cas", "differs", &path]).exits(expected);
    }
}

/// The unchanged histories of knossos. One of them has no operations.
#[test]
fn knossos_histories_have_their_known_verdicts() {
    let Some(folder) = data_folder("knossos") else { return };
    for (name, expected) in [("good", Exit::Passed), ("bad", Exit::NotLinearizable)] {
        for path in history_files(folder.join(name)) {
            let init = if path.contains("multi-register") { "{:x 0 :y 0}" } else { "nil" };
            porcupine(&["check", "--allow-empty", "--init", init, &path]).exits(expected);
        }
    }
}

/// Key-value logs of the original Porcupine.
#[test]
fn key_value_logs_have_their_known_verdicts() {
    let Some(folder) = data_folder("porcupine-kv") else { return };
    for path in history_files(folder) {
        let expected = if path.contains("-bad") { Exit::NotLinearizable } else { Exit::Passed };
        porcupine(&["check", "--timeout", "60s", &path]).exits(expected);
    }
}
