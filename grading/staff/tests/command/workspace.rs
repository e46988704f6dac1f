//! Properties of the repository on which the labs and their grading rely.

use std::collections::{BTreeMap, BTreeSet};

use lab::parts::PARTS;

/// The direct dependencies of each package in `Cargo.lock`.
fn locked_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let lock = include_str!("../../../../Cargo.lock").parse::<toml::Table>().unwrap();
    let text = |value: &toml::Value| value.as_str().unwrap().to_owned();
    let mut needs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in lock["package"].as_array().unwrap() {
        let all = package.get("dependencies").and_then(toml::Value::as_array);
        // A dependency is given by its name, and by its version if there are several versions.
        let names =
            all.into_iter().flatten().map(|entry| text(entry).split(' ').next().unwrap().into());
        needs.entry(text(&package["name"])).or_default().extend(names);
    }
    needs
}

/// A first `make test-4c` must not build the TLS and gRPC libraries of the real cluster.
#[test]
fn the_labs_build_neither_tls_nor_grpc() {
    let needs = locked_dependencies();
    let mut todo: Vec<&str> = PARTS.iter().flat_map(|part| part.packages).copied().collect();
    todo.push("lab");
    let mut built = BTreeSet::new();
    while let Some(package) = todo.pop() {
        if built.insert(package) {
            todo.extend(needs[package].iter().map(String::as_str));
        }
    }

    for package in ["rustls", "ring", "tokio", "tonic"] {
        assert!(needs.contains_key(package), "{package} has another name now");
        assert!(!built.contains(package), "the labs build {package}");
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
