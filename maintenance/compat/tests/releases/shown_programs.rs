//! Checks the code that pages show without a generated block.
//!
//! Some pages give a whole crate: a manifest, a program, and what `cargo run` prints. They are
//! built here as a reader builds them, outside the workspace, so that the manifests count too.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use compat::root;

const PAGES_WITH_A_CRATE: [&str; 5] = [
    "rsm/README.md",
    "kvraft/README.md",
    "docs/services/extend.md",
    "docs/services/snapshots.md",
    "docs/services/start.md",
];

#[test]
#[ignore = "endurance"]
fn each_shown_crate_prints_what_its_page_says() {
    let temporary = tempfile::tempdir().unwrap();
    symlink(root(), temporary.path().join("raft-labs")).unwrap();
    let target = temporary.path().join("target");

    for page in PAGES_WITH_A_CRATE {
        let text = fs::read_to_string(root().join(page)).unwrap();
        let (code, rest) = text.split_once("```console\n").expect(page);
        let (session, _) = rest.split_once("```").expect(page);

        let folder = temporary.path().join(page.replace('/', "-"));
        fs::create_dir_all(folder.join("src")).unwrap();
        fs::write(folder.join("Cargo.toml"), blocks(code, "toml").concat()).unwrap();
        fs::write(folder.join("src/main.rs"), blocks(code, "rust").concat()).unwrap();
        // With the workspace's versions of all dependencies, cargo needs no registry.
        fs::copy(root().join("Cargo.lock"), folder.join("Cargo.lock")).unwrap();

        let commands = session.lines().filter_map(|line| line.strip_prefix("$ cargo "));
        let printed: String = commands
            .map(|command| format!("$ cargo {command}\n{}", run_cargo(command, &folder, &target)))
            .collect();
        assert_eq!(printed, session, "{page}");
    }
}

/// The tutorial shows the template's state machine under the name that its reader has chosen.
#[test]
fn the_tutorial_shows_the_whole_state_machine_of_the_template() {
    let tutorial = fs::read_to_string(root().join("docs/services/tutorial.md")).unwrap();
    let template = fs::read_to_string(root().join("services/tally/src/machine.rs")).unwrap();

    let (_introduction, code) = template.split_once("\n\n").unwrap();
    assert_eq!(blocks(&tutorial, "rust")[0], code.replace("Tally", "Stock"));
}

/// The content of each fenced block in this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let parts = page.split("```");
    parts.filter_map(|part| part.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// Runs cargo in `folder`, and returns the program's output. The program must have no warnings.
fn run_cargo(arguments: &str, folder: &Path, target: &Path) -> String {
    let mut cargo = lab::binaries::cargo();
    cargo.arg("--offline").args(arguments.split(' ')).current_dir(folder);
    cargo.env("CARGO_TARGET_DIR", target).env("CARGO_BUILD_BUILD_DIR", target);
    let output = cargo.output().unwrap();

    let messages = String::from_utf8_lossy_owned(output.stderr);
    let has_warning = messages.contains("src/main.rs");
    assert!(output.status.success() && !has_warning, "in {}:\n{messages}", folder.display());
    String::from_utf8_lossy_owned(output.stdout)
}
