//! A temporary project from which a test makes handouts, and which it may edit.
//!
//! Each handout reads all sources of its project. So a test takes the [small](Project::small) one,
//! unless it is about what our own handouts contain.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::git;

/// The list of the files that may be handed out, although no code names them.
pub const CHOSEN: &str = "lab/handout/data/files.txt";

const LABS: &str = r#"{"suites": [], "labs": [
  {"lab": "2", "crate": "kvsrv", "guide": "docs/labs/kvsrv.md", "in_every_handout": true,
   "parts": [{"part": "2", "title": "a server"}]},
  {"lab": "3", "crate": "raft", "guide": "docs/labs/raft.md", "in_every_handout": true,
   "parts": [{"part": "3a", "title": "elections"}, {"part": "3b", "title": "the log"}]},
  {"lab": "4", "crate": "rsm", "guide": "docs/labs/rsm.md", "in_every_handout": true,
   "builds_on": "3", "parts": [{"part": "4", "title": "a state machine"}]},
  {"lab": "5", "crate": "shardkv", "guide": "docs/labs/shardkv.md", "builds_on": "2-4",
   "parts": [{"part": "5", "title": "shards"}]},
  {"lab": "kv3", "crate": "classic", "guide": "docs/labs/classic.md", "builds_on": "3",
   "parts": [{"part": "kv3", "title": "appends"}]}
]}"#;

/// The crate and the parts of each lab in [`LABS`].
const CRATES: [(&str, &[&str]); 5] = [
    ("kvsrv", &["2"]),
    ("raft", &["3a", "3b"]),
    ("rsm", &["4"]),
    ("shardkv", &["5"]),
    ("classic", &["kv3"]),
];

const LAYERS: &str = r#"
common = []
[[layer]]
when = "all"
keep = [
  ".cargo/config.toml", "Cargo.toml", "Cargo.lock", "Makefile", "README.md", "docs/",
  "lab/labs.json", "tester/Cargo.toml",
]
editable = ["kvsrv/src/", "raft/src/", "rsm/src/", "shardkv/src/", "classic/src/"]
"#;

const MANIFEST: &str = r#"[workspace]
members = [
    "kvsrv",
    "raft",
    "rsm",
    "shardkv",
    "classic",
]

[workspace.dependencies]
rsm = { path = "rsm" }
tester = { path = "tester" }
"#;

pub struct Project {
    /// Has the project in a folder of its own, with room for handouts beside it.
    folder: TempDir,
}

impl Project {
    /// Five labs, each with a stub in `src/lib.rs`, a test in `tests/lab/main.rs` and a guide.
    pub fn small() -> Project {
        let project = Project { folder: tempfile::tempdir().unwrap() };
        project.write("lab/labs.json", LABS);
        project.write("lab/handout/data/handout.toml", LAYERS);
        project.write("Cargo.toml", MANIFEST);
        project.write("README.md", "{parts}\n");
        for file in [CHOSEN, ".cargo/config.toml", "Cargo.lock", "Makefile", "tester/Cargo.toml"] {
            project.write(file, "");
        }

        for (name, parts) in CRATES {
            let mut stubs = String::new();
            let mut tests = String::new();
            for part in parts {
                stubs += &format!("// {}: your code\n", part.to_uppercase());
                tests += &format!("fn basic_{part}() {{}}\n");
            }
            project.write(&format!("{name}/Cargo.toml"), &format!("[package]\nname = '{name}'\n"));
            project.write(&format!("{name}/src/lib.rs"), &stubs);
            project.write(&format!("{name}/tests/lab/main.rs"), &tests);
            project.write(&format!("docs/labs/{name}.md"), "# A guide\n");
        }
        project
    }

    /// All sources of this repository, without git.
    pub fn copy_of_ours() -> Project {
        let project = Project { folder: tempfile::tempdir().unwrap() };
        let files = handout::tracked_files(&handout::root().unwrap()).unwrap();
        handout::write(&files, &project.root()).unwrap();
        project
    }

    pub fn root(&self) -> PathBuf {
        self.beside("project")
    }

    /// A place outside the project, which is deleted with it.
    pub fn beside(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.root().join(file)).unwrap()
    }

    pub fn write(&self, file: &str, text: &str) {
        handout::write([(file, text)], &self.root()).unwrap();
    }

    /// Writes a file, and chooses it for handouts.
    pub fn add(&self, file: &str, text: &str) {
        self.write(file, text);
        self.write(CHOSEN, &format!("{}{file}\n", self.read(CHOSEN)));
    }

    /// Replaces the first `old` in a file, and returns the file's previous text.
    pub fn edit(&self, file: &str, old: &str, new: &str) -> String {
        let text = self.read(file);
        assert!(text.contains(old), "{file} lacks {old}");
        self.write(file, &text.replacen(old, new, 1));
        text
    }
}

/// The program `handout`, started in the project at `root`.
pub fn handout_in(root: &Path) -> Command {
    let mut command = git::isolated(rig::program("handout"));
    command.current_dir(root);
    command
}
