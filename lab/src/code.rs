//! Identifies the version of the code in a report.

use std::process::Command;

use hmac_sha256::Hash;

use crate::binaries::root;

/// The version of the code in this project: the commit, and a hash of uncommitted changes. `None`
/// outside of a git repository.
pub fn version() -> Option<String> {
    let described = git(&["describe", "--always", "--abbrev=12"])?;
    let commit = String::from_utf8_lossy(&described).trim().to_owned();
    if commit.is_empty() {
        return None;
    }

    let changes = git(&["diff", "HEAD", "--binary"])?;
    let others = ["ls-files", "-z", "--others", "--exclude-standard", "--", "*.rs", "*.toml"];
    let new_files = git(&others)?;
    if changes.is_empty() && new_files.is_empty() {
        return Some(commit);
    }

    // The diff omits files that git does not track yet, so those are hashed separately.
    let mut hash = Hash::new();
    hash.update(&changes);
    for name in new_files.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        hash.update(name);
        let path = root().join(String::from_utf8_lossy(name).as_ref());
        // A file that cannot be read cannot be compiled either.
        hash.update(std::fs::read(path).unwrap_or_default());
    }
    let short: String = hash.finalize().iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{commit}-changed-{short}"))
}

/// The output of git in the project's root; `None` if git is missing or fails.
fn git(arguments: &[&str]) -> Option<Vec<u8>> {
    let output = Command::new("git").args(arguments).current_dir(root()).output().ok()?;
    output.status.success().then_some(output.stdout)
}
