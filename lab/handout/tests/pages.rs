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

#[test]
fn a_handout_has_the_pages_that_it_names() {
    for track in Track::ALL {
        let plan = plan(track, "1-5c", None);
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
    ];
    for (labs, solved, first) in cases {
        let plan = plan(Track::Course, labs, solved);
        let readme = plan.files[Path::new("README.md")].text();
        let after = |text: &str| readme.split(text).nth(1).unwrap().lines().next().unwrap();
        assert_eq!(after("$ cargo lab test "), first);
        assert!(readme.contains("cargo lab play"));
        assert!(!readme.to_lowercase().contains("{first}") && !readme.contains("{played}"));
        // The test that it opens in a debugger exists.
        let (package, test) = after(".cargo/debug.toml -p ").split_once(" --test lab ").unwrap();
        let mut tests = plan.files.iter().filter(|(path, _)| path.starts_with(package));
        assert!(tests.any(|(_, file)| file.text().contains(&format!("fn {test}()"))), "{test}");
    }
}

/// A quoted word with a `/` that begins with a folder of the handout is the path of a file.
#[test]
fn documents_name_no_command_and_no_file_that_the_handout_lacks() {
    for track in Track::ALL {
        let plan = plan(track, "1-5c", None);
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
