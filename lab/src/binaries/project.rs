//! Cargo, and the workspace in which it runs.
//!
//! `lab` runs in three kinds of project: a *checkout* of this repository, a *handout* (the copy
//! without solutions that learners get), and a user's own project. In the first two, [`root`] and
//! [`workspace`] are the same folder. In the third, the root may be one package of the workspace.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use cargo_metadata::{MetadataCommand, Package};

use crate::rules::EDITABLE;

/// The cargo that has started this program, otherwise the one on the path.
pub fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` sets environment variables that describe this program's package. Some build
    // scripts depend on those variables, so if cargo inherited them here, `cargo test` would
    // rebuild their crates after each `cargo lab`.
    let describes_package =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(describes_package) {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// The names of the workspace's crates.
pub fn crates() -> Result<Vec<String>> {
    Ok(packages()?.iter().map(|package| package.name.to_string()).collect())
}

/// What the manifests say about the workspace's crates.
pub(crate) fn packages() -> Result<Vec<Package>> {
    match MetadataCommand::new().no_deps().exec() {
        Err(cargo_metadata::Error::CargoMetadata { stderr }) => bail!("{}", stderr.trim()),
        metadata => Ok(metadata?.packages),
    }
}

/// The options that make cargo select everything that a test of the whole workspace covers.
///
/// That is cargo's own choice, unless the manifest has `workspace.metadata.lab.test-all-except`,
/// which selects all members but those that it lists.
pub(super) fn whole_workspace_options() -> Vec<String> {
    // If the manifest cannot be read, the command that gets these options will say why.
    let Ok(metadata) = MetadataCommand::new().no_deps().exec() else { return Vec::new() };
    let Some(excluded) = metadata.workspace_metadata["lab"]["test-all-except"].as_array() else {
        return Vec::new();
    };

    let mut options = vec!["--workspace".to_owned()];
    for package in excluded.iter().filter_map(|name| name.as_str()) {
        options.push(format!("--exclude={package}"));
    }
    options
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
    path.parent()
        .map(Path::to_path_buf)
        .context("the current directory is not in a cargo workspace")
}

/// The folder to which a command applies, wherever in it the user is: the root of the handout or of
/// the checkout. In other projects it is the nearest folder with a manifest, as for cargo.
///
/// The command itself stays in the user's folder, so that the paths in its arguments keep their
/// meaning.
pub(crate) fn root() -> PathBuf {
    root_from(&std::env::current_dir().unwrap_or_default()).to_path_buf()
}

/// The [`root`] for a user whose current directory is `here`.
fn root_from(here: &Path) -> &Path {
    // The search ends at the first workspace, because a service may have its own inside a checkout.
    let project = here.ancestors().find(|folder| is_root_of_labs(folder) || is_workspace(folder));
    if let Some(project) = project
        && is_root_of_labs(project)
    {
        return project;
    }
    here.ancestors().find(|folder| folder.join("Cargo.toml").is_file()).unwrap_or(here)
}

/// Whether the folder is a handout or a checkout.
fn is_root_of_labs(folder: &Path) -> bool {
    folder.join(EDITABLE).is_file() || folder.join("lab/src/parts.rs").is_file()
}

fn is_workspace(folder: &Path) -> bool {
    let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).unwrap_or_default();
    manifest.lines().any(|line| line.starts_with("[workspace"))
}

/// Makes a cargo command apply to the [`root`]. In a crate's folder, cargo would otherwise select
/// only that crate.
pub(crate) fn at_root(command: &mut Command) -> &mut Command {
    let manifest = root().join("Cargo.toml");
    if manifest.is_file() {
        command.arg("--manifest-path").arg(manifest);
    }
    command
}

/// Adds `+mark` to the version of the packages in a copy of the workspace.
///
/// This is needed if the copy is built in the original's target directory. Cargo identifies
/// packages by version and not by directory, so with equal versions it would mistake the copy's
/// build for the original's and skip changed files.
pub fn mark_versions(folder: &Path, mark: &str) -> Result<()> {
    let path = folder.join("Cargo.toml");
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let marked = with_marked_version(&text.replace("\r\n", "\n"), mark)
        .with_context(|| format!("{}: [workspace.package] sets no version", path.display()))?;
    std::fs::write(&path, marked).with_context(|| path.display().to_string())
}

/// The manifest with `+mark` after the version in `[workspace.package]`, if there is one.
fn with_marked_version(manifest: &str, mark: &str) -> Option<String> {
    let section = &manifest[manifest.find("[workspace.package]\n")?..];
    let (before_key, value) = section.split_once("\nversion = \"")?;
    if before_key.contains("\n[") {
        return None; // this version belongs to a later section
    }

    let from_closing_quote = &value[value.find('"')?..];
    let through_version = manifest.strip_suffix(from_closing_quote)?;
    Some(format!("{through_version}+{mark}{from_closing_quote}"))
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
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let (target, copy) = (folder.join("target"), folder.join("target/copy"));
        write_workspace(folder);
        let builds = |folder: &Path| {
            let mut command = cargo();
            command.args(["build", "--quiet", "--offline"]).env("CARGO_TARGET_DIR", &target);
            command.env("CARGO_BUILD_BUILD_DIR", &target);
            command.current_dir(folder).output().unwrap().status.success()
        };
        assert!(builds(folder));

        write_workspace(&copy);
        mark_versions(&copy, "copy").unwrap();
        assert!(builds(&copy));

        // Break the original, which must not pass for the copy that was just built.
        fs::write(folder.join("one/src/lib.rs"), "this is no code").unwrap();
        assert!(!builds(folder), "cargo did not notice the change");
    }

    #[test]
    fn the_root_is_the_nearest_handout_or_checkout_or_else_the_package() {
        let temporary = tempfile::tempdir().unwrap();
        let checkout = temporary.path();
        let handout = checkout.join("target/solutions");
        let service = checkout.join("service");
        for folder in [checkout, &handout, &service] {
            write_workspace(folder);
        }
        fs::create_dir_all(checkout.join("lab/src")).unwrap();
        fs::write(checkout.join("lab/src/parts.rs"), "").unwrap();
        fs::write(handout.join(EDITABLE), "").unwrap();

        assert_eq!(root_from(&checkout.join("one/src")), checkout);
        assert_eq!(root_from(&handout.join("one/src")), handout);
        assert_eq!(root_from(&service.join("one/src")), service.join("one"));
    }

    #[test]
    fn a_manifest_without_a_version_is_not_marked() {
        let marked = |text: &str| with_marked_version(text, "x");
        assert_eq!(marked("[workspace.package]\nedition = \"2024\"\n\n[a]\nversion = \"1\""), None);
        assert_eq!(marked("version = \"1\""), None);
        let front = "[workspace.package]\nrust-version = \"1.100\"\n";
        let text = format!("{front}version = \"1.2.3\"\n");
        assert_eq!(marked(&text).unwrap(), format!("{front}version = \"1.2.3+x\"\n"));
    }
}
