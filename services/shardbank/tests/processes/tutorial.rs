//! Checks the code and the manifest that a reader copies from docs/services/shards.md.

use std::fs;
use std::path::Path;
use std::process::Command;

use rig::{Folder, succeeds};

const TUTORIAL: &str = include_str!("../../../../docs/services/shards.md");

/// The contents of the tutorial's code blocks that begin with this text.
fn tutorial_blocks(opening: &str) -> Vec<&'static str> {
    TUTORIAL.split(opening).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// Most of the tutorial's code blocks are generated from the sources. The others are handwritten,
/// because they leave out the old name of `Discard`, and must match the service apart from that.
#[test]
fn the_code_of_the_tutorial_is_that_of_the_service() {
    let machine =
        include_str!("../../src/machine.rs").replace("Delete(Discard)", "Discard(Discard)");
    let machine = machine.split_inclusive('\n').filter(|line| !line.contains("// Existing logs"));
    let machine: String = machine.collect();

    // A generated block follows a comment, and a handwritten one a blank line.
    let blocks = tutorial_blocks("\n\n```rust\n");
    assert!(!blocks.is_empty());
    for block in blocks {
        assert!(machine.contains(block), "these lines are not in the service:\n{block}");
    }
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
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let lines = tutorial_blocks("```toml\n").into_iter().flat_map(str::lines);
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
