//! Builds test binaries and lists their tests.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use cargo_metadata::{Artifact, Message, MetadataCommand};
use runner::Settings;

use crate::parts::{self, PARTS, Part};
use crate::{pgo, typed};

#[derive(Clone, Debug)]
pub struct Test {
    pub package: String,
    /// The part of the labs or the package, by which the test was selected; `-` for neither.
    pub part: String,
    /// Its name in the test binary: `election_3a::initial_election_3a`.
    pub path: String,
    pub binary: PathBuf,
    /// The folder in which cargo would run it.
    pub folder: PathBuf,
}

impl Test {
    pub fn name(&self) -> &str {
        last(&self.path)
    }

    /// The command that runs only this test, without the variables of the runner.
    pub fn command(&self) -> Command {
        let mut command = self.process(&self.binary);
        command.args(["--exact", &self.path, "--nocapture", "--test-threads=1"]);
        command
    }

    /// The command that starts a program in the folder of the test, without the variables of the
    /// runner.
    pub fn process(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.folder).stdin(Stdio::null());
        for variable in Settings::VARIABLES {
            command.env_remove(variable);
        }
        share_runs_folder(&mut command);
        command
    }
}

/// Makes a test process write the files of its runs where this program looks for them.
pub(crate) fn share_runs_folder(command: &mut Command) {
    command.env("LAB_RUNS", absolute(&runner::runs_folder()));
}

/// Whether a test repeats another one under a seed that once failed: `figure8_seed_487_3c`.
fn repeats_seed(name: &str) -> bool {
    let number = name.split_once("_seed_").map(|(_, number)| number);
    number.is_some_and(|number| number.starts_with(|first: char| first.is_ascii_digit()))
}

fn last(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}

#[derive(Clone, Debug)]
pub enum Selection {
    /// All tests of these parts of the labs.
    Parts(Vec<&'static Part>),
    Packages(Vec<String>),
    Workspace,
    /// All tests of this binary, which is not built again.
    Binary(PathBuf),
}

#[derive(Clone, Debug)]
pub struct Binary {
    pub package: String,
    /// Name of the test target; empty for unit tests.
    target: String,
    pub path: PathBuf,
    pub folder: PathBuf,
}

#[derive(Default)]
pub struct Built {
    pub binaries: Vec<Binary>,
    /// Whether there is a library, whose documentation may have tests.
    pub library: bool,
}

impl Built {
    /// Runs a cargo command that builds tests and reports the binaries as JSON.
    pub fn by(mut command: Command) -> Result<Built> {
        Ok(Built::read(&Built::messages(&mut command)?))
    }

    /// Runs a cargo command that builds tests, and returns its messages for [`read`](Built::read).
    /// Cargo shows its progress and the errors of the compiler on stderr.
    pub fn messages(command: &mut Command) -> Result<Vec<u8>> {
        let built = command.stderr(Stdio::inherit()).output().context("cannot start cargo")?;
        if !built.status.success() {
            bail!("the tests could not be built");
        }
        Ok(built.stdout)
    }

    /// The test binaries among the messages of cargo.
    pub fn read(messages: &[u8]) -> Built {
        let mut result = Built::default();
        let messages = String::from_utf8_lossy(messages);
        for message in Message::parse_stream(messages.as_bytes()).flatten() {
            let Message::CompilerArtifact(artifact) = message else { continue };
            let Artifact { package_id, manifest_path, target, profile, executable, .. } = artifact;
            let (Some(path), Some(folder), true) =
                (executable, manifest_path.parent(), profile.test)
            else {
                continue;
            };
            result.library |= target.is_lib();
            let (package, path, folder) =
                (package_name(&package_id.repr), path.into(), folder.into());
            // The unit tests of this crate are no lab tests, although the crate has their name.
            let target = if target.is_test() { target.name } else { String::new() };
            result.binaries.push(Binary { package, target, path, folder });
        }
        result.binaries.sort_by(|a, b| (&a.package, &a.target).cmp(&(&b.package, &b.target)));
        result
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = match self {
            Selection::Parts(parts) => parts.iter().map(|part| part.name).collect(),
            Selection::Packages(packages) => packages.iter().map(String::as_str).collect(),
            Selection::Workspace => vec!["everything"],
            Selection::Binary(path) => return write!(f, "{}", path.display()),
        };
        f.write_str(&names.join(","))
    }
}

impl Selection {
    /// The tests that the text of an option selects: parts of the labs, or crates of the workspace,
    /// such as services. Without a text, all tests of a workspace that has none of the labs.
    /// `option` is the option with this text, for errors.
    pub fn parse(option: &str, text: &str) -> Result<Selection> {
        let error = match parts::parse(option, text) {
            Ok(parts) => return Ok(Selection::Parts(parts)),
            Err(error) => error,
        };
        let wanted: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
        // No crate has a name like `9` or `4c-3a`, so cargo need not be asked.
        if wanted.iter().any(|name| name.starts_with(|first: char| first.is_ascii_digit())) {
            return Err(error);
        }
        if text.is_empty() {
            return match Selection::all() {
                Selection::Workspace => Ok(Selection::Workspace),
                _ => Err(error),
            };
        }
        let crates = crates()?;
        if wanted.iter().all(|name| crates.contains(name)) {
            return Ok(Selection::Packages(wanted));
        }
        bail!("{error}, or a crate: {}", crates.join(", "))
    }

    /// All parts of the labs, or all tests of a workspace that has none of the labs.
    pub fn all() -> Selection {
        match crates() {
            Ok(crates) if !has_labs(&crates) => Selection::Workspace,
            _ => Selection::Parts(PARTS.iter().collect()),
        }
    }

    pub fn package_options(&self) -> Vec<String> {
        let mut packages: Vec<&str> = match self {
            Selection::Parts(parts) => {
                parts.iter().flat_map(|part| part.packages).copied().collect()
            }
            Selection::Packages(packages) => packages.iter().map(String::as_str).collect(),
            Selection::Workspace | Selection::Binary(_) => Vec::new(),
        };
        packages.sort_unstable();
        packages.dedup();
        packages.iter().flat_map(|package| ["-p".to_owned(), (*package).to_owned()]).collect()
    }

    /// The part of a test, or its package; `None` if it is not selected. Sweeps leave out second
    /// targets.
    fn part_of<'a>(&self, binary: &'a Binary, name: &str, sweep: bool) -> Option<&'a str> {
        let Selection::Parts(parts) = self else { return Some(&binary.package) };
        let fits = |part: &&&Part| {
            let target = binary.target == "lab" || !sweep && part.also == Some(&binary.target);
            target && part.packages.contains(&binary.package.as_str()) && name.contains(part.filter)
        };
        parts.iter().find(fits).map(|part| part.name)
    }

    /// Builds the binaries in a profile of cargo or in `pgo`, if something has changed. Cargo's
    /// messages go to stderr.
    pub fn build(&self, profile: &str, sweep: bool) -> Result<Built> {
        if let Selection::Binary(path) = self {
            let target = String::new();
            let (package, path, folder) = ("-".to_owned(), path.clone(), ".".into());
            let binaries = vec![Binary { package, target, path, folder }];
            return Ok(Built { binaries, library: false });
        }
        if profile == pgo::NAME {
            return pgo::build(self, sweep);
        }
        let mut command = self.command(profile, sweep, builds_whole_workspace()?);
        if matches!(self, Selection::Parts(_)) && !Path::new("Cargo.lock").is_file() {
            // In the folder of a package, cargo would look for the parts only there.
            command.current_dir(workspace().unwrap_or_else(|_| ".".into()));
        }
        Built::by(command)
    }

    /// The command that builds the binaries in a profile of cargo. With `whole_workspace`, the lab
    /// tests of all packages are built, not only those of the selected ones.
    pub fn command(&self, profile: &str, sweep: bool, whole_workspace: bool) -> Command {
        let mut command = cargo();
        command.args(["test", "--no-run", "--profile", profile]);
        command.arg("--message-format=json-render-diagnostics");
        if !matches!(self, Selection::Parts(_)) || !whole_workspace {
            command.args(self.package_options());
        }
        if let Selection::Parts(parts) = self {
            command.args(["--test", "lab"]);
            for target in parts.iter().filter(|_| !sweep).filter_map(|part| part.also) {
                command.args(["--test", target]);
            }
        }
        command
    }

    /// Builds the lab tests of all packages in the workspace at `folder`. Other workspaces can use
    /// the same `target` folder, if this one has [marked versions](mark_versions).
    pub fn build_labs_in(&self, folder: &Path, target: &Path) -> Result<Built> {
        let mut command = cargo();
        command.current_dir(folder).env("CARGO_TARGET_DIR", target);
        command.args(["test", "--quiet", "--no-run", "--test", "lab*"]);
        command.arg("--message-format=json-render-diagnostics").args(self.package_options());
        Built::by(command)
    }

    /// The tests in `binaries` that have the name `filter`; if there are none, those whose names
    /// contain it.
    ///
    /// # Errors
    /// If a binary cannot list its tests, or if no test matches. The error then lists similar
    /// names.
    pub fn tests(
        &self,
        binaries: &[Binary],
        filter: Option<&str>,
        sweep: bool,
    ) -> Result<Vec<Test>> {
        let mut all = Vec::new();
        // A sweep would run the original test twice under each seed.
        let are_left_out = sweep && filter.is_none_or(|filter| !filter.contains("seed"));
        // `lab`, and `lab-…` for tests that are built only with the whole package.
        let is_lab = |binary: &Binary| binary.target == "lab" || binary.target.starts_with("lab-");
        let has_lab_tests =
            |package: &str| binaries.iter().any(|it| is_lab(it) && it.package == package);
        for binary in binaries {
            // Most other tests of such a package take no seeds.
            if sweep && !is_lab(binary) && has_lab_tests(&binary.package) {
                continue;
            }
            for path in list(binary)? {
                if are_left_out && repeats_seed(last(&path)) {
                    continue;
                }
                let Some(part) = self.part_of(binary, last(&path), sweep) else { continue };
                let Binary { package, path: file, folder, .. } = binary.clone();
                all.push(Test { package, part: part.to_owned(), path, binary: file, folder });
            }
        }
        let Some(filter) = filter else {
            return if all.is_empty() { bail!("there are no such tests") } else { Ok(all) };
        };
        // Modules and other tests may contain the name of a test.
        let has_name = |test: &Test| test.name() == filter || test.path == filter;
        let is_name = all.iter().any(has_name);
        let (tests, others): (Vec<Test>, Vec<Test>) = all
            .into_iter()
            .partition(|test| has_name(test) || !is_name && test.path.contains(filter));
        if tests.is_empty() {
            let names: Vec<&str> = others.iter().map(Test::name).collect();
            bail!(
                "{}: no test has a name with this text; {}",
                typed("test", filter),
                similar(filter, &names)
            );
        }
        Ok(tests)
    }
}

/// Adds `+mark` to the version of the packages in a copy of the workspace.
///
/// Cargo needs this if the copy is built in the target folder of the original. It tells packages
/// apart by their versions, not by their folders. With equal versions, it takes the build of the
/// copy for one of the original, and does not build changed files.
pub fn mark_versions(folder: &Path, mark: &str) -> Result<()> {
    let path = folder.join("Cargo.toml");
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let marked = with_marked_version(&text, mark)
        .with_context(|| format!("{}: [workspace.package] sets no version", path.display()))?;
    std::fs::write(&path, marked).with_context(|| path.display().to_string())
}

fn with_marked_version(manifest: &str, mark: &str) -> Option<String> {
    const VERSION: &str = "\nversion = \"";
    let section = manifest.find("[workspace.package]\n")?;
    let start = section + manifest[section..].find(VERSION)? + VERSION.len();
    let end = start + manifest[start..].find('"')?;
    let is_in_section = !manifest[section..start].contains("\n[");
    is_in_section.then(|| format!("{}+{mark}{}", &manifest[..end], &manifest[end..]))
}

/// The names that are most similar to `wanted`, for an error.
fn similar(wanted: &str, names: &[&str]) -> String {
    const SHOWN: usize = 5;
    let likeness = |name: &str| {
        // A part of a name may be meant.
        let words: Vec<&str> = name.split('_').collect();
        let count = wanted.split('_').count().min(words.len());
        let parts = words.windows(count).map(|window| strsim::jaro(wanted, &window.join("_")));
        parts.fold(strsim::jaro(wanted, name), f64::max)
    };
    let mut scored: Vec<(f64, &str)> = names.iter().map(|name| (likeness(name), *name)).collect();
    scored.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    scored.dedup();
    let close = scored.iter().filter(|(score, _)| *score > 0.75);
    let close: Vec<&str> = close.take(SHOWN).map(|(_, name)| *name).collect();
    if !close.is_empty() {
        return format!("similar: {}", close.join(", "));
    }
    let all: Vec<&str> = scored.iter().take(SHOWN).map(|(_, name)| *name).collect();
    format!("there are {} tests, such as {}", scored.len(), all.join(", "))
}

/// The cargo that has started this program, otherwise the one on the path.
pub fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` describes this program's package in variables. Some build scripts depend on them,
    // so `cargo test` would build their crates again after each `cargo lab`.
    let describes_package =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(describes_package) {
            cargo.env_remove(name);
        }
    }
    cargo
}

fn has_labs(crates: &[String]) -> bool {
    PARTS.iter().flat_map(|part| part.packages).any(|package| crates.iter().any(|it| it == package))
}

/// The names of the workspace's crates.
pub fn crates() -> Result<Vec<String>> {
    let metadata = match MetadataCommand::new().no_deps().exec() {
        Err(cargo_metadata::Error::CargoMetadata { stderr }) => bail!("{}", stderr.trim()),
        metadata => metadata?,
    };
    Ok(metadata.packages.iter().map(|package| package.name.to_string()).collect())
}

/// Whether `LAB_BUILD=workspace` requests one build for all parts. Otherwise cargo may enable other
/// features of the dependencies for each package, and then compiles them again.
fn builds_whole_workspace() -> Result<bool> {
    match std::env::var("LAB_BUILD").as_deref() {
        Err(_) | Ok("") => Ok(false),
        Ok("workspace") => Ok(true),
        Ok(other) => bail!("LAB_BUILD={other}: expected `workspace` or nothing"),
    }
}

/// The folder of the workspace.
pub fn workspace() -> Result<PathBuf> {
    let project = cargo()
        .args(["locate-project", "--workspace", "--message-format=plain"])
        .output()
        .context("cannot start cargo")?;
    if !project.status.success() {
        bail!("{}", String::from_utf8_lossy(&project.stderr).trim());
    }
    let path = PathBuf::from(String::from_utf8_lossy(&project.stdout).trim());
    path.parent().map(Path::to_path_buf).context("there is no workspace here")
}

/// `raft-core` of `path+file:///labs/raft/core#raft-core@0.1.0`, `raft` of `…/labs/raft#0.1.0`.
fn package_name(id: &str) -> String {
    let (url, version) = id.rsplit_once('#').unwrap_or((id, ""));
    match version.split_once('@') {
        Some((name, _)) => name.to_owned(),
        None => url.rsplit('/').next().unwrap_or(url).to_owned(),
    }
}

/// The paths of a binary's tests.
fn list(binary: &Binary) -> Result<Vec<String>> {
    let listed = Command::new(&binary.path)
        .current_dir(&binary.folder)
        .args(["--list", "--format", "terse"])
        .output()
        .with_context(|| format!("cannot start {}", binary.path.display()))?;
    if !listed.status.success() {
        bail!("{} cannot list its tests: {}", binary.path.display(), listed.status);
    }
    let text = String::from_utf8_lossy(&listed.stdout);
    Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

#[derive(Clone, Debug)]
pub struct Build {
    pub selection: Selection,
    /// A profile of the workspace: `test`, `sweep`, `soak`, …, or `pgo`.
    pub profile: String,
}

impl Build {
    /// Builds the tests for a sweep or a replay and returns those that `filter` selects: see
    /// [`Selection::tests`].
    pub fn tests(&self, filter: Option<&str>) -> Result<Vec<Test>> {
        let built = self.selection.build(&self.profile, true)?;
        self.selection.tests(&built.binaries, filter, true)
    }
}

/// The absolute path of a test binary, which is valid in any folder.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Writes a workspace with the package `one`.
    fn write_workspace(folder: &Path) {
        fs::create_dir_all(folder.join("one/src")).unwrap();
        let root = "[workspace]\nmembers = [\"one\"]\n\n\
                    [workspace.package]\nedition = \"2024\"\nversion = \"0.1.0\"\n";
        fs::write(folder.join("Cargo.toml"), root).unwrap();
        let package = "[package]\nname = \"one\"\nversion.workspace = true\n";
        fs::write(folder.join("one/Cargo.toml"), package).unwrap();
        fs::write(folder.join("one/src/lib.rs"), "").unwrap();
    }

    #[test]
    fn a_marked_copy_in_the_same_target_folder_hides_no_change() {
        let folder = std::env::temp_dir().join(format!("lab-marked-{}", std::process::id()));
        let (target, copy) = (folder.join("target"), folder.join("target/copy"));
        write_workspace(&folder);
        let builds = |folder: &Path| {
            let mut command = cargo();
            command.args(["build", "--quiet", "--offline"]).env("CARGO_TARGET_DIR", &target);
            command.current_dir(folder).output().unwrap().status.success()
        };
        assert!(builds(&folder));
        write_workspace(&copy);
        mark_versions(&copy, "copy").unwrap();
        assert!(builds(&copy));
        fs::write(folder.join("one/src/lib.rs"), "this is no code").unwrap();
        let changed = builds(&folder);
        fs::remove_dir_all(&folder).unwrap();
        assert!(!changed, "cargo did not notice the change");
    }

    #[test]
    fn tests_of_one_seed_are_known_by_their_names() {
        assert!(repeats_seed("figure8_unreliable_seed_487_3c"));
        assert!(!repeats_seed("every_seed_is_handed_out_once") && !repeats_seed("speed_4c"));
    }

    #[test]
    fn a_manifest_without_a_version_is_not_marked() {
        let marked = |text: &str| with_marked_version(text, "x");
        assert_eq!(marked("[workspace.package]\nedition = \"2024\"\n\n[a]\nversion = \"1\""), None);
        assert_eq!(marked("version = \"1\""), None);
        let front = "[workspace.package]\nrust-version = \"1.91\"\n";
        let text = format!("{front}version = \"1.2.3\"\n");
        assert_eq!(marked(&text).unwrap(), format!("{front}version = \"1.2.3+x\"\n"));
    }
}
