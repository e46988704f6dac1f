//! Paths that begin with `~`.
//!
//! No shell sees the paths in a file, or the one in `--data=~/kvd`. Taken literally, such a path
//! creates a directory named `~`, and the obvious command to remove that deletes the user's home.
//! Earlier releases did take it literally, so a server may have its data there.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

/// Replaces a leading `~` or `$HOME` in the value of `option` by the home directory. If the literal
/// path exists, it is kept instead, with a warning. A second call changes nothing.
///
/// # Errors
/// If the path does not exist and begins with another shorthand of the shell, such as `~ada` or
/// `$DATA`, or if the home directory is unknown.
pub fn expand_home(path: &mut Option<PathBuf>, option: &str) -> anyhow::Result<()> {
    if let Some(path) = path {
        let context = || format!("{option} {}", path.display());
        *path = expanded(path, std::env::home_dir).with_context(context)?;
    }
    Ok(())
}

/// The path to use instead of `path`. Tests pass their own function for the `home` directory.
fn expanded(path: &Path, home: fn() -> Option<PathBuf>) -> anyhow::Result<PathBuf> {
    let mut parts = path.iter();
    let first = parts.next().unwrap_or_default().to_string_lossy();
    if !first.starts_with(['~', '$']) {
        return Ok(path.to_owned());
    }

    let literal = Path::new(".").join(path);
    if may_exist(&literal) {
        let full_path = std::path::absolute(&literal).unwrap_or_else(|_| literal.clone());
        log::warn!(
            target: "server",
            "using {}, because it exists: this {first} is a real directory. Write that full path \
             in the options. To move the files, stop the server first, and always spell the \
             directory as './{first}', with the quotes",
            full_path.display()
        );
        return Ok(literal);
    }

    ensure!(
        matches!(&*first, "~" | "$HOME" | "${HOME}"),
        "only ~ and $HOME are expanded: write the full path, or ./{first} for a directory that \
         really has this name"
    );
    let mut home = home().context("the home directory is unknown: write the full path")?;
    home.extend(parts);
    Ok(home)
}

/// Whether there could be data at `path`. Only a clear "not found" rules that out, because a server
/// must never leave its data behind.
fn may_exist(path: &Path) -> bool {
    let error = labrt::files::open(path).err();
    // A link may lead to a volume that is not mounted yet.
    error.is_none_or(|error| error.kind() != ErrorKind::NotFound) || path.is_symlink()
}

#[cfg(test)]
mod tests {
    use labrt::files::SimFolder;
    use labrt::{Node, sim};

    use super::*;

    #[test]
    fn a_tilde_is_the_home_directory_unless_the_literal_path_exists() {
        let run = sim::run(sim::Config::new(1), || {
            SimFolder::new().mount(&Node::current(), "./~/old");
            let expand = |path: &Path| expanded(path, || Some("/home/ada".into()));
            for (path, expected) in [
                ("~/new", "/home/ada/new"),
                ("~", "/home/ada"),
                ("$HOME/a/b", "/home/ada/a/b"),
                ("${HOME}/a", "/home/ada/a"),
                ("~/old", "./~/old"),
                ("./~/new", "./~/new"),
                ("/a/~/b", "/a/~/b"),
            ] {
                let once = expand(path.as_ref()).unwrap();
                assert_eq!(once.to_str(), Some(expected));
                assert_eq!(expand(&once).unwrap(), once);
            }

            for path in ["~bob/data", "$DATA"] {
                assert!(expand(path.as_ref()).unwrap_err().to_string().contains("full path"));
            }
        });
        run.result.unwrap();
    }
}
