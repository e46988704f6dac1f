//! The manifest of a service outside the workspace of the labs.
//!
//! The template takes versions, features and folders from that workspace. Here they are written
//! out:
//!
//! ```text
//!   rsm.workspace = true         rsm = { git = "https://…" }
//!   serde.workspace = true       serde = { version = "1", features = ["derive"] }
//! ```

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail};

use super::{read_text, without_own_lines};
use crate::binaries::cargo;

/// Where the crates of the labs are.
pub enum Origin {
    Git(String),
    Folder(PathBuf),
}

/// A directory with the sources of the labs, which is valid until this value is dropped.
pub struct Sources {
    pub folder: PathBuf,
    is_copy: bool,
}

impl Drop for Sources {
    fn drop(&mut self) {
        if self.is_copy {
            let _ = fs::remove_dir_all(&self.folder); // the system removes temporary files, too
        }
    }
}

impl Origin {
    /// The given place, or the one from which cargo has installed this program.
    pub fn find(from: Option<&str>) -> Result<Origin> {
        let installed;
        let place = match from {
            Some(place) => place,
            None => {
                let mut list = cargo();
                list.args(["install", "--list"]);
                // `cargo install --root` keeps its own list.
                let program = env::current_exe()?;
                if let Some(root) = program.ancestors().nth(2)
                    && root.join(".crates.toml").is_file()
                {
                    list.arg("--root").arg(root);
                }
                let list = list.output().context("cannot start cargo")?.stdout;
                installed = String::from_utf8_lossy(&list).into_owned();
                installed_from(&installed)
                    .context("--from is required: give the URL or the folder of the labs")?
            }
        };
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
            None => bail!("--from {}: this folder does not contain the labs", folder.display()),
        }
    }

    /// Gets the sources.
    pub fn open(&self) -> Result<Sources> {
        let url = match self {
            Origin::Folder(folder) => {
                return Ok(Sources { folder: folder.clone(), is_copy: false });
            }
            Origin::Git(url) => url,
        };
        let folder = env::temp_dir().join(format!("lab-new-service-{}", std::process::id()));
        let copy = Sources { folder, is_copy: true };
        let mut git = Command::new("git");
        git.args(["clone", "--quiet", "--depth", "1", "--", url]).arg(&copy.folder);
        if !git.status().context("cannot start git")?.success() {
            bail!("git cannot clone {url}");
        }
        Ok(copy)
    }

    /// Converts a crate's entry in the workspace manifest to an entry in `[dependencies]`.
    fn dependency(&self, entry: &str) -> String {
        let parts = entry.split(", ").filter_map(|part| {
            let Some((before, path)) = part.split_once("path = \"") else {
                return (!part.starts_with("version = ")).then(|| part.to_owned());
            };
            let (path, after) = path.split_once('"')?;
            Some(match self {
                Origin::Git(url) => format!("{before}git = {url:?}{after}"),
                Origin::Folder(root) => format!("{before}path = {:?}{after}", root.join(path)),
            })
        });
        let entry = parts.collect::<Vec<String>>().join(", ");
        if entry.ends_with('}') { entry } else { entry + " }" }
    }
}

/// The place from which cargo has installed `lab`, in the output of `cargo install --list`:
/// `lab v0.1.0 (https://example.org/labs?branch=main#0123abcd):`.
fn installed_from(list: &str) -> Option<&str> {
    let line = list.lines().find(|line| line.starts_with("lab v"))?;
    let (_, place) = line.split_once(" (")?;
    place.strip_suffix("):")?.split(['?', '#']).next()
}

/// The files of the new service that are not copied: its manifest, the versions with which the labs
/// are tested, and the lints that catch a clock, which tests may miss. `root` is the labs' folder.
pub fn own_files(root: &Path, origin: &Origin) -> Result<Vec<(PathBuf, String)>> {
    let read = |path: &str| read_text(&root.join(path));
    let template = without_own_lines(&read("services/tally/Cargo.toml")?);
    let manifest = manifest(&template, &read("Cargo.toml")?, origin)?;
    let mut files = vec![
        ("Cargo.toml", manifest),
        ("Cargo.lock", read("Cargo.lock")?),
        ("clippy.toml", read("clippy.toml")?),
        (".gitignore", "/target\n".to_owned()),
    ];
    // The archive that `scripts/dist` writes has the sources of all crates.
    if root.join("vendor").is_dir() {
        let vendor = root.join("vendor");
        let config = format!(
            "[source.crates-io]\nreplace-with = \"vendored-sources\"\n\n\
             [source.vendored-sources]\ndirectory = {vendor:?}\n"
        );
        files.push((".cargo/config.toml", config));
    }
    Ok(files.into_iter().map(|(path, text)| (path.into(), text)).collect())
}

/// The end of the manifest. Profiles are set at the root of a workspace, so they cannot come with
/// the crates of the labs.
const END: &str = r#"
# `cargo clippy` rejects what clippy.toml lists, such as the real clock and hash maps.
[lints.clippy]
disallowed_methods = "deny"
disallowed_types = "deny"

[workspace]

# `dev` is for many seeds, and `lab test` chooses it from 50 on.
[profile.dev]
opt-level = 3
lto = "off"
debug = "line-tables-only"

# `test` is for a few seeds, where most crates take longer to optimise than the tests take to run.
[profile.test]
opt-level = 0

[profile.dev.package."*"]
opt-level = 0
debug = false
debug-assertions = false
overflow-checks = false

[profile.dev.package]
# A simulated run spends most of its time in these crates, so both profiles optimise them.
bincode.opt-level = 3
corosensei.opt-level = 3
events.opt-level = 3
labrpc.opt-level = 3
labrt.opt-level = 3
parking_lot.opt-level = 3
raft.opt-level = 3
raft-core.opt-level = 3
raftcheck.opt-level = 3
# Optimising these pays only for many seeds.
labgob.opt-level = 3
porcupine-core.opt-level = 1
rsm.opt-level = 3
tester.opt-level = 3

[profile.test.package]
labgob.opt-level = 0
porcupine-core.opt-level = 0
rsm.opt-level = 0
tester.opt-level = 0
"#;

fn manifest(template: &str, workspace: &str, origin: &Origin) -> Result<String> {
    let entry = |section: &str, name: &str| {
        let section = workspace.split_once(section)?.1;
        let section = section.split("\n[").next()?;
        section.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "))
    };
    let mut lines = Vec::new();
    for line in template.split("\n[lints]\nworkspace = true\n").flat_map(str::lines) {
        let Some(name) = line.strip_suffix(".workspace = true") else {
            lines.push(line.to_owned());
            continue;
        };
        if let Some(value) = entry("[workspace.package]", name) {
            // The licence and the address are those of the labs.
            if !["license", "repository"].contains(&name) {
                lines.push(format!("{name} = {value}"));
            }
            continue;
        }
        let value = entry("[workspace.dependencies]", name);
        let value = value.with_context(|| format!("the labs have no dependency {name}"))?;
        let value =
            if value.contains("path = ") { origin.dependency(value) } else { value.to_owned() };
        lines.push(format!("{name} = {value}"));
    }
    Ok(lines.join("\n") + "\n" + END)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_spells_out_the_workspace_settings() {
        let template = "[package]\nname = \"x\"\nedition.workspace = true\n\
                        license.workspace = true\n\n[lints]\nworkspace = true\n\n\
                        [dependencies]\nrsm.workspace = true\nporcupine.workspace = true\n\
                        serde.workspace = true\n";
        let workspace = "[workspace.package]\nedition = \"2024\"\nlicense = \"MIT\"\n\n\
                         [workspace.dependencies]\nrsm = { path = \"rsm\", version = \"0.1.0\" }\n\
                         porcupine = { package = \"p\", path = \"p\", version = \"0\", default-features = false }\n\
                         serde = { version = \"1\", features = [\"a\", \"b\"] }\n";
        let origin = Origin::Git("file:///labs".to_owned());
        let expected = "[package]\nname = \"x\"\nedition = \"2024\"\n\n\
                        [dependencies]\nrsm = { git = \"file:///labs\" }\n\
                        porcupine = { package = \"p\", git = \"file:///labs\", default-features = false }\n\
                        serde = { version = \"1\", features = [\"a\", \"b\"] }\n";
        let manifest = manifest(template, workspace, &origin).unwrap();
        assert_eq!(manifest.strip_suffix(END).unwrap(), expected);
    }

    #[test]
    fn the_origin_is_read_from_cargo_install_list() {
        let list = "kvd v0.1.0 (file:///other#1):\n    kvd\n\
                    lab v0.1.0 (https://example.org/labs?branch=main#0123abcd):\n    lab\n";
        assert_eq!(installed_from(list), Some("https://example.org/labs"));
        assert_eq!(installed_from("lab v0.1.0 (/home/me/labs/lab):\n"), Some("/home/me/labs/lab"));
        assert_eq!(installed_from("lab v0.1.0:\n"), None);
    }
}
