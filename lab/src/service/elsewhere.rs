//! Adapts the template for a service outside the workspace of the labs.
//!
//! The template takes versions, features and folders from that workspace. Here they are written
//! out:
//!
//! ```text
//!   rsm.workspace = true         rsm = { git = "https://…" }
//!   serde.workspace = true       serde = { version = "1", features = ["derive"] }
//! ```

use std::path::Path;

use anyhow::{Context as _, Result};

use super::origin::Origin;
use super::template::{CRATE_NAME, Template, read_text, strip_template_only};

/// Settings of `[workspace.package]` that describe the labs, and not the user's service.
const NOT_INHERITED: [&str; 2] = ["license", "repository"];

/// Turns the template into a workspace of its own. `root` holds the sources of the labs for now,
/// and `origin` is where the service will find them.
pub fn make_standalone(template: &mut Template, root: &Path, origin: &Origin) -> Result<()> {
    // The service has no Makefile to which its texts could refer.
    let make_command = format!("make test-{CRATE_NAME} SEEDS=");
    for text in template.files.values_mut() {
        *text = text.replace(&make_command, "lab test --seeds ");
    }

    let read = |path: &str| read_text(&root.join(path));
    let member = strip_template_only(&read("services/tally/Cargo.toml")?);
    template.insert("Cargo.toml", standalone_manifest(&member, &read("Cargo.toml")?, origin)?);

    // Keep the versions with which the labs are tested, and the lints that catch a real clock,
    // which tests may miss.
    template.insert("Cargo.lock", read("Cargo.lock")?);
    template.insert("clippy.toml", read("clippy.toml")?);
    template.insert(".gitignore", "/target\n".to_owned());

    // The archive that `scripts/dist` writes has the sources of all dependencies.
    let vendor = root.join("vendor");
    if vendor.is_dir() {
        let config = format!(
            "[source.crates-io]\nreplace-with = \"vendored-sources\"\n\n\
             [source.vendored-sources]\ndirectory = {vendor:?}\n"
        );
        template.insert(".cargo/config.toml", config);
    }
    Ok(())
}

/// The manifest `member`, with the values that it inherits from the manifest `workspace` filled in.
/// Both are edited as text, which keeps their comments, so each entry must be on one line.
fn standalone_manifest(member: &str, workspace: &str, origin: &Origin) -> Result<String> {
    let without_lints = member.split("\n[lints]\nworkspace = true\n");
    let mut lines = Vec::new();
    for line in without_lints.flat_map(str::lines) {
        let Some(name) = line.strip_suffix(".workspace = true") else {
            lines.push(line.to_owned());
            continue;
        };

        if let Some(value) = value_in_table(workspace, "[workspace.package]", name) {
            if !NOT_INHERITED.contains(&name) {
                lines.push(format!("{name} = {value}"));
            }
        } else {
            let dependency = value_in_table(workspace, "[workspace.dependencies]", name)
                .with_context(|| format!("the labs have no dependency {name}"))?;
            lines.push(format!("{name} = {}", point_at_origin(dependency, origin)));
        }
    }
    Ok(lines.join("\n") + "\n" + LINTS_AND_PROFILES)
}

/// The text after `key = ` in the table of `manifest` that begins with `header`.
fn value_in_table<'a>(manifest: &'a str, header: &str, key: &str) -> Option<&'a str> {
    let (_, after_header) = manifest.split_once(header)?;
    let table = after_header.split("\n[").next()?;
    table.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))
}

/// Replaces the relative path in a dependency such as `{ path = "rsm", version = "0.1.0" }` with
/// `origin`, and drops its version. A dependency without a path stays as it is.
fn point_at_origin(dependency: &str, origin: &Origin) -> String {
    if !dependency.contains("path = ") {
        return dependency.to_owned();
    }

    // The braces may lack their spaces, and a comment may follow them.
    let table = dependency.split(['{', '}']).nth(1).unwrap_or(dependency).trim();
    let fields: Vec<String> = table
        .split(", ")
        .filter(|field| !field.starts_with("version = "))
        .map(|field| match field.strip_prefix("path = ") {
            Some(path) => source_field(path.trim_matches('"'), origin),
            None => field.to_owned(),
        })
        .collect();
    format!("{{ {} }}", fields.join(", "))
}

/// The field that tells cargo where to find the crate that is at `path` within the labs.
fn source_field(path: &str, origin: &Origin) -> String {
    match origin {
        Origin::Git(url) => format!("git = {url:?}"),
        Origin::Folder(root) => format!("path = {:?}", root.join(path)),
    }
}

/// The end of the manifest. Profiles are set at the root of a workspace, so they cannot come with
/// the crates of the labs.
const LINTS_AND_PROFILES: &str = r#"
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
# With unoptimised cryptography, TLS handshakes can time out on a busy machine.
ring.opt-level = 3

[profile.test.package]
labgob.opt-level = 0
porcupine-core.opt-level = 0
rsm.opt-level = 0
tester.opt-level = 0
"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_spells_out_the_workspace_settings() {
        let member = r#"[package]
name = "x"
edition.workspace = true
license.workspace = true

[lints]
workspace = true

[dependencies]
rsm.workspace = true
porcupine.workspace = true
serde.workspace = true
"#;
        let workspace = r#"[workspace.package]
edition = "2024"
license = "MIT"

[workspace.dependencies]
rsm = { path = "rsm", version = "0.1.0" }
porcupine = { package = "p", path = "p", version = "0", default-features = false }
serde = { version = "1", features = ["a", "b"] }
"#;
        let expected = r#"[package]
name = "x"
edition = "2024"

[dependencies]
rsm = { git = "file:///labs" }
porcupine = { package = "p", git = "file:///labs", default-features = false }
serde = { version = "1", features = ["a", "b"] }
"#;

        let origin = Origin::Git("file:///labs".to_owned());
        let manifest = standalone_manifest(member, workspace, &origin).unwrap();
        assert_eq!(manifest.strip_suffix(LINTS_AND_PROFILES).unwrap(), expected);
    }
}
