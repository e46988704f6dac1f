//! Removes the lines that declare what a handout does not ship, so that dropping a file or a crate
//! in `handout.toml` needs no *cut*, which is a handwritten edit of the sources.
//!
//! | dropped | removed | from |
//! |---|---|---|
//! | a module's file | `mod name;` and `use name::…;`, with their doc comments | the parent module |
//! | always: unit tests of the support crates | modules with `#[cfg(test)]` | their files |
//! | a crate | its line among members, dependencies and profiles | manifests and `.cargo/` |
//!
//! The rules work on lines, and expect Rust as rustfmt writes it and one TOML entry per line. Any
//! other mention of a dropped item, such as a call, still needs a cut.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Context as _, Result};

/// The crates that learners use without working on them. Their tests are not shipped.
const SUPPORT_CRATES: [&str; 5] = ["lab/", "labgob/", "labrpc/", "labrt/", "tester/"];

/// The modules and crates that a handout omits.
#[derive(Debug, Default)]
pub(crate) struct Dropped {
    /// Modules, by the path of their file without `.rs` or `/mod.rs`.
    modules: BTreeSet<String>,
    /// Crates, as the workspace lists them in `members`.
    members: BTreeSet<String>,
    /// The package names of these crates.
    packages: BTreeSet<String>,
}

impl Dropped {
    /// Compares the `tracked` files of the repository with those of a handout, which are the keys
    /// of `shipped`.
    pub(crate) fn find(
        root: &Path,
        tracked: &[String],
        shipped: &BTreeMap<String, String>,
    ) -> Result<Dropped> {
        let members = dropped_members(root, shipped)?;
        let packages = package_names(root, tracked, &members)?;
        Ok(Dropped { modules: dropped_modules(tracked, shipped), members, packages })
    }

    /// The text of the handout's file at `path`, without its declarations of dropped items.
    pub(crate) fn remove_from(&self, path: &str, text: &str) -> String {
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let unwanted = if let Some(module) = module_of(path) {
            let mut unwanted = self.module_lines(module, &lines);
            if SUPPORT_CRATES.iter().any(|folder| path.starts_with(folder)) {
                unwanted.extend(test_modules(&lines));
            }
            unwanted
        } else if path.ends_with("Cargo.toml") || path.starts_with(".cargo/") {
            self.crate_lines(&lines)
        } else {
            BTreeSet::new()
        };
        join_except(&lines, &unwanted)
    }

    /// The lines of the module `parent` that declare or import a dropped child.
    fn module_lines(&self, parent: &str, lines: &[&str]) -> BTreeSet<usize> {
        let children = self.dropped_children(parent, lines);
        let mut unwanted = BTreeSet::new();
        for (index, line) in lines.iter().enumerate() {
            if mentioned_module(line).is_some_and(|name| children.contains(&name)) {
                unwanted.extend(declaration_lines(lines, index));
            }
        }
        unwanted
    }

    /// The names of the dropped modules that `parent` declares with `mod name;`.
    fn dropped_children<'a>(&self, parent: &str, lines: &[&'a str]) -> Vec<&'a str> {
        // The children of `lib.rs` and `main.rs` lie next to them, and not in a subfolder.
        let crate_root = parent.strip_suffix("/lib").or_else(|| parent.strip_suffix("/main"));
        let folder = crate_root.unwrap_or(parent);
        lines
            .iter()
            .filter_map(|line| declared_module(line))
            .filter(|name| self.modules.contains(&format!("{folder}/{name}")))
            .collect()
    }

    /// The lines of a manifest, or of cargo's configuration, that are about a dropped crate.
    fn crate_lines(&self, lines: &[&str]) -> BTreeSet<usize> {
        let mut unwanted = BTreeSet::new();
        let mut lists_packages = false;
        for (index, line) in lines.iter().map(|line| line.trim()).enumerate() {
            if line.starts_with('[') {
                lists_packages = line.ends_with("dependencies]") || line.ends_with(".package]");
            }

            // A package is a key, as in `kvd.workspace = true`. A member is an element of an array
            // on a line of its own, as in `"cluster/kvd",`.
            let key = line.split(['.', ' ']).next().unwrap_or_default();
            let element = line.strip_circumfix('"', "\",");
            let is_dropped_package = lists_packages && self.packages.contains(key);
            let is_dropped_member = element.is_some_and(|folder| self.members.contains(folder));
            if is_dropped_package || is_dropped_member {
                unwanted.insert(index);
            }
        }

        add_orphaned_comments(lines, &mut unwanted);
        unwanted
    }
}

/// The name in a line such as `pub mod name;`.
pub(crate) fn declared_module(line: &str) -> Option<&str> {
    without_visibility(line).strip_circumfix("mod ", ';')
}

fn dropped_modules(tracked: &[String], shipped: &BTreeMap<String, String>) -> BTreeSet<String> {
    let kept: BTreeSet<&str> = shipped.keys().filter_map(|path| module_of(path)).collect();
    let all = tracked.iter().filter_map(|path| module_of(path));
    all.filter(|module| !kept.contains(module)).map(str::to_owned).collect()
}

/// The members of the workspace that are not shipped. A pattern such as `services/*` stays as long
/// as any file in its folder does.
fn dropped_members(root: &Path, shipped: &BTreeMap<String, String>) -> Result<BTreeSet<String>> {
    let is_shipped = |member: &str| match member.split_once('*') {
        Some((folder, _)) => shipped.keys().any(|path| path.starts_with(folder)),
        None => shipped.contains_key(&format!("{member}/Cargo.toml")),
    };
    let setting = read_setting(root, "Cargo.toml", "workspace", "members")?;
    let members = setting.as_array().into_iter().flatten().filter_map(toml::Value::as_str);
    Ok(members.filter(|member| !is_shipped(member)).map(str::to_owned).collect())
}

/// The names by which manifests refer to these `members` of the workspace.
fn package_names(
    root: &Path,
    tracked: &[String],
    members: &BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for member in members {
        let manifest = format!("{member}/Cargo.toml");
        if tracked.contains(&manifest) {
            let name = read_setting(root, &manifest, "package", "name")?;
            names.extend(name.as_str().map(str::to_owned));
        }
    }

    // `porcupine` is a package, but among the dependencies it is a name for porcupine-core.
    let dependencies = read_setting(root, "Cargo.toml", "workspace", "dependencies")?;
    let is_alias =
        |name: &str| dependencies.get(name).and_then(|entry| entry.get("package")).is_some();
    names.retain(|name| !is_alias(name));
    Ok(names)
}

/// The `timed` in `mod timed;` or in `pub use timed::Timed;`.
fn mentioned_module(line: &str) -> Option<&str> {
    match without_visibility(line).split_once(' ')? {
        ("mod" | "use", path) => path.split([':', ';']).next(),
        _ => None,
    }
}

/// Adds the TOML comments above `unwanted` entries. A comment may describe several entries, so it
/// stays as long as one of them does.
fn add_orphaned_comments(lines: &[&str], unwanted: &mut BTreeSet<usize>) {
    let is_comment = |index: &usize| lines[*index].trim_start().starts_with('#');
    let is_entry = |index: &usize| !is_comment(index) && !["", "]"].contains(&lines[*index].trim());
    for first in unwanted.clone() {
        let comment_above = (0..first).rev().take_while(is_comment);
        let mut described_entries = (first..lines.len()).take_while(is_entry);
        if described_entries.all(|index| unwanted.contains(&index)) {
            unwanted.extend(comment_above);
        }
    }
}

/// The lines of the `mod` or `use` item at the line `start`: from its documentation and attributes
/// to its semicolon.
fn declaration_lines(lines: &[&str], start: usize) -> RangeInclusive<usize> {
    let above = lines[..start]
        .iter()
        .rev()
        .take_while(|line| line.starts_with("///") || line.starts_with("#["))
        .count();
    let below = lines[start..].iter().take_while(|line| !line.trim_end().ends_with(';')).count();
    start - above..=start + below
}

/// The lines of the top-level modules that are compiled only for tests.
fn test_modules(lines: &[&str]) -> Vec<usize> {
    let starts = (0..lines.len()).filter(|&index| lines[index].trim_end() == "#[cfg(test)]");
    starts.filter_map(|start| module_at(lines, start)).flatten().collect()
}

/// The lines of the module whose attributes begin at `start`; `None` for any other item.
fn module_at(lines: &[&str], start: usize) -> Option<RangeInclusive<usize>> {
    let header = (start..lines.len()).find(|&index| !lines[index].starts_with("#["))?;
    let is_inline = without_visibility(lines[header]).strip_prefix("mod ")?.ends_with('{');
    if !is_inline {
        return Some(start..=header);
    }
    let end = (header..lines.len()).find(|&index| lines[index].trim_end() == "}")?;
    Some(start..=end)
}

/// `rsm/src/timed` for `rsm/src/timed.rs` and for `rsm/src/timed/mod.rs`.
fn module_of(path: &str) -> Option<&str> {
    path.strip_suffix("/mod.rs").or_else(|| path.strip_suffix(".rs"))
}

/// A line of Rust without its visibility: `mod timed;` for `pub(crate) mod timed;`.
fn without_visibility(line: &str) -> &str {
    match line.trim_end().split_once(' ') {
        Some((first, rest)) if first == "pub" || first.starts_with("pub(") => rest,
        _ => line.trim_end(),
    }
}

/// The value of `key` in a table of the manifest at `path`.
pub(crate) fn read_setting(root: &Path, path: &str, table: &str, key: &str) -> Result<toml::Value> {
    let text = fs::read_to_string(root.join(path)).with_context(|| path.to_owned())?;
    let manifest: toml::Table = text.parse().with_context(|| path.to_owned())?;
    let value = manifest.get(table).and_then(|table| table.get(key));
    value.cloned().with_context(|| format!("{path}: [{table}] does not set `{key}`"))
}

/// Joins the lines that are not `unwanted`. A paragraph that disappears is removed together with
/// one of the empty lines around it.
fn join_except(lines: &[&str], unwanted: &BTreeSet<usize>) -> String {
    let mut text = String::new();
    for (index, line) in lines.iter().enumerate().filter(|(index, _)| !unwanted.contains(index)) {
        let follows_gap = index > 0 && unwanted.contains(&(index - 1));
        let is_extra_blank = *line == "\n" && (text.is_empty() || text.ends_with("\n\n"));
        if !(follows_gap && is_extra_blank) {
            text += line;
        }
    }

    let has_lost_last_line = unwanted.last().is_some_and(|last| last + 1 == lines.len());
    if has_lost_last_line && text.ends_with("\n\n") {
        text.pop();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dropped() -> Dropped {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Dropped {
            modules: set(&["a/src/timed", "a/src/play/scenes"]),
            members: set(&["cluster/kvd", "services/*"]),
            packages: set(&["kvd", "jobs"]),
        }
    }

    #[test]
    fn a_dropped_module_loses_its_comment_and_its_exports() {
        let source = "\
//! The crate.

/// Deadlines.
#[doc(hidden)]
pub mod timed;

/// Stays.
mod timed_out;

pub use timed::{
    LogTime, Timed,
};
pub use timed_out::TimedOut;

pub(crate) use timed::tick;
";
        let rest = "//! The crate.\n\n/// Stays.\nmod timed_out;\n\npub use timed_out::TimedOut;\n";
        assert_eq!(dropped().remove_from("a/src/lib.rs", source), rest);
    }

    #[test]
    fn a_module_is_looked_up_in_the_folder_of_its_parent() {
        let source = "mod scenes;\nmod timed;\n";
        for (path, rest) in [
            ("a/src/main.rs", "mod scenes;\n"),
            ("a/src/play.rs", "mod timed;\n"),
            ("a/src/play/mod.rs", "mod timed;\n"),
            ("b/src/lib.rs", source),
            ("a/src/lib.md", source),
        ] {
            assert_eq!(dropped().remove_from(path, source), rest, "{path}");
        }
    }

    #[test]
    fn only_support_crates_lose_their_unit_tests() {
        let source = "#[cfg(test)]\n#[path = \"a.rs\"]\nmod a;\n\nfn f() {\n}\n\n\
                      #[cfg(test)]\nmod tests {\n    fn g() {\n    }\n}\n";
        assert_eq!(dropped().remove_from("tester/view/src/lib.rs", source), "fn f() {\n}\n");
        assert_eq!(dropped().remove_from("raft/src/lib.rs", source), source);
    }

    #[test]
    fn a_dropped_crate_leaves_the_manifests() {
        let source = r#"members = [
    "raft",
    # Servers.
    "cluster/kvd",
    "services/*",
]

[build]
jobs = 2

[dev-dependencies]
kvd.workspace = true
kvd-client.workspace = true

[profile.dev.package]
# Both are slow.
kvd = { opt-level = 2 }
raft.opt-level = 3
"#;
        let rest = r#"members = [
    "raft",
]

[build]
jobs = 2

[dev-dependencies]
kvd-client.workspace = true

[profile.dev.package]
# Both are slow.
raft.opt-level = 3
"#;
        for path in ["Cargo.toml", "a/Cargo.toml", ".cargo/config.toml"] {
            assert_eq!(dropped().remove_from(path, source), rest, "{path}");
        }
        assert_eq!(dropped().remove_from("clippy.toml", source), source);
    }
}
