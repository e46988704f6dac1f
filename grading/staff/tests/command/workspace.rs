//! Properties of the repository on which the labs and their grading rely.

use std::collections::BTreeSet;

use crate::course::Course;
use crate::environment::isolated;
use crate::office::entries;

/// The packages that cargo builds for the tests of a `selection`, such as `--package=kvd`.
/// `Cargo.lock` cannot tell, because it also lists the dependencies of all other platforms.
fn packages_built_for(selection: &[String]) -> BTreeSet<String> {
    let mut tree = lab::binaries::cargo();
    tree.args(["tree", "--quiet", "--prefix=none"]).args(selection);
    let output = tree.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let lines = String::from_utf8(output.stdout).unwrap();
    lines.lines().filter_map(|line| Some(line.split_once(' ')?.0.to_owned())).collect()
}

/// A first `make test-4c` must not build the TLS and gRPC libraries of the real cluster.
#[test]
fn the_labs_build_neither_tls_nor_grpc() {
    let labs = lab::parts::packages().chain(["lab"]).map(|name| format!("--package={name}"));
    let of_labs = packages_built_for(&labs.collect::<Vec<_>>());
    let of_kvd = packages_built_for(&["--package=kvd".to_owned()]);

    for package in ["rustls", "ring", "tokio", "tonic"] {
        assert!(of_kvd.contains(package), "{package} has another name now");
        assert!(!of_labs.contains(package), "the labs build {package}");
    }
}

/// `grading/kvsrv.toml` gives the points for the lock to the tests with `lock` in their path.
#[test]
fn the_tests_of_the_lock_and_no_others_count_for_it() {
    let root = handout::root().unwrap();
    for name in handout::tracked(&root).unwrap() {
        let Some(module) = name.strip_prefix("kvsrv/tests/lab/") else { continue };
        // No handout has these tests, so they earn no points.
        if module.starts_with("library/") {
            continue;
        }

        let source = std::fs::read_to_string(root.join(&name)).unwrap();
        for test in source.split("#[test]").skip(1) {
            let function = test.split('(').next().unwrap();
            let is_selected = module.contains("lock") || function.contains("lock");
            assert_eq!(is_selected, source.contains("Lock::"), "{name}: {function}");
        }
    }
}

/// A file that a source includes counts as code, so an edit of it would be another release.
#[test]
fn no_source_includes_a_grade_file() {
    let root = handout::root().unwrap().canonicalize().unwrap();
    for name in handout::tracked(&root).unwrap().into_iter().filter(|name| name.ends_with(".rs")) {
        let path = root.join(&name);
        let source = std::fs::read_to_string(&path).unwrap();
        let macros = source.split("include_str!(").chain(source.split("include_bytes!("));
        for included in macros.filter_map(|rest| rest.trim_start().strip_prefix('"')) {
            let included = included.split('"').next().unwrap();
            let Ok(file) = path.with_file_name(included).canonicalize() else { continue };
            assert_ne!(file.parent(), Some(&*root.join("grading")), "{name} includes {included}");
        }
    }
}

/// Runs the first commands of "Grade on GitHub" on a copy of our workflows.
#[test]
fn a_private_copy_for_grading_has_no_other_workflow() {
    let root = handout::root().unwrap();
    let read = |name: &str| std::fs::read_to_string(root.join(name)).unwrap();
    let copy = Course::new();
    for name in handout::tracked(&root).unwrap() {
        if name.starts_with(".github/") || name.starts_with("grading/github/") {
            copy.write(&name, read(&name));
        }
    }

    let manual = read("docs/teaching/github.md");
    let first_block = manual.split("```").nth(1).unwrap();
    for line in first_block.lines().filter_map(|line| line.strip_prefix("$ ")) {
        let status = isolated("sh").args(["-c", line]).current_dir(copy.path("")).status();
        assert!(status.unwrap().success(), "{line}");
    }

    let workflows = entries(&copy.path(".github/workflows"));
    assert_eq!(workflows, [copy.path(".github/workflows/grade.yml")]);
}

/// After a failed step, GitHub skips all later ones except those that have a condition.
#[test]
fn the_grading_workflow_does_nothing_in_a_public_repository() {
    let path = handout::root().unwrap().join("grading/github/grade.yml");
    let text = std::fs::read_to_string(path).unwrap();
    let workflow = yaml_rust2::YamlLoader::load_from_str(&text).unwrap().remove(0);
    let (first, others) =
        workflow["jobs"]["grade"]["steps"].as_vec().unwrap().split_first().unwrap();

    assert_eq!(first["if"].as_str(), Some("github.event.repository.visibility != 'private'"));
    assert!(first["run"].as_str().unwrap().ends_with("exit 1\n"));
    for condition in others.iter().filter_map(|step| step["if"].as_str()) {
        assert!(condition.ends_with("&& github.event.repository.visibility == 'private'"));
    }
}
