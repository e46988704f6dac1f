//! `lab new-service`: creates a service by copying `services/tally` under another name.
//!
//! The template is a normal crate of the workspace, so its tests run with all others. Elsewhere,
//! the new service is a workspace of its own, whose manifest [`elsewhere`] writes.

mod elsewhere;
mod programs;
mod timed;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use crate::binaries::{cargo, workspace};
use crate::options::{typed, under_make};
use crate::{binaries, parts};
use elsewhere::Origin;

/// The template: the names of its crate and of its state machine.
const TEMPLATE: (&str, &str) = ("tally", "Tally");

/// Names that Rust or cargo reserve.
const RESERVED: &str = "abstract alloc as async await become box break build const continue core \
    crate deps do dyn else enum examples extern false final fn for gen if impl in incremental let \
    loop macro match mod move mut override priv proc_macro pub ref return self static std struct \
    super test trait true try type typeof unsafe unsized use virtual where while yield";

/// Names that are private to the template's upgrade test. A machine may have one of them, because
/// that file refers to the machine only by its full path.
const HARMLESS_NAMES: [&str; 6] =
    ["ALREADY", "CallResult", "FinalBuild", "LeaderProbes", "RolledBack", "UpgradeTimes"];

/// Creates `services/NAME` in the workspace of the labs, or `NAME` in another folder, and prints
/// the next steps. `from` says where the crates of the labs are: a URL for git, or a folder. A
/// service that `is_timed` can have deadlines.
pub fn new_service(name: &str, from: Option<&str>, is_timed: bool) -> Result<()> {
    let here = std::env::current_dir()?;
    let is_in_package = here.ancestors().any(|folder| folder.join("Cargo.toml").is_file());
    if from.is_none() && is_in_package {
        let root = workspace()?;
        if root.join("services").join(TEMPLATE.0).is_dir() {
            return in_workspace(&root, name, is_timed);
        }
    }
    in_own_workspace(name, from, is_timed)
}

fn in_own_workspace(name: &str, from: Option<&str>, is_timed: bool) -> Result<()> {
    let origin = Origin::find(from)?;
    let root = origin.open()?;
    let mut template = template(&root.folder, is_timed)?;
    template.retain(|(path, _)| path != Path::new("Cargo.toml"));
    for (_, text) in &mut template {
        let make = format!("make test-{} SEEDS=", TEMPLATE.0);
        *text = text.replace(&make, "lab test --seeds ");
    }
    template.extend(elsewhere::own_files(&root.folder, &origin)?);
    programs::make_optional(&mut template)?;
    let folder = Path::new(name);
    create(folder, name, &root.folder, &template)?;
    let manifest = folder.join("Cargo.toml");
    let _ = cargo().args(["fmt", "--quiet", "--manifest-path"]).arg(manifest).status();
    println!(
        "{name} is a replicated service. Next, in this folder:\n  \
         lab test --seeds 100   runs it under faults; so does cargo test\n  \
         cargo clippy   finds clocks and hash maps, which tests may miss\n  \
         src/machine.rs   has its requests: add your own"
    );
    Ok(())
}

/// Writes the files of the template under the new name.
fn create(folder: &Path, name: &str, root: &Path, template: &[(PathBuf, String)]) -> Result<()> {
    let type_name = camel_case(name);
    if !name.is_empty() && folder.exists() {
        bail!("{} already exists", folder.strip_prefix(root).unwrap_or(folder).display());
    }
    if let Err(problem) = check(root, name, &type_name, template) {
        bail!("{}: {problem}", typed(if under_make() { "name" } else { "" }, name));
    }
    let written = template.iter().try_for_each(|(path, text)| {
        // The lock file lists the crates of the labs, which keep their names.
        let text = if path == Path::new("Cargo.lock") {
            text.clone()
        } else {
            text.replace(TEMPLATE.1, &type_name).replace(TEMPLATE.0, name)
        };
        let path = folder.join(path.to_string_lossy().replace(TEMPLATE.0, name));
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(&path, text).with_context(|| path.display().to_string())
    });
    if written.is_err() {
        let _ = fs::remove_dir_all(folder); // nothing of the user's is in it
    }
    written
}

fn in_workspace(root: &Path, name: &str, is_timed: bool) -> Result<()> {
    let mut template = template(root, is_timed)?;
    programs::make_optional(&mut template)?;
    create(&root.join("services").join(name), name, root, &template)?;
    // The new name changes the order of imports and the length of lines, so reformat. The code is
    // still correct if rustfmt is missing.
    let _ = cargo().current_dir(root).args(["fmt", "--quiet", "--package", name]).status();
    let page = if is_timed { "time" } else { "tutorial" };
    println!(
        "services/{name} is a replicated service. Next:\n  \
         make test-{name}   runs it under faults\n  \
         services/{name}/src/machine.rs   has its requests: add your own\n\
         docs/services/{page}.md explains the next steps."
    );
    Ok(())
}

/// Why a service cannot have this name.
fn check(
    root: &Path,
    name: &str,
    type_name: &str,
    template: &[(PathBuf, String)],
) -> Result<(), String> {
    let is_word = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !is_word || !name.starts_with(|c: char| c.is_ascii_lowercase()) || name.len() > 40 {
        return Err(
            "a name must consist of lower-case letters, digits and _, begin with a letter, \
             and have at most 40 characters"
                .to_owned(),
        );
    }
    if RESERVED.split(' ').any(|word| word == name) {
        return Err("is reserved by Rust or cargo".to_owned());
    }
    if parts::parse("", name).is_ok() {
        return Err("is a part of the labs".to_owned());
    }
    let lock = read_text(&root.join("Cargo.lock")).unwrap_or_default();
    // Crates of the workspace have no source in this file. A deleted crate may still be listed.
    let mut used = lock.split("[[package]]").filter(|entry| entry.contains("\nsource = "));
    if used.any(|entry| entry.contains(&format!("\nname = \"{name}\"\n")))
        || binaries::crates().is_ok_and(|crates| crates.iter().any(|other| other == name))
    {
        return Err("a crate of this name already exists".to_owned());
    }
    let is_used = |text: &String| {
        // A name at the end of a path, such as `daemon::App`, cannot collide.
        let text = text.replace(&format!("::{type_name}"), "::_");
        text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == type_name)
    };
    if !HARMLESS_NAMES.contains(&type_name) && template.iter().any(|(_, text)| is_used(text)) {
        return Err(format!("the template already uses {type_name}: choose another name"));
    }
    Ok(())
}

/// `chat_room` as `ChatRoom`.
fn camel_case(name: &str) -> String {
    let capital = |word: &str| {
        let mut chars = word.chars();
        chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect()
    };
    name.split('_').map(capital).collect::<Vec<String>>().concat()
}

/// The text without the lines from `# template only` to `# end`.
fn without_own_lines(text: &str) -> String {
    let mut parts = text.split("# template only\n");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| kept + part.split_once("# end\n").map_or(part, |(_, rest)| rest))
}

/// The files of the template in the workspace at `root`.
fn template(root: &Path, is_timed: bool) -> Result<Vec<(PathBuf, String)>> {
    let mut files = read(&root.join("services").join(TEMPLATE.0))?;
    if is_timed {
        timed::add_time(&mut files)?;
    }
    Ok(files)
}

/// The text of a file, with LF at the ends of its lines even if git has written CRLF.
fn read_text(path: &Path) -> Result<String> {
    let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
    Ok(text.replace("\r\n", "\n"))
}

/// All files in a folder, with their relative paths.
fn read(folder: &Path) -> Result<Vec<(PathBuf, String)>> {
    let (mut files, mut left) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(path) = left.pop() {
        let full = folder.join(&path);
        if full.is_dir() {
            let entries = fs::read_dir(&full).with_context(|| full.display().to_string())?;
            for entry in entries {
                // Editors and macOS leave hidden files, which need not be text.
                let name = entry?.file_name();
                left.extend((!name.to_string_lossy().starts_with('.')).then(|| path.join(name)));
            }
        } else {
            files.push((path, without_own_lines(&read_text(&full)?)));
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_with_crlf_gives_the_same_service() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let temporary = tempfile::tempdir().unwrap();
        let copy = temporary.path();
        for (path, _) in template(&root, false).unwrap() {
            let path = Path::new("services/tally").join(path);
            let text = read_text(&root.join(&path)).unwrap().replace('\n', "\r\n");
            fs::create_dir_all(copy.join(&path).parent().unwrap()).unwrap();
            fs::write(copy.join(path), text).unwrap();
        }
        assert_eq!(template(copy, true).unwrap(), template(&root, true).unwrap());
    }
}
