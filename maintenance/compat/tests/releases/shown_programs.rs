//! Checks the code that pages show without a generated block.
//!
//! Some pages give a whole crate: a manifest, a program, and a shell session. They are followed
//! here as a reader follows them, outside the workspace, so that the manifests count too. Each page
//! becomes one shell script:
//!
//! | block | effect |
//! |---|---|
//! | `toml` | is appended to `Cargo.toml` |
//! | `rust` | replaces the block of `src/main.rs` that [begins alike](beginning), or is appended |
//! | `console` | its commands run, and must print its other lines |

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use compat::root;
use rig::Ports;

const PAGES_WITH_A_CRATE: [&str; 7] = [
    "rsm/README.md",
    "kvraft/README.md",
    "docs/services/extend.md",
    "docs/services/rpcs.md",
    "docs/services/shards.md",
    "docs/services/snapshots.md",
    "docs/services/start.md",
];

/// The pages' servers listen on these ports, for which the test substitutes free ones.
const SHOWN_PORTS: [u16; 6] = [7101, 7102, 7103, 7104, 7105, 7106];

/// Ends a script at its first failure, and stops the servers that it has started.
const PROLOGUE: &str = "set -e\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n";

#[test]
#[ignore = "endurance"]
fn each_shown_crate_prints_what_its_page_says() {
    let temporary = tempfile::tempdir().unwrap();
    symlink(root(), temporary.path().join("raft-labs")).unwrap();
    let target = temporary.path().join("target");
    fs::create_dir(&target).unwrap();

    for page in PAGES_WITH_A_CRATE {
        let mut text = fs::read_to_string(root().join(page)).unwrap();
        let addresses = Ports::reserve(SHOWN_PORTS.len());
        for (port, address) in SHOWN_PORTS.iter().zip(addresses.iter()) {
            text = text.replace(&format!("127.0.0.1:{port}"), &address.to_string());
        }

        let folder = temporary.path().join(page.replace('/', "-"));
        fs::create_dir_all(folder.join("src")).unwrap();
        symlink(&target, folder.join("target")).unwrap();
        // With the workspace's versions of all dependencies, cargo needs no registry.
        fs::copy(root().join("Cargo.lock"), folder.join("Cargo.lock")).unwrap();

        let Session { script, shown_output } = Session::of(&text);
        let printed = run(&script, &folder, &target);
        assert_eq!(comparable(&printed), comparable(&shown_output), "{page}");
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

/// All that a page tells its reader to do, and what it says will be printed.
struct Session {
    script: String,
    shown_output: String,
}

impl Session {
    fn of(page: &str) -> Session {
        let mut session = Session { script: PROLOGUE.to_owned(), shown_output: String::new() };
        let mut program: Vec<&str> = Vec::new();

        let parts: Vec<&str> = page.split("```").collect();
        for [before, fenced] in parts.as_chunks().0 {
            if before.ends_with("-->\n") {
                continue; // a generated block, which scripts/book.py checks
            }
            match fenced.split_once('\n').unwrap() {
                ("toml", block) => session.add_write(">>Cargo.toml", block),
                ("rust", block) => {
                    match program.iter().position(|old| beginning(old) == beginning(block)) {
                        Some(position) => program[position] = block,
                        None => program.push(block),
                    }
                    session.add_write(">src/main.rs", &program.concat());
                }
                ("console", block) => session.add_console(block),
                _ => {}
            }
        }

        session.script += "cargo build\n"; // for edits after the page's last command
        session
    }

    fn add_write(&mut self, redirection: &str, content: &str) {
        self.script += &format!("cat {redirection} <<'END'\n{content}END\n");
    }

    fn add_console(&mut self, block: &str) {
        for line in block.split_inclusive('\n') {
            match line.strip_prefix("$ ").or_else(|| line.strip_prefix("> ")) {
                Some(command) => self.script += command,
                None => self.shown_output += line,
            }
        }
    }
}

/// The first line of a block that is neither a comment nor an attribute, without any arguments.
fn beginning(block: &str) -> Option<&str> {
    let line = block.lines().find(|line| !line.starts_with(['/', '#']))?;
    line.split('(').next()
}

/// The lines of an output, without empty ones and without the time that tests have taken.
fn comparable(output: &str) -> Vec<&str> {
    let lines = output.lines().filter(|line| !line.is_empty());
    lines.filter_map(|line| line.split("finished in").next()).collect()
}

/// Runs a script in `folder`, and returns its output. What it compiles must have no warnings.
fn run(script: &str, folder: &Path, target: &Path) -> String {
    let mut bash = Command::new("bash");
    bash.args(["-c", script]).current_dir(folder);
    bash.env("CARGO_TARGET_DIR", target).env("CARGO_BUILD_BUILD_DIR", target);
    bash.env("CARGO_NET_OFFLINE", "true").env("RUST_TEST_THREADS", "1");
    bash.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0"); // a quicker build

    // `cargo lab test` sets these for this test, and they would change what the page's tests print.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LAB_")) {
        bash.env_remove(name);
    }

    let output = bash.output().unwrap();

    let succeeded = output.status.success();
    let text = rig::text(&output);
    assert!(succeeded && !text.contains("--> src/"), "in {}:\n{text}", folder.display());
    String::from_utf8_lossy_owned(output.stdout)
}
