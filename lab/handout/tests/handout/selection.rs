//! The options `--labs` and `--solved` decide what is in a handout, the learners' copy of the labs.
//!
//! Each test has a table of cases, with the values of these two options and the expected result. It
//! examines a [`Plan`], which is a handout in memory.
//!
//! Parts are named as on the command line: `4` is a lab, `4a` one of its parts, and `kv3` the
//! *classic lab*, an older form of the key/value service.

use std::path::Path;

use handout::{Plan, Track};

use crate::plans::{enclosed, has_path, plan};

#[test]
fn a_handout_has_only_the_labs_that_were_asked_for() {
    struct Case {
        labs: &'static str,
        solved: Option<&'static str>,
        optional_crates: &'static [&'static str],
    }
    let cases = [
        Case { labs: "4", solved: Some("2-3"), optional_crates: &[] },
        Case { labs: "1", solved: None, optional_crates: &["mapreduce"] },
        Case { labs: "5b", solved: None, optional_crates: &["shardkv"] },
        Case { labs: "3", solved: Some("1-2,4-5"), optional_crates: &["mapreduce", "shardkv"] },
    ];

    for Case { labs, solved, optional_crates } in cases {
        let plan = plan(Track::Course, labs, solved);
        let text = |path: &str| plan.files[Path::new(path)].text();
        for (name, guide) in [("mapreduce", "1-mapreduce.md"), ("shardkv", "5-shards.md")] {
            let wanted = optional_crates.contains(&name);
            assert_eq!(has_path(&plan, name), wanted, "{labs}");
            for path in ["Cargo.toml", "lab/labs.json"] {
                assert_eq!(text(path).contains(&format!("{name:?}")), wanted, "{labs}: {path}");
            }
            assert_eq!(text("docs/labs/overview.md").contains(guide), wanted, "{labs}");
            assert!(wanted || !text("README.md").contains(name), "{labs}: asked to write {name}");
        }
    }
}

#[test]
fn the_readme_names_the_stubs_that_the_requested_parts_build_on() {
    struct Case {
        labs: &'static str,
        solved: Option<&'static str>,
        stubs: &'static str,
    }
    let cases = [
        Case { labs: "4", solved: None, stubs: "2 3A 3B 3C 3D" },
        Case { labs: "4a", solved: Some("3a"), stubs: "3B 3C" },
        Case { labs: "kv3b", solved: Some("3"), stubs: "4A 4C KV3A" },
        Case { labs: "4", solved: Some("2-3"), stubs: "" },
    ];

    for Case { labs, solved, stubs } in cases {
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
    struct Case {
        labs: &'static str,
        solved: Option<&'static str>,
        has_lab: bool,
        /// The folder of the crate kvraft that learners may edit; empty if there is none.
        editable: &'static str,
    }
    let cases = [
        Case { labs: "1-5c", solved: None, has_lab: false, editable: "kvraft/src/" },
        Case { labs: "kv3", solved: Some("2-4"), has_lab: true, editable: "kvraft/src/append/" },
        Case { labs: "4a,kv3a", solved: Some("2-3"), has_lab: true, editable: "kvraft/src/" },
        Case {
            labs: "kv3b",
            solved: Some("2-4,kv3a"),
            has_lab: true,
            editable: "kvraft/src/append/",
        },
        Case { labs: "5", solved: Some("2-4,kv3"), has_lab: true, editable: "" },
    ];

    for Case { labs, solved, has_lab, editable } in cases {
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
        let is_from_library = file.source.starts_with("kvraft/src/append");
        let mentions_sessions =
            ["sessions::", "SESSION_WINDOW"].iter().any(|name| file.text().contains(name));
        assert!(!is_from_library && !mentions_sessions, "{labs}: {}", path.display());
    }
}

#[test]
fn solved_parts_of_labs_4_and_5_are_the_model_solutions() {
    let models = handout::solutions::files(&handout::root().unwrap()).unwrap();
    for track in Track::ALL {
        let plan = plan(track, "kv3", Some("2-5,kv3"));
        for (path, model) in models.iter().filter(|(path, _)| !path.starts_with("raft")) {
            assert_eq!(plan.files[path].text(), model.text(), "{}", path.display());
        }

        // Students of lab 5 are meant to read the rsm that they build on.
        let rsm = Vec::from_iter(plan.files.iter().filter(|(path, _)| path.starts_with("rsm/src")));
        let lines: usize = rsm.iter().map(|(_, file)| file.text().lines().count()).sum();
        assert!(rsm.len() <= 5 && lines <= 500, "{lines} lines in {} files", rsm.len());
    }
}

#[test]
fn a_solved_4a_leaves_all_of_4c_to_do() {
    for track in Track::ALL {
        let plan = plan(track, "4c", Some("2-4b"));
        for path in ["rsm/src/lib.rs", "rsm/src/reader.rs"] {
            let text = plan.files[Path::new(path)].text();
            assert!(text.contains("todo!(\"4C: ") && plan.is_editable(Path::new(path)), "{path}");
            for call in [".snapshot(", ".restore(", ".persist_bytes("] {
                assert!(!text.contains(call), "{path} shows {call}");
            }
        }
    }
}

#[test]
fn the_readme_begins_with_the_first_open_part() {
    struct Case {
        labs: &'static str,
        solved: Option<&'static str>,
        first: &'static str,
    }
    let cases = [
        Case { labs: "1-5", solved: None, first: "1" },
        Case { labs: "2", solved: None, first: "2" },
        Case { labs: "3", solved: Some("3a"), first: "3b" },
        Case { labs: "4-5", solved: Some("2-3"), first: "4a" },
        Case { labs: "4", solved: Some("2-4a"), first: "4b" },
        Case { labs: "5", solved: Some("2-4"), first: "5a" },
        Case { labs: "kv3", solved: Some("2-4"), first: "kv3a" },
        Case { labs: "kv3", solved: Some("2-4,kv3a"), first: "kv3b" },
    ];

    for Case { labs, solved, first } in cases {
        let plan = plan(Track::Course, labs, solved);
        let readme = plan.files[Path::new("README.md")].text();
        let rest_of_line = |text: &str| readme.split(text).nth(1).unwrap().lines().next().unwrap();
        assert_eq!(rest_of_line("$ cargo lab test "), first);
        assert!(readme.contains("cargo lab play"));
        assert!(!readme.to_lowercase().contains("{first}") && !readme.contains("{played}"));

        // The part's row in the table links to its guide.
        let link = rest_of_line(&format!("| [{}](", first.to_uppercase()));
        let (guide_path, _) = link.split_once(')').unwrap();
        let guide = plan.files[Path::new(guide_path)].text();
        let is_whole_lab = first.len() == 1;
        let title = if is_whole_lab { format!("# Lab {first}") } else { first.to_uppercase() };
        assert!(guide.contains(&title), "{link} is not the guide to {first}");
    }
}
