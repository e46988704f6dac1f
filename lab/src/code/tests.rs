//! Which files change the version of a small project, which is in no git repository.

use std::fs;
use std::os::unix::fs::symlink;

use tempfile::TempDir;

use super::version_of;

/// The workspace `labs` with the package `one`, which uses `outside` by path and `fork` as a patch.
struct Project(TempDir);

impl Project {
    fn new() -> Project {
        let project = Project(tempfile::tempdir().unwrap());
        project.append("labs/Cargo.toml", "[workspace]\nmembers = ['one']\n");
        project.append("labs/Cargo.toml", "[patch.crates-io]\nfork = { path = 'fork' }\n");
        for folder in ["labs/one", "labs/fork", "outside"] {
            project.add_package(folder);
        }
        project.append("labs/one/Cargo.toml", "[dependencies]\noutside.path = '../../outside'\n");
        project
    }

    fn add_package(&self, folder: &str) {
        let name = folder.rsplit('/').next().unwrap();
        self.append(&format!("{folder}/Cargo.toml"), &format!("[package]\nname = '{name}'\n"));
        self.append(&format!("{folder}/src/lib.rs"), "");
    }

    fn append(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, fs::read_to_string(&path).unwrap_or_default() + text).unwrap();
    }

    fn version(&self) -> String {
        version_of(&self.0.path().join("labs")).unwrap()
    }
}

#[test]
fn an_edit_of_any_source_changes_the_version() {
    let project = Project::new();
    project.append("labs/one/src/lib.rs", r#"include_str!("../prices.csv");"#);
    project.append("labs/one/src/lib.rs", r#"include!(concat!(env!("CARGO_MANIFEST_DIR"), "/a"))"#);
    project.append("labs/one/src/lib.rs", r#"#[path = "../../common.rs"] mod common;"#);

    let mut before = project.version();
    for file in [
        "labs/one/src/lib.rs",
        "labs/one/build.rs",
        "labs/one/prices.csv",
        "labs/one/a",
        "labs/common.rs",
        "labs/one/tests/schedules/votes.json",
        "labs/lab/handout/data/raft.cuts",
        "labs/Cargo.lock",
        "labs/.cargo/config.toml",
        "labs/solutions/raft/src/raft.rs",
        "labs/solutions/rsm/src/lib.rs",
        "labs/solutions/shardkv/src/group.rs",
        "labs/fork/src/lib.rs",
        "outside/src/lib.rs",
    ] {
        project.append(file, "\n");
        let after = project.version();
        assert_ne!(after, before, "{file}");
        before = after;
    }
}

#[test]
fn a_copy_with_submissions_reports_and_builds_has_the_same_version() {
    let copy = Project::new();
    copy.add_package("labs/mailed/ada/one");
    for file in [
        "labs/term.toml",
        "labs/solutions/README.md",
        "labs/one/sweep/part-1-of-2.json",
        "labs/one/build/CACHEDIR.TAG",
        "labs/one/build/generated.rs",
        "labs/one/tests/.main.rs.swp",
        "labs/one/tests/main.rs~",
    ] {
        copy.append(file, "\n");
    }
    let report = r#"{"format": 1, "backend": "sim", "profile": "dev", "complete": true,
        "wall_s": 1, "tests": [], "failures": [], "marks": {}}"#;
    copy.append("labs/one/tests/runs.json", report);
    symlink("..", copy.0.path().join("labs/one/src/circle")).unwrap();

    assert_eq!(copy.version(), Project::new().version());
}
