//! `lab new-service --from URL` gives the same service whatever git the user has, or lacks.

use std::fs;
use std::path::Path;
use std::process::Command;

use compat::root;

use super::{from_shell, run_ok};

/// Settings that change what a clone writes, or that make every commit fail.
const PERSONAL_SETTINGS: &str = "[core]\nautocrlf = true\n[commit]\ngpgsign = true\n\
                                 [clone]\ndefaultRemoteName = mine\n";

#[test]
fn a_service_is_fetched_under_personal_settings_and_without_git() {
    if !rig::is_installed("git") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let labs = home.join("the labs");
    commit_small_labs(&labs, home);
    fs::write(home.join(".gitconfig"), PERSONAL_SETTINGS).unwrap();

    // Both services are created inside a repository that is not their own.
    let url = format!("file://{}", labs.display());
    let new_service = |name: &str| {
        let mut lab = from_shell(&["new-service", name, "--from", &url]);
        lab.current_dir(&labs).env("CARGO_HOME", home.join("cargo"));
        lab.env("CARGO", env!("CARGO")).env("CARGO_NET_OFFLINE", "false");
        lab.env("CARGO_NET_GIT_FETCH_WITH_CLI", "false");
        use_git_settings_of(home, &mut lab);
        lab
    };
    run_ok(&mut new_service("stock"));
    let rustc = Path::new(env!("CARGO")).with_file_name("rustc");
    run_ok(new_service("votes").env("PATH", home).env("RUSTC", rustc));

    let manifest = |name: &str| fs::read_to_string(labs.join(name).join("Cargo.toml")).unwrap();
    assert!(manifest("stock").contains(&format!("\nrsm = {{ git = {url:?} }}\n")));
    assert_eq!(manifest("votes"), manifest("stock").replace("\"stock\"", "\"votes\""));
}

/// Creates a repository with only what the command reads, so that cargo needs no registry.
fn commit_small_labs(labs: &Path, home: &Path) {
    for folder in ["services/tally", "labgob/src"] {
        fs::create_dir_all(labs.join(folder)).unwrap();
    }
    for file in ["Cargo.toml", "Cargo.lock", "clippy.toml", "services/tally/Cargo.toml"] {
        fs::copy(root().join(file), labs.join(file)).unwrap();
    }
    fs::write(labs.join("labgob/Cargo.toml"), "[package]\nname = \"labgob\"\n").unwrap();
    fs::write(labs.join("labgob/src/lib.rs"), "").unwrap();

    for line in ["init", "add .", "-c user.name=test -c user.email=test@example.org commit -m labs"]
    {
        let mut git = Command::new("git");
        use_git_settings_of(home, &mut git);
        run_ok(git.current_dir(labs).args(line.split(' ')));
    }
}

/// Hides the git settings of whoever runs this test from a command.
fn use_git_settings_of(home: &Path, command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("GIT_") {
            command.env_remove(name);
        }
    }
    command.env("GIT_CONFIG_GLOBAL", home.join(".gitconfig")).env("GIT_CONFIG_NOSYSTEM", "1");
    command.env("HOME", home).env("XDG_CONFIG_HOME", home);
}
