//! What commands ask cargo to build. Those for many seeds choose the optimised build by themselves.

use std::fs;

use super::{from_shell, text};

/// The profile that a command asks cargo for.
fn profile_of(arguments: &[&str]) -> String {
    cargo_arguments(arguments, &[]).split(' ').next().unwrap().to_owned()
}

/// Runs `lab`, and returns what it passes to cargo after `--profile`, such as `dev … -p raft`.
///
/// Nothing is built, because `CARGO` names a shell. `cargo test …` thus becomes `sh test …`, which
/// runs our script `test`, and that only prints its arguments.
fn cargo_arguments(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    fs::write(folder.join("test"), "echo \"$@\" >&2; exit 1").unwrap();

    // The script `metadata` calls the real cargo, so that `lab` sees the crates of this workspace.
    let manifest = rig::package_folder().join("Cargo.toml").display().to_string();
    let metadata = format!("exec '{}' metadata \"$@\" --manifest-path '{manifest}'", env!("CARGO"));
    fs::write(folder.join("metadata"), metadata).unwrap();

    let mut lab = from_shell(arguments);
    lab.current_dir(folder).env("CARGO", "/bin/sh").envs(variables.iter().copied());
    let said = text(&lab.env("LAB_RUNS", folder).output().unwrap());

    let (_, rest) = said.split_once("--no-run --profile ").unwrap_or_else(|| panic!("{said}"));
    rest.lines().next().unwrap().to_owned()
}

#[test]
fn every_command_takes_a_part_in_the_same_ways() {
    for command in ["test", "sweep", "hunt", "determinism", "replay", "log", "figure"] {
        for part in [&["4a,4B"][..], &["4a", "4b"], &["--lab", "4a-4b"]] {
            let build = cargo_arguments(&[&[command, "--test", "x"], part].concat(), &[]);
            assert!(build.ends_with(" -p kvraft -p rsm --test lab"), "{command}: {build}");
        }
    }
}

#[test]
fn the_name_of_a_test_tells_what_to_build() {
    // More than cargo's default members, which are only the course.
    const EVERYTHING: &str = " --workspace --exclude=benches --exclude=porcupine";

    for (arguments, packages) in [
        (&["test", "figure8_3c"][..], " -p raft --test lab"),
        (&["sweep", "figure8_3c"], " -p raft --test lab"),
        (&["test", "4b", "snapshot", "--", "--nocapture"], " -p kvraft --test lab"),
        (&["test", "-p", "labgob", "a_length"], " -p labgob"),
        (&["test", "3", "RUN=-v -run '4A'"], " -p rsm --test lab"),
        (&["test", "--workspace", "a_length"], EVERYTHING),
    ] {
        let build = cargo_arguments(arguments, &[]);
        assert!(build.ends_with(packages), "{arguments:?}: {build}");
    }
}

#[test]
fn only_optimised_lab_tests_get_mimalloc() {
    let has_mimalloc =
        |arguments: &[&str]| cargo_arguments(arguments, &[]).contains("allocator/mimalloc");
    assert!(has_mimalloc(&["sweep", "4c"]) && has_mimalloc(&["sweep", "kvraft"]));
    assert!(!has_mimalloc(&["test", "4c"]) && !has_mimalloc(&["sweep", "raft-core"]));
}

/// The profile `test` compiles quickly, and is used below 50 seeds.
#[test]
fn a_few_seeds_get_the_quick_build() {
    assert_eq!(profile_of(&["test", "4c"]), "test");
    assert_eq!(profile_of(&["test", "4c", "--seeds", "49"]), "test");
    assert_eq!(profile_of(&["sweep", "4c", "--seeds", "49"]), "test");
    assert_eq!(profile_of(&["replay", "--lab", "4c", "--test", "speed_4c"]), "test");
    assert_eq!(profile_of(&["determinism", "--lab", "4c", "--seeds", "3"]), "test");
}

/// In this workspace, `dev` is the optimised profile.
#[test]
fn many_seeds_get_the_optimised_build() {
    assert_eq!(profile_of(&["test", "4c", "--seeds", "50"]), "dev");
    assert!(cargo_arguments(&["test", "4b"], &[("LAB_SEEDS", "100")]).starts_with("dev "));
    assert_eq!(profile_of(&["sweep", "--lab", "4c"]), "dev");
    assert_eq!(profile_of(&["hunt", "--lab", "4c", "--canary", "no"]), "dev");
}

#[test]
fn lab_3_keeps_the_quick_build_for_longer() {
    for command in ["test", "sweep", "determinism"] {
        let profile = |parts, seeds| profile_of(&[command, parts, "--seeds", seeds]);
        assert_eq!([profile("3b", "999"), profile("3b", "1000")], ["test", "dev"], "{command}");
        assert_eq!([profile("3", "249"), profile("3", "250")], ["test", "dev"], "{command}");
        assert_eq!(profile("3d-4a", "50"), "dev", "{command}");
    }
}

#[test]
fn a_comparison_with_the_quick_build_still_has_two_profiles() {
    let comparison = ["determinism", "3b", "--seeds", "100", "--other-profile", "test"];
    assert_eq!(profile_of(&comparison), "dev");
}

/// On a shared disk without locks, slices that compiled would damage each other's files.
#[test]
fn slices_find_the_build_of_a_sweep_of_one_seed() {
    assert_eq!(profile_of(&["sweep", "3a", "--seeds", "1"]), "dev");
    assert_eq!(profile_of(&["sweep", "3a", "--seeds", "8", "--part", "1/2"]), "dev");
    let in_folder = ["sweep", "3a", "--seeds", "8", "--folder", "runs", "--parts", "2"];
    assert_eq!(profile_of(&in_folder), "dev");
}

#[test]
fn the_profile_of_the_user_comes_first() {
    assert_eq!(profile_of(&["test", "4c", "--seeds", "100", "--profile", "test"]), "test");
    assert_eq!(profile_of(&["sweep", "3b", "--seeds", "2", "--profile", "dev"]), "dev");
    assert_eq!(profile_of(&["sweep", "--lab", "4c", "--profile", "soak"]), "soak");
}
