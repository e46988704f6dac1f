//! Finds the labs for a service that is created outside their workspace. The service is copied
//! from their template, and depends on their crates.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context as _, Result, bail};

use crate::binaries::cargo;

/// Where the crates of the labs are.
pub enum Origin {
    /// The URL of their repository.
    Git(String),
    /// The absolute path of their workspace.
    Folder(PathBuf),
}

impl Origin {
    /// Interprets `--from`, which defaults to the place from which cargo has installed `lab`.
    pub fn find(from: Option<&str>) -> Result<Origin> {
        if let Some(place) = from {
            return Origin::resolve(place);
        }

        let installed = list_installed_programs()?;
        let place = installed_from(&installed)
            .context("--from is required: give the URL or the folder of the labs")?;
        Origin::resolve(place)
    }

    /// Accepts a URL, a bare repository, or any folder within the labs.
    fn resolve(place: &str) -> Result<Origin> {
        let folder = Path::new(place);
        if !folder.is_dir() {
            return Ok(Origin::Git(place.to_owned()));
        }

        let folder = fs::canonicalize(folder)?;
        let is_bare_repository = folder.join("HEAD").is_file() && folder.join("objects").is_dir();
        if is_bare_repository {
            // Cargo accepts only a URL.
            return Ok(Origin::Git(format!("file://{}", folder.display())));
        }

        let is_root = |folder: &&Path| folder.join("services").is_dir();
        match folder.ancestors().find(is_root) {
            Some(root) => Ok(Origin::Folder(root.to_path_buf())),
            None => bail!(
                "--from {}: this folder does not contain the labs with their services/",
                folder.display()
            ),
        }
    }

    /// Makes the sources readable on this machine, by a shallow clone if necessary.
    pub fn fetch(&self) -> Result<Sources> {
        let url = match self {
            Origin::Folder(folder) => {
                return Ok(Sources { folder: folder.clone(), is_temporary: false });
            }
            Origin::Git(url) => url,
        };

        let folder = env::temp_dir().join(format!("lab-new-service-{}", std::process::id()));
        let sources = Sources { folder, is_temporary: true };
        let mut git = Command::new("git");
        git.args(["clone", "--quiet", "--depth", "1", "--", url]).arg(&sources.folder);
        match git.status() {
            Ok(status) if status.success() => Ok(sources),
            Ok(_) => bail!("git cannot clone {url}"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fetch_with_cargo(url, &sources.folder)
            }
            Err(error) => Err(error).context("cannot start git"),
        }
    }
}

/// Finds the sources in cargo's cache, which cargo fills without the program `git`. To make it do
/// so, this creates a package in `scratch` that depends on one small crate of the labs.
fn fetch_with_cargo(url: &str, scratch: &Path) -> Result<Sources> {
    const SMALL_CRATE: &str = "labgob";
    let manifest = scratch.join("Cargo.toml");
    let text = format!(
        "[package]\nname = \"fetch\"\nedition = \"2024\"\n[lib]\npath = \"lib.rs\"\n[workspace]\n\
         [dependencies]\n{SMALL_CRATE} = {{ git = {url:?} }}\n"
    );
    fs::create_dir(scratch).with_context(|| format!("cannot create {}", scratch.display()))?;
    fs::write(&manifest, text)?;

    let metadata = cargo_metadata::MetadataCommand::new().manifest_path(manifest).exec();
    let packages = metadata.with_context(|| format!("cargo cannot fetch {url}"))?.packages;
    let package = packages.iter().find(|package| package.name.as_str() == SMALL_CRATE);
    let root = package.and_then(|package| package.manifest_path.ancestors().nth(2));
    let root = root.with_context(|| format!("{url} does not contain the labs"))?;
    Ok(Sources { folder: root.into(), is_temporary: false })
}

/// A directory with the sources of the labs, which is valid until this value is dropped.
pub struct Sources {
    pub folder: PathBuf,
    is_temporary: bool,
}

impl Drop for Sources {
    fn drop(&mut self) {
        if self.is_temporary {
            // If this fails, the system removes the folder with its other temporary files.
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

/// The output of `cargo install --list`.
fn list_installed_programs() -> Result<String> {
    let mut list = cargo();
    list.args(["install", "--list"]);

    // `cargo install --root ROOT` puts this program at `ROOT/bin/lab`, and keeps a separate list.
    let program = env::current_exe()?;
    if let Some(root) = program.ancestors().nth(2)
        && root.join(".crates.toml").is_file()
    {
        list.arg("--root").arg(root);
    }

    let output = list.output().context("cannot start cargo")?;
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// The place from which cargo has installed `lab`, in the output of `cargo install --list`:
/// `lab v0.1.0 (https://example.org/labs?branch=main#0123abcd):`.
fn installed_from(list: &str) -> Option<&str> {
    let line = list.lines().find(|line| line.starts_with("lab v"))?;
    let (_, place) = line.split_once(" (")?;
    place.strip_suffix("):")?.split(['?', '#']).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_origin_is_read_from_cargo_install_list() {
        let list = "kvd v0.1.0 (file:///other#1):\n    kvd\n\
                    lab v0.1.0 (https://example.org/labs?branch=main#0123abcd):\n    lab\n";
        assert_eq!(installed_from(list), Some("https://example.org/labs"));
        assert_eq!(installed_from("lab v0.1.0 (/home/me/labs/lab):\n"), Some("/home/me/labs/lab"));
        assert_eq!(installed_from("lab v0.1.0:\n"), None);
    }
}
