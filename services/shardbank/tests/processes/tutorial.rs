//! Checks the manifest that a reader copies from docs/services/shards.md.

use std::fs;
use std::process::Command;

use rig::{Folder, succeeds};

const TUTORIAL: &str = include_str!("../../../../docs/services/shards.md");

/// The contents of the tutorial's TOML blocks, which together are the manifest.
fn manifest_blocks() -> impl Iterator<Item = &'static str> {
    TUTORIAL.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next())
}

/// Cargo resolves the tutorial's manifest, with this repository in place of the reader's copy.
#[test]
fn the_manifest_of_the_tutorial_needs_tls_only_for_real_servers() {
    let root = rig::package_folder().join("../..");
    let manifest: String = manifest_blocks().collect();
    let manifest = manifest.replace("../raft-labs", root.to_str().unwrap());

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
