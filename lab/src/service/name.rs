//! Decides whether a new service can have a name.
//!
//! A name such as `chat_room` becomes a crate, the make target `test-chat_room`, and the type
//! `ChatRoom` of the state machine. It must be valid and unused in all three places.

use std::path::Path;

use anyhow::{Result, ensure};
use heck::ToUpperCamelCase as _;

use super::template::{Template, read_text};
use crate::{binaries, parts};

const MAX_LENGTH: usize = 40;

/// Names that Rust or cargo reserve.
const RESERVED: &str = "abstract alloc as async await become box break build const continue core \
    crate deps do dyn else enum examples extern false final fn for gen if impl in incremental let \
    loop macro match mod move mut override priv proc_macro pub ref return self static std struct \
    super test trait true try type typeof unsafe unsized use virtual where while yield";

/// Checks `name` against the template and the labs at `root`. The error leaves it to the caller to
/// quote the name.
pub fn check(name: &str, root: &Path, template: &Template) -> Result<()> {
    ensure!(
        is_well_formed(name),
        "a name must consist of lower-case letters, digits and _, begin with a letter, \
         and have at most {MAX_LENGTH} characters"
    );
    ensure!(!RESERVED.split(' ').any(|word| word == name), "is reserved by Rust or cargo");
    ensure!(!parts::is_valid(name), "is a part of the labs");
    ensure!(
        !is_dependency(name, root) && !is_workspace_member(name),
        "a crate of this name already exists"
    );

    let type_name = name.to_upper_camel_case();
    let collides = template.files.values().any(|text| uses_unqualified(text, &type_name));
    ensure!(!collides, "the template already uses {type_name}: choose another name");
    Ok(())
}

fn is_well_formed(name: &str) -> bool {
    name.len() <= MAX_LENGTH
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

/// Whether the lock file at `root` lists an external crate of this name. Entries without a source
/// do not count: they are crates of the workspace, which may have been deleted since.
fn is_dependency(name: &str, root: &Path) -> bool {
    let lock_file = read_text(&root.join("Cargo.lock")).unwrap_or_default();
    let name_line = format!("\nname = \"{name}\"\n");
    let mut entries = lock_file.split("[[package]]");
    entries.any(|entry| entry.contains(&name_line) && entry.contains("\nsource = "))
}

fn is_workspace_member(name: &str) -> bool {
    binaries::crates().is_ok_and(|members| members.iter().any(|member| member == name))
}

/// Whether the code in `text` has the word `type_name` other than after `::`. A qualified name such
/// as `daemon::App` cannot collide, and neither can a word in a comment.
fn uses_unqualified(text: &str, type_name: &str) -> bool {
    text.replace(&format!("::{type_name}"), "::_")
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'))
        .any(|word| word == type_name)
}

#[cfg(test)]
mod tests {
    use super::uses_unqualified;

    #[test]
    fn only_an_unqualified_name_in_code_collides() {
        let text = "    /// Counts the calls.\n    struct Request(daemon::App);";
        assert!(uses_unqualified(text, "Request"));
        assert!(!uses_unqualified(text, "App"));
        assert!(!uses_unqualified(text, "Counts"));
    }
}
