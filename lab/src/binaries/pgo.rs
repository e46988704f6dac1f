//! Builds tests with [profile-guided optimisation]. A first build counts how often each branch is
//! taken. The second one places the code that runs often side by side.
//!
//! [profile-guided optimisation]: https://doc.rust-lang.org/rustc/profile-guided-optimization.html

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context as _, Result, bail};

use super::built::{Built, Test, absolute};
use super::{Purpose, Selection};
use crate::inspect::last_run::modified;

/// The name that requests these builds. Cargo has no profile of this name.
pub const NAME: &str = "pgo";
/// The settings of both builds. The counts are valid only for the settings that produced them.
const BASE_PROFILE: &str = "sweep";
/// The number of seeds for each test while branches are counted.
const TRAINING_SEEDS: &str = "3";
/// What separates the flags in `CARGO_ENCODED_RUSTFLAGS`.
const FLAG_SEPARATOR: &str = "\x1f";

/// Builds the selected tests twice, and runs them in between if the code has changed.
pub(super) fn build(selection: &Selection, purpose: Purpose) -> Result<Built> {
    let toolchain = find_toolchain()?;
    let folder = absolute(&runner::runs_folder().join(NAME));
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    eprintln!("{NAME}: after a change, the tests are built twice, which takes some minutes");

    let generate_counts = format!("-Cprofile-generate={}", folder.display());
    let instrumented = toolchain.compile(selection, purpose, "pgo-counts", &generate_counts)?;

    let tests = selection.tests_for(purpose, &instrumented.binaries, None)?;
    let count_files = refresh_counts(&tests, &folder)?;
    let merged = merge(&toolchain.llvm_profdata, &count_files, &folder)?;

    let use_counts = format!("-Cprofile-use={}", merged.display());
    toolchain.compile(selection, purpose, NAME, &use_counts)
}

struct Toolchain {
    /// The compiler's target, such as `x86_64-unknown-linux-gnu`.
    target: String,
    /// LLVM's program for merging files of counts.
    llvm_profdata: PathBuf,
}

impl Toolchain {
    /// Builds the tests with an extra compiler `flag`, in a `profile` that is defined on the spot.
    fn compile(
        &self,
        selection: &Selection,
        purpose: Purpose,
        profile: &str,
        flag: &str,
    ) -> Result<Built> {
        let mut command = selection.command_for(purpose, profile);
        command.args(["--config", &format!("profile.{profile}.inherits = '{BASE_PROFILE}'")]);
        // Naming a target keeps the flags away from build scripts, which would otherwise write
        // counts too.
        command.args(["--target", &self.target]);
        command.env_remove("RUSTFLAGS").env("CARGO_ENCODED_RUSTFLAGS", with_flag(flag));
        Built::by(command)
    }
}

/// Returns a file of counts in `folder` for each binary. A binary runs only if its file is missing
/// or older than the binary.
fn refresh_counts(tests: &[Test], folder: &Path) -> Result<Vec<PathBuf>> {
    let mut count_files = Vec::new();
    for tests_of_binary in tests.chunk_by(|a, b| a.binary == b.binary) {
        let binary = &tests_of_binary[0].binary;
        let name = binary.file_name().context("a binary without a name")?;
        let file = folder.join(name).with_extension("profraw");
        // The time of a missing file is `None`, which is less than any other.
        if modified(&file) < modified(binary) {
            record_counts(tests_of_binary, &file)?;
        }
        count_files.push(file);
    }
    Ok(count_files)
}

/// The user's compiler flags plus `flag`, encoded so that cargo accepts flags that contain spaces.
fn with_flag(flag: &str) -> String {
    let encoded = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_else(|_| {
        let plain = env::var("RUSTFLAGS").unwrap_or_default();
        plain.split_whitespace().collect::<Vec<_>>().join(FLAG_SEPARATOR)
    });
    if encoded.is_empty() { flag.to_owned() } else { format!("{encoded}{FLAG_SEPARATOR}{flag}") }
}

/// Runs tests of one binary, which writes its counts to `file`. It does not matter whether the
/// tests pass.
fn record_counts(tests: &[Test], file: &Path) -> Result<()> {
    let binary = &tests[0].binary;
    let mut command = tests[0].process(binary);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
        .envs([("LAB_SEEDS", TRAINING_SEEDS), ("LAB_SHRINK", "0")])
        .env("LLVM_PROFILE_FILE", file);
    command.arg("--exact").args(tests.iter().map(|test| &test.path));
    command.status().with_context(|| format!("cannot start {}", binary.display()))?;
    if !file.exists() {
        bail!("{} wrote no profiling data", binary.display());
    }
    Ok(())
}

/// Merges the counts into a file in `folder`. The file stays as it is if nothing has changed:
/// otherwise cargo would build everything again.
fn merge(llvm_profdata: &Path, count_files: &[PathBuf], folder: &Path) -> Result<PathBuf> {
    let new = folder.join("new.profdata");
    let merged = folder.join("merged.profdata");
    let mut command = Command::new(llvm_profdata);
    let output = command.args(["merge", "-o"]).arg(&new).args(count_files).output();
    let output = output.with_context(|| format!("cannot start {}", llvm_profdata.display()))?;
    if !output.status.success() {
        bail!(
            "{} cannot read the profiling data: its LLVM version must match the compiler's \
             (`rustc -vV`)\n{}",
            llvm_profdata.display(),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }

    if fs::read(&new).ok() != fs::read(&merged).ok() {
        fs::rename(&new, &merged).with_context(|| merged.display().to_string())?;
    }
    Ok(merged)
}

/// The target of the compiler, and its `llvm-profdata` or the one that `LLVM_PROFDATA` names.
fn find_toolchain() -> Result<Toolchain> {
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).args(["--print", "target-libdir"]).output();
    let output = output.context("cannot start rustc")?.stdout;

    // The answer has the form `…/rustlib/<target>/lib`, and LLVM's tools are in `bin` next to it.
    let libraries = PathBuf::from(String::from_utf8_lossy(&output).trim());
    let target = libraries.parent().and_then(Path::file_name).context("rustc has no target")?;
    let target = target.to_string_lossy().into_owned();

    if let Some(path) = env::var_os("LLVM_PROFDATA") {
        return Ok(Toolchain { target, llvm_profdata: path.into() });
    }
    let path = libraries.with_file_name("bin").join("llvm-profdata");
    if !path.exists() {
        bail!(
            "the profile `{NAME}` needs llvm-profdata: run `rustup component add llvm-tools`, or \
             name one in LLVM_PROFDATA"
        );
    }
    Ok(Toolchain { target, llvm_profdata: path })
}
