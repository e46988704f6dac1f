//! A handout describes itself: what its documents name is in it.

use std::collections::BTreeSet;
use std::path::Path;

use handout::{Asked, Plan, Track, names, root};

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

#[test]
fn a_handout_has_only_the_labs_that_were_asked_for() {
    for (labs, solved, has_1, has_5) in [
        ("4", Some("2-3"), false, false),
        ("1", None, true, false),
        ("5b", None, false, true),
        ("3", Some("1-2,4-5"), true, true),
    ] {
        let plan = plan(Track::Course, labs, solved);
        let text = |path: &str| plan.files[Path::new(path)].text();
        for (name, guide, wanted) in
            [("mapreduce", "1-mapreduce.md", has_1), ("shardkv", "5-shards.md", has_5)]
        {
            assert_eq!(plan.files.keys().any(|path| path.starts_with(name)), wanted, "{labs}");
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
        let mut from_notice = readme.lines().skip_while(|line| !line.contains("stubs in this"));
        let links = from_notice.nth(1).unwrap_or_default().split(['[', ']']).skip(1).step_by(2);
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
            assert_eq!(plan.files.keys().any(|it| it.starts_with(path)), has_lab, "{labs}: {path}");
        }
        assert_eq!(text("kvraft/src/lib.rs").contains("mod append;"), has_lab, "{labs}");
        assert_eq!(text("docs/labs/overview.md").contains("classic"), has_lab, "{labs}");
        let of_kvraft = text("editable.txt").lines().filter(|line| line.starts_with("kvraft"));
        assert_eq!(of_kvraft.collect::<String>(), editable, "{labs}");
        for (path, file) in &plan.files {
            let is_ours = ["kvraft/src/append", "rsm/src/extensions"]
                .iter()
                .any(|folder| file.source.starts_with(folder));
            let names_them = ["sessions::", "SESSION_WINDOW"].map(|it| file.text().contains(it));
            assert!(!is_ours && names_them == [false; 2], "{labs}: {}", path.display());
        }
    }
}

/// Finds without a build what `make handout-check` would report as a compile error.
#[test]
fn a_handout_has_the_modules_that_it_declares() {
    let solved = Track::ALL.map(|track| (track, plan(track, "1-kv3", Some("1-kv3"))));
    for (track, plan) in plans().chain(solved) {
        let (mut missing, mut checked) = (Vec::new(), 0);
        for (path, file) in &plan.files {
            let folder = match path.file_name().and_then(|name| name.to_str()) {
                Some("lib.rs" | "main.rs" | "mod.rs") => path.with_file_name(""),
                Some(name) if name.ends_with(".rs") => path.with_extension(""),
                _ => continue,
            };
            let lines: Vec<&str> = file.text().lines().collect();
            for pair in lines.windows(2).filter(|pair| !pair[0].starts_with("#[path")) {
                let line = pair[1].trim_start_matches("pub(crate) ").trim_start_matches("pub ");
                let Some(name) = line.strip_prefix("mod ").and_then(|it| it.strip_suffix(';'))
                else {
                    continue;
                };
                let files = [format!("{name}.rs"), format!("{name}/mod.rs")];
                if !files.iter().any(|file| plan.files.contains_key(&folder.join(file))) {
                    missing.push(format!("{} declares {name}", path.display()));
                }
                checked += 1;
            }
        }
        assert!(missing.is_empty(), "{}: {missing:#?}", track.name());
        assert!(checked > 200, "only {checked} declarations were found");
    }
}

#[test]
fn a_handout_has_the_pages_that_it_names() {
    for (track, plan) in plans() {
        let mut missing = BTreeSet::new();
        for (path, file) in &plan.files {
            for rest in file.text().split("docs/").skip(1) {
                let name = rest.split(".md").next().unwrap_or_default();
                let is_name =
                    name.chars().all(|it| it.is_ascii_alphanumeric() || "-/".contains(it));
                let page = format!("docs/{name}.md");
                if is_name && rest.len() > name.len() && !plan.files.contains_key(Path::new(&page))
                {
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
        let link = after(&format!("| [{}](", first.to_uppercase()));
        let guide = plan.files[Path::new(link.split_once(')').unwrap().0)].text();
        let title = if first.len() == 1 { format!("# Lab {first}") } else { first.to_uppercase() };
        assert!(guide.contains(&title), "{link} is not the guide to {first}");
    }
}

/// A quoted word with a `/` that begins with a folder of the handout is the path of a file.
#[test]
fn documents_name_no_command_and_no_file_that_the_handout_lacks() {
    for (track, plan) in plans() {
        let has = |path: &str| plan.files.keys().any(|file| file.starts_with(path));
        let is_missing = |quoted: &&str| match quoted.split_once('/') {
            Some((folder, _)) if !folder.is_empty() && has(folder) => {
                !has(quoted) && !plan.is_editable(Path::new(quoted)) && !quoted.contains([' ', '*'])
            }
            _ => quoted.starts_with("make ") || quoted.starts_with("cargo handout"),
        };
        let mut missing = BTreeSet::new();
        for (path, file) in &plan.files {
            if path.extension().is_some_and(|extension| extension == "md") {
                let quoted = file.text().split('`').skip(1).step_by(2);
                missing.extend(quoted.filter(is_missing).map(|it| (path.clone(), it)));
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
        for name in guide.text().split('`').filter(|it| !it.contains([' ', '\n', '('])) {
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
        for (path, file) in plan.files.iter().filter(|it| it.0.starts_with("docs/how-it-works")) {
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

/// `scripts/book.py` checks the links of the repository. A handout has other files and headings.
#[test]
fn the_links_of_a_handout_lead_to_its_files_and_headings() {
    let plain = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    for (track, plan) in plans() {
        let (mut dead, mut checked) = (Vec::new(), 0);
        for (path, file) in plan.files.iter().filter(|it| it.0.extension() == Some("md".as_ref())) {
            let links = file.text().split("](").skip(1).filter_map(|rest| rest.split(')').next());
            for link in links.filter(|it| !it.contains("://")) {
                let (name, anchor) = link.split_once('#').unwrap_or((link, ""));
                let mut target =
                    if name.is_empty() { &**path } else { path.parent().unwrap() }.to_owned();
                for step in name.split('/').filter(|step| !["", "."].contains(step)) {
                    match step {
                        ".." => assert!(target.pop(), "{}: {link} leads outside", path.display()),
                        _ => target.push(step),
                    }
                }
                let page = plan.files.get(&target).map_or("", |file| file.text());
                let mut headings = page.lines().filter(|line| line.starts_with('#'));
                let first_below = plan.files.range(target.clone()..).next();
                if !first_below.is_some_and(|(file, _)| file.starts_with(&target))
                    || !anchor.is_empty() && !headings.any(|it| plain(it) == plain(anchor))
                {
                    dead.push(format!("{}: {link}", path.display()));
                }
                checked += 1;
            }
        }
        assert!(dead.is_empty(), "{}: dead links: {dead:#?}", track.name());
        assert!(checked > 100, "only {checked} links were found");
    }
}
