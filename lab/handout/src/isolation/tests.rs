//! Builds a toy workspace with the real cargo, on a machine that has awkward settings.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::{COLLECTED, Environment, IsolatedBuild, environment, policy, shell_commands};

/// It has a warning, and prints how it was built.
const PROGRAM: &str = r#"
fn main() {
    "1".parse::<u8>();
    let checks_overflow = std::panic::catch_unwind(|| std::hint::black_box(255u8) + 1).is_err();
    print!("{} {checks_overflow} {:?}", cfg!(debug_assertions), option_env!("RUSTC_BOOTSTRAP"));
}"#;
const AS_THE_COPY_SAYS: &str = "false true None";

/// Each line would make the build fail, change the program, or put it in another place.
const AWKWARD_SETTINGS: &str = r#"
paths = ["missing"]
build.warnings = "deny"
build.build-dir = "shared"
build.target-dir = "shared"
build.target = "wasm32-unknown-unknown"
build.rustflags = ["-Dwarnings"]
build.rustc-wrapper = "false"
build.rustc-workspace-wrapper = "false"
target.'cfg(unix)' = { runner = "false", rustflags = "-C panic=abort" }
profile.dev.package.toy = { overflow-checks = false, debug-assertions = true }
env.RUSTC_BOOTSTRAP = { value = "1", force = true }
"#;

/// A temporary folder that stands for `/`. It has a checkout, a copy of it, and cargo's home.
struct Machine {
    top: TempDir,
    environment: Environment,
}

impl Machine {
    fn new() -> Machine {
        let mut machine = Machine { top: TempDir::new().unwrap(), environment: environment() };
        machine.set("CARGO_HOME", machine.path("cargo").to_str().unwrap());
        machine.write("user/labs/Cargo.toml", "");
        machine.write("build/copy/.cargo/config.toml", "profile.dev.debug-assertions = false");
        machine.write_package("build/copy", "toy", "[workspace]");
        machine.write("build/copy/src/main.rs", PROGRAM);
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.top.path().join(name)
    }

    fn set(&mut self, name: &str, value: &str) {
        self.environment.insert(name.to_owned(), value.into());
    }

    fn write(&self, name: &str, text: &str) {
        crate::write([(name, text)], self.top.path()).unwrap();
    }

    fn write_package(&self, folder: &str, name: &str, more: &str) {
        let manifest =
            format!("[package]\nname = '{name}'\nversion = '1.0.0'\nedition = '2024'\n{more}");
        self.write(&format!("{folder}/Cargo.toml"), &manifest);
    }

    fn cargo_run(&self) -> anyhow::Result<Command> {
        let [root, copy, target] = ["user/labs", "build/copy", "build"].map(|name| self.path(name));
        let build = IsolatedBuild { root: &root, copy: &copy, target: &target };
        let isolated = build.cargo_in(self.top.path(), &self.environment, "run")?;

        // The command only says how it differs from the environment of its process.
        let mut command = Command::new(isolated.get_program());
        command.args(isolated.get_args()).current_dir(isolated.get_current_dir().unwrap());
        command.envs(&self.environment);
        for (name, value) in isolated.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        Ok(command)
    }

    /// What the program prints.
    fn run(&self) -> String {
        let output = self.cargo_run().unwrap().output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn no_variable_changes_a_build() {
    let mut machine = Machine::new();
    let shared = machine.path("shared");
    for (name, value) in [
        ("CARGO_BUILD_WARNINGS", "deny"),
        ("CARGO_BUILD_BUILD_DIR", shared.to_str().unwrap()),
        ("CARGO_TARGET_DIR", shared.to_str().unwrap()),
        ("CARGO_BUILD_TARGET", "wasm32-unknown-unknown"),
        ("CARGO_PROFILE_DEV_OVERFLOW_CHECKS", "false"),
        ("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "true"),
        ("CARGO_ENCODED_RUSTFLAGS", "-D\x1fwarnings"),
        ("RUSTC_WRAPPER", "false"),
        ("RUSTC_BOOTSTRAP", "1"),
    ] {
        machine.set(name, value);
    }
    assert_eq!(machine.run(), AS_THE_COPY_SAYS);
    assert!(machine.path("build/debug/toy").exists() && !shared.exists());
}

#[test]
fn no_file_changes_a_build() {
    for file in [
        "cargo/config.toml",
        "cargo/config",
        "user/.cargo/config.toml",
        "user/labs/.cargo/config.toml",
        "build/.cargo/config",
    ] {
        let machine = Machine::new();
        machine.write(file, AWKWARD_SETTINGS);
        assert_eq!(machine.run(), AS_THE_COPY_SAYS, "{file}");
        assert!(!machine.path("shared").exists(), "{file}");
    }

    let machine = Machine::new();
    machine.write("cargo/config.toml", "include = [{ path = 'more/mine.toml' }]");
    machine.write("cargo/more/mine.toml", AWKWARD_SETTINGS);
    assert_eq!(machine.run(), AS_THE_COPY_SAYS);
}

#[test]
fn only_the_profiles_in_the_file_of_the_copy_change_a_build() {
    let machine = Machine::new();
    machine.write("build/copy/.cargo/config.toml", AWKWARD_SETTINGS);
    assert_eq!(machine.run(), "true false None");
}

#[test]
fn settings_that_cannot_be_hidden_are_refused() {
    let machine = Machine::new();
    machine.write(".cargo/config.toml", "net.offline = true\nalias.t = 'test'");
    assert!(machine.cargo_run().is_ok());

    machine.write(".cargo/config.toml", "build.rustflags = ['-Dwarnings']");
    let error = machine.cargo_run().unwrap_err().to_string();
    assert!(error.starts_with("`build.rustflags` in /"), "{error}");
}

/// The mirror and the linker have relative paths, and share their file with awkward settings.
#[test]
fn a_mirror_and_a_linker_keep_working() {
    const NEEDED: &str = "source.crates-io.replace-with = 'mirror'\n\
        source.mirror.directory = 'crates'\n\
        net.offline = true\n\
        env.LINKER_LOG = { value = 'linked', relative = true }\n\
        [target.'cfg(all())']\n\
        linker = 'tools/cc'\n\
        rustflags = ['-Clink-arg=-Lmine', '-Dunused']";

    for (base, folder) in [("", "cargo"), ("user/", "user/.cargo")] {
        let mut machine = Machine::new();
        machine
            .environment
            .retain(|name, _| !name.ends_with("RUSTFLAGS") && !name.ends_with("LINKER"));
        machine.write(&format!("{folder}/config.toml"), &format!("{AWKWARD_SETTINGS}{NEEDED}"));
        machine.write_package("build/copy", "toy", "[workspace]\n[dependencies]\nmirrored = '1'");
        machine.write_package(&format!("{base}crates/mirrored"), "mirrored", "");
        machine.write(&format!("{base}crates/mirrored/src/lib.rs"), "");
        machine.write(&format!("{base}crates/mirrored/.cargo-checksum.json"), r#"{"files": {}}"#);

        // Linux does not execute a file that a child of another test has inherited for writing.
        machine.write(
            &format!("{base}tools/draft"),
            "#!/bin/sh\necho \"$@\" >\"$LINKER_LOG\"; cc \"$@\"",
        );
        let tools = machine.path(&format!("{base}tools"));
        assert!(
            Command::new("install")
                .args(["draft", "cc"])
                .current_dir(tools)
                .status()
                .unwrap()
                .success()
        );

        assert_eq!(machine.run(), AS_THE_COPY_SAYS);
        let linked = fs::read_to_string(machine.path(&format!("{base}linked"))).unwrap();
        assert!(linked.contains("-Lmine"), "{linked}");
    }
}

#[test]
fn the_home_is_replaced_only_for_its_settings_and_keeps_its_downloads() {
    let machine = Machine::new();
    let home_of_cargo = || {
        let command = machine.cargo_run().unwrap();
        PathBuf::from(
            command.get_envs().find(|(name, _)| *name == "CARGO_HOME").unwrap().1.unwrap(),
        )
    };
    machine.write("cargo/registry/crate", "downloaded");
    machine.write("cargo/config.toml", "http.proxy = 'proxy'\nalias.t = 'test'");
    assert_eq!(home_of_cargo(), machine.path("cargo"));

    machine.write("cargo/config.toml", "build.warnings = 'deny'");
    assert!(!home_of_cargo().join("config.toml").exists());
    assert_eq!(fs::read_to_string(home_of_cargo().join("registry/crate")).unwrap(), "downloaded");
}

#[test]
fn variables_and_nearer_files_take_precedence() {
    let mut machine = Machine::new();
    machine.environment.retain(|name, _| !name.starts_with("CARGO_NET_"));
    machine.set("CARGO_NET_OFFLINE", "true");
    machine.write(
        "user/.cargo/config.toml",
        "net = { offline = false, retry = 1 }\nbuild.rustflags = ['-La']",
    );
    machine.write("user/labs/.cargo/config.toml", "net.retry = 2\nbuild.rustflags = ['-Lb']");

    machine.cargo_run().unwrap();
    let collected = fs::read_to_string(machine.path("build/copy").join(COLLECTED)).unwrap();
    let expected =
        "build.rustflags = ['-La', '-Lb']\nnet.retry = 2\nprofile.dev.debug-assertions = false";
    assert_eq!(collected.parse::<toml::Table>().unwrap(), expected.parse().unwrap());
}

#[test]
fn a_workspace_of_the_user_gets_a_build_of_its_own() {
    let mut machine = Machine::new();
    machine.write("cargo/config.toml", "build = { build-dir = 'shared', warnings = 'deny' }");
    machine.set("CARGO_TARGET_DIR", machine.path("shared").to_str().unwrap());
    machine.set("RUSTFLAGS", "-Dwarnings -Lada's");
    machine.set("RUST_LOG", "debug");

    let commands = shell_commands(&machine.environment);
    let script = format!("{commands}\"$CARGO\" build && echo $RUSTFLAGS $RUST_LOG");
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).envs(&machine.environment).current_dir(machine.path("build/copy"));
    let output = shell.output().unwrap();

    assert_eq!(String::from_utf8_lossy(&output.stdout), "-Lada's debug\n", "{output:?}");
    assert!(machine.path("build/copy/target/debug/toy").exists());
    assert!(!machine.path("shared").exists());
}

#[test]
fn only_flags_for_the_linker_are_kept() {
    let needed = "-C linker=clang -Clink-arg=-fuse-ld=mold --codegen link_args=-s -L /lib \
                  -Ctarget-feature=-crt-static";
    let flags = format!("-D warnings -C opt-level=0 {needed} --cfg x -Clink-dead-code -Zbuild -C");
    assert_eq!(policy::linker_flags_in("RUSTFLAGS", &flags), needed);
}
