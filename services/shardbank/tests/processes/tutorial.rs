//! Checks the manifest that a reader copies from docs/services/shards.md.

use std::fs;
use std::path::Path;
use std::process::Command;

use rig::{Folder, succeeds};

const TUTORIAL: &str = include_str!("../../../../docs/services/shards.md");

/// The contents of the tutorial's TOML blocks, which together are the manifest.
fn manifest_blocks() -> impl Iterator<Item = &'static str> {
    TUTORIAL.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next())
}

/// Replaces `git = "URL"` in a line of a manifest by the crate's path in the workspace at `root`.
fn with_local_path(line: &str, root: &Path) -> String {
    if !line.contains("URL") {
        return line.to_owned();
    }

    // Only `daemon` has a table of its own, so that its name is not in this line.
    let name = line.split_once(" = {").map_or("daemon", |(name, _)| name);
    let path = root.join(crate_folder(name, root));
    line.replace("git = \"URL\"", &format!("path = {path:?}"))
}

/// Reads a crate's folder from the line `name = { path = "folder" }` in the workspace's manifest.
fn crate_folder(name: &str, root: &Path) -> String {
    let workspace = fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let entry = workspace.lines().find(|entry| entry.starts_with(&format!("{name} = "))).unwrap();
    let (_, rest) = entry.split_once("path = \"").unwrap();
    let (folder, _) = rest.split_once('"').unwrap();
    folder.to_owned()
}

/// Cargo resolves the tutorial's manifest, with folders in place of the address of the repository.
#[test]
fn the_manifest_of_the_tutorial_needs_tls_only_for_real_servers() {
    let root = rig::package_folder().join("../..");
    let lines = manifest_blocks().flat_map(str::lines);
    let manifest: String = lines.map(|line| with_local_path(line, &root) + "\n").collect();

    // Set up the reader's project.
    let folder = Folder::new("shardbank-manifest");
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    fs::copy(root.join("Cargo.lock"), folder.join("Cargo.lock")).unwrap();
    std::os::unix::fs::symlink(root.join("services/shardbank/src"), folder.join("src")).unwrap();

    // The TLS library, rustls, must be among its dependencies only with the feature `daemon`.
    let crates = |features: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args(["tree", "--offline", "--prefix", "none", "--features", features]);
        succeeds(tree.arg("--manifest-path").arg(folder.join("Cargo.toml")))
    };
    let simulated = crates("");
    assert!(
        simulated.contains("\nservice-tester ") && !simulated.contains("rustls"),
        "{simulated}"
    );
    assert!(crates("daemon").contains("\nrustls "));
}
