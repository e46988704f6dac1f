//! A handout describes itself: what its documents name is in it.
//!
//! These tests examine a [`Plan`], which is a handout in memory. A test that searches texts also
//! requires a minimum number of hits, so that a broken search cannot pass by finding nothing.
//!
//! Parts are named as on the command line: `4` is a lab, `4a` one of its parts, and `kv3` the
//! *classic lab*, an older form of the key/value service.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use handout::{Asked, Plan, Track, names, root};

/// The handout for the options `--track`, `--labs` and `--solved`.
fn plan(track: Track, labs: &str, solved: Option<&str>) -> Plan {
    let root = root().unwrap();
    let labs = names(&root, labs).unwrap();
    let solved = solved.map(|parts| names(&root, parts).unwrap()).unwrap_or_default();
    Plan::new(&root, Asked { track, labs, solved }).unwrap()
}

/// The largest and the smallest handout of each track.
fn plans() -> impl Iterator<Item = (Track, Plan)> {
    let both = |track| ["1-5c,kv3", "4"].map(|labs| (track, plan(track, labs, None)));
    Track::ALL.into_iter().flat_map(both)
}

/// Whether the handout has this file or folder.
fn has_path(plan: &Plan, path: &str) -> bool {
    plan.files.keys().any(|file| file.starts_with(path))
}

/// The paths and the texts of the files with this extension.
fn texts<'a>(plan: &'a Plan, extension: &str) -> impl Iterator<Item = (&'a Path, &'a str)> {
    plan.files
        .iter()
        .filter(move |(path, _)| path.extension() == Some(extension.as_ref()))
        .map(|(path, file)| (path.as_path(), file.text()))
}

/// The pieces of `text` that stand between `opening` and `closing`, which do not nest.
fn enclosed(text: &str, opening: char, closing: char) -> impl Iterator<Item = &str> {
    text.split([opening, closing]).skip(1).step_by(2)
}

#[test]
fn a_handout_has_only_the_labs_that_were_asked_for() {
    for (labs, solved, optional_crates) in [
        ("4", Some("2-3"), &[][..]),
        ("1", None, &["mapreduce"]),
        ("5b", None, &["shardkv"]),
        ("3", Some("1-2,4-5"), &["mapreduce", "shardkv"]),
    ] {
        let plan = plan(Track::Course, labs, solved);
        let text = |path: &str| plan.files[Path::new(path)].text();
        for (name, guide) in [("mapreduce", "1-mapreduce.md"), ("shardkv", "5-shards.md")] {
            let wanted = optional_crates.contains(&name);
            assert_eq!(has_path(&plan, name), wanted, "{labs}");
            for path in ["Cargo.toml", "lab/src/parts.rs"] {
                assert_eq!(text(path).contains(&format!("{name:?}")), wanted, "{labs}: {path}");
            }
            assert_eq!(text("docs/labs/overview.md").contains(guide), wanted, "{labs}");
            assert!(wanted || !text("README.md").contains(name), "{labs}: asked to write {name}");
        }
    }
}

#[test]
fn the_readme_names_the_stubs_that_the_requested_parts_build_on() {
    for (labs, solved, stubs) in [
        ("4", None, "2 3A 3B 3C 3D"),
        ("4a", Some("3a"), "3B 3C"),
        ("kv3b", Some("3"), "4A 4C KV3A"),
        ("4", Some("2-3"), ""),
    ] {
        let plan = plan(Track::Course, labs, solved);
        let readme = plan.files[Path::new("README.md")].text();

        // The line after the notice has a link for each such part.
        let mut from_notice = readme.lines().skip_while(|line| !line.contains("stubs in this"));
        let links = enclosed(from_notice.nth(1).unwrap_or_default(), '[', ']');
        assert_eq!(links.collect::<Vec<_>>().join(" "), stubs, "{labs}");
        assert_eq!(readme.contains("- `raft/src/raft.rs`"), stubs.contains("3B"), "{labs}");
    }
}

#[test]
fn the_classic_lab_comes_only_on_request_and_without_our_sessions() {
    for (labs, solved, has_lab, editable) in [
        ("1-5c", None, false, "kvraft/src/"),
        ("kv3", Some("2-4"), true, "kvraft/src/append/"),
        ("4a,kv3a", Some("2-3"), true, "kvraft/src/"),
        ("kv3b", Some("2-4,kv3a"), true, "kvraft/src/append/"),
        ("5", Some("2-4,kv3"), true, ""),
    ] {
        let plan = plan(Track::Course, labs, solved);
        let text = |path: &str| plan.files[Path::new(path)].text();
        for path in ["kvraft/src/append", "kvraft/tests/lab/append", "docs/labs/classic.md"] {
            assert_eq!(has_path(&plan, path), has_lab, "{labs}: {path}");
        }
        assert_eq!(text("kvraft/src/lib.rs").contains("mod append;"), has_lab, "{labs}");
        assert_eq!(text("docs/labs/overview.md").contains("classic"), has_lab, "{labs}");

        let of_kvraft = text("editable.txt").lines().filter(|line| line.starts_with("kvraft"));
        assert_eq!(of_kvraft.collect::<String>(), editable, "{labs}");

        assert_no_sessions(&plan, labs);
    }
}

/// The library's own solution, which uses sessions, must not be shipped or even mentioned.
fn assert_no_sessions(plan: &Plan, labs: &str) {
    for (path, file) in &plan.files {
        let is_from_library = ["kvraft/src/append", "rsm/src/extensions"]
            .iter()
            .any(|folder| file.source.starts_with(folder));
        let mentions_sessions =
            ["sessions::", "SESSION_WINDOW"].iter().any(|name| file.text().contains(name));
        assert!(!is_from_library && !mentions_sessions, "{labs}: {}", path.display());
    }
}

/// The names in the lines `mod name;`, except for modules with a `#[path]`.
fn declared_modules(source: &str) -> impl Iterator<Item = &str> {
    source
        .lines()
        .zip(source.lines().skip(1))
        .filter(|(previous, _)| !previous.starts_with("#[path"))
        .map(|(_, line)| line.trim_start_matches("pub(crate) ").trim_start_matches("pub "))
        .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'))
}

/// Whether the handout has the module `name` that the file `parent` declares.
fn has_module(plan: &Plan, parent: &Path, name: &str) -> bool {
    let is_root = ["lib.rs", "main.rs", "mod.rs"].iter().any(|root| parent.ends_with(root));
    let folder = if is_root { parent.with_file_name("") } else { parent.with_extension("") };
    let files = [format!("{name}.rs"), format!("{name}/mod.rs")];
    files.iter().any(|file| plan.files.contains_key(&folder.join(file)))
}

/// Finds without a build what `make handout-check` would report as a compile error.
#[test]
fn a_handout_has_the_modules_that_it_declares() {
    let solved = Track::ALL.map(|track| (track, plan(track, "1-kv3", Some("1-kv3"))));
    for (track, plan) in plans().chain(solved) {
        let mut missing = Vec::new();
        let mut checked = 0;
        for (path, source) in texts(&plan, "rs") {
            for name in declared_modules(source) {
                if !has_module(&plan, path, name) {
                    missing.push(format!("{} declares {name}", path.display()));
                }
                checked += 1;
            }
        }

        assert!(missing.is_empty(), "{}: {missing:#?}", track.name());
        assert!(checked > 200, "only {checked} declarations were found");
    }
}

/// The paths of the form `docs/….md` in any kind of text.
fn mentioned_pages(text: &str) -> impl Iterator<Item = String> {
    text.split("docs/")
        .skip(1)
        .filter_map(|rest| rest.split_once(".md"))
        .filter(|(name, _)| name.chars().all(|c| c.is_ascii_alphanumeric() || "-/".contains(c)))
        .map(|(name, _)| format!("docs/{name}.md"))
}

#[test]
fn a_handout_has_the_pages_that_it_names() {
    for (track, plan) in plans() {
        let mut missing = BTreeSet::new();
        for (path, file) in &plan.files {
            for page in mentioned_pages(file.text()) {
                if !plan.files.contains_key(Path::new(&page)) {
                    missing.insert(format!("{} names {page}", path.display()));
                }
            }
        }
        assert_eq!(missing, BTreeSet::new(), "{}", track.name());
    }
}

#[test]
fn the_readme_begins_with_the_first_open_part() {
    let cases = [
        ("1-5", None, "1"),
        ("2", None, "2"),
        ("3", Some("3a"), "3b"),
        ("4-5", Some("2-3"), "4a"),
        ("4", Some("2-4a"), "4b"),
        ("5", Some("2-4"), "5a"),
        ("kv3", Some("2-4"), "kv3a"),
        ("kv3", Some("2-4,kv3a"), "kv3b"),
    ];
    for (labs, solved, first) in cases {
        let plan = plan(Track::Course, labs, solved);
        let readme = plan.files[Path::new("README.md")].text();
        let after = |text: &str| readme.split(text).nth(1).unwrap().lines().next().unwrap();
        assert_eq!(after("$ cargo lab test "), first);
        assert!(readme.contains("cargo lab play"));
        assert!(!readme.to_lowercase().contains("{first}") && !readme.contains("{played}"));

        // The part's row in the table links to its guide.
        let link = after(&format!("| [{}](", first.to_uppercase()));
        let (guide_path, _) = link.split_once(')').unwrap();
        let guide = plan.files[Path::new(guide_path)].text();
        let title = if first.len() == 1 { format!("# Lab {first}") } else { first.to_uppercase() };
        assert!(guide.contains(&title), "{link} is not the guide to {first}");
    }
}

/// Whether a text in backticks is a path or a command that the handout lacks. It counts as a path
/// if it begins with a folder of the handout.
fn names_something_missing(plan: &Plan, quoted: &str) -> bool {
    if let Some((folder, _)) = quoted.split_once('/')
        && !folder.is_empty()
        && has_path(plan, folder)
    {
        let is_single_path = !quoted.contains([' ', '*']);
        let learner_may_create_it = plan.is_editable(Path::new(quoted));
        return is_single_path && !has_path(plan, quoted) && !learner_may_create_it;
    }
    quoted.starts_with("make ") || quoted.starts_with("cargo handout")
}

#[test]
fn documents_name_no_command_and_no_file_that_the_handout_lacks() {
    for (track, plan) in plans() {
        let mut missing = BTreeSet::new();
        for (path, page) in texts(&plan, "md") {
            for quoted in enclosed(page, '`', '`') {
                if names_something_missing(&plan, quoted) {
                    missing.insert((path, quoted));
                }
            }
        }
        assert_eq!(missing, BTreeSet::new(), "{}", track.name());
    }
}

/// The guides name tests in full, or abbreviate them with `…` at one end.
#[test]
fn the_tests_that_the_guides_name_exist() {
    let plan = plan(Track::Course, "1-5c,kv3", None);
    let sources = plan.files.iter().filter(|(path, _)| path.iter().any(|step| step == "tests"));
    let words = sources.flat_map(|(_, file)| file.text().split([' ', '(', ':', ',', '\n']));
    let words: BTreeSet<&str> = words.collect();
    let parts = names(&root().unwrap(), "1-5c,kv3").unwrap();

    let mut checked = 0;
    for (path, guide) in plan.files.iter().filter(|(path, _)| path.starts_with("docs/labs")) {
        for name in guide.text().split('`').filter(|word| !word.contains([' ', '\n', '('])) {
            let exists = if let Some(start) = name.strip_suffix("_…") {
                words.iter().any(|word| word.starts_with(start))
            } else if let Some(end) = name.strip_prefix("…_") {
                words.iter().any(|word| word.ends_with(end))
            } else if parts.iter().any(|part| name.ends_with(&format!("_{part}"))) {
                words.contains(name)
            } else {
                continue;
            };
            assert!(exists, "{}: there is no test {name}", path.display());
            checked += 1;
        }
    }
    assert!(checked > 100, "only {checked} names of tests were found in the guides");
}

/// The leak check of `lab handout --check` looks for the solutions' lines. This test makes sure
/// that there is a book for it to look at, and that the book gives no answer away.
#[test]
fn a_handout_has_the_book_with_its_predictions_folded() {
    for (track, plan) in plans() {
        let raft = plan.files[Path::new("docs/how-it-works/2-raft.md")].text();
        assert!(raft.contains("(../pictures/figure-8/") && raft.contains("\nWrong design: "));

        let mut predictions = 0;
        for (path, file) in
            plan.files.iter().filter(|(path, _)| path.starts_with("docs/how-it-works"))
        {
            let place = format!("{}: {}", track.name(), path.display());
            for unwanted in ["<!--", "solutions/", "lab experiment", "this change:"] {
                assert!(!file.text().contains(unwanted), "{place} has {unwanted}");
            }
            for rest in file.text().split("**Predict").skip(1) {
                let (before, _) = rest.split_once("The harm").unwrap();
                let is_folded = before.contains("<details>") && !before.contains("</details>");
                assert!(is_folded, "{place}: the answer is open:{before}");
                predictions += 1;
            }
        }
        assert!(predictions > 10, "only {predictions} predictions were found");
    }
}

/// The targets of a page's Markdown links, except for those on the web.
fn local_links(page: &str) -> impl Iterator<Item = &str> {
    let links = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://"))
}

/// The path from the root to which `address` leads on `page`. An empty one means the page itself.
fn resolve(page: &Path, address: &str) -> PathBuf {
    let mut target = if address.is_empty() { page } else { page.parent().unwrap() }.to_owned();
    for step in address.split('/') {
        match step {
            "" | "." => {}
            ".." => assert!(target.pop(), "{}: {address} leads outside", page.display()),
            _ => target.push(step),
        }
    }
    target
}

/// Whether a link on `page` leads to a file, a folder or a heading of the handout.
fn has_link_target(plan: &Plan, page: &Path, link: &str) -> bool {
    let (address, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = resolve(page, address);
    if anchor.is_empty() {
        let first_below = plan.files.range(target.clone()..).next();
        return first_below.is_some_and(|(file, _)| file.starts_with(&target));
    }

    let Some(file) = plan.files.get(&target) else { return false };
    let letters = |text: &str| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    file.text().lines().any(|line| line.starts_with('#') && letters(line) == letters(anchor))
}

/// `scripts/book.py` checks the links of the repository. A handout has other files and headings.
#[test]
fn the_links_of_a_handout_lead_to_its_files_and_headings() {
    for (track, plan) in plans() {
        let mut dead = Vec::new();
        let mut checked = 0;
        for (path, page) in texts(&plan, "md") {
            for link in local_links(page) {
                if !has_link_target(&plan, path, link) {
                    dead.push(format!("{}: {link}", path.display()));
                }
                checked += 1;
            }
        }

        assert!(dead.is_empty(), "{}: dead links: {dead:#?}", track.name());
        assert!(checked > 100, "only {checked} links were found");
    }
}
