//! `lab test PART --milestone N`, and the list of lab 3's milestones behind it.

use std::collections::BTreeSet;
use std::fs;
use std::process::Output;

use super::{ERROR, FAIL, PASS, assert_result, lab, text, this_binary};

/// Stand-ins for four tests of 3A. The first three are in milestone 1, in this order.
mod stand_ins {
    use runner::lab_test;

    use crate::misbehaving::VARIABLE;

    fn fail_under_seed_2() {
        let is_enabled = std::env::var_os(VARIABLE).is_some();
        assert!(!is_enabled || runner::current().seed() != Some(2), "no leader");
    }

    #[test]
    fn initial_election_3a() {
        lab_test!(|| ());
    }

    #[test]
    fn a_server_starts_as_a_follower_in_term_0_3a() {
        lab_test!(fail_under_seed_2);
    }

    #[test]
    fn a_leader_stays_in_office_3a() {
        lab_test!(fail_under_seed_2);
    }

    #[test]
    fn re_election_3a() {
        lab_test!(|| ());
    }
}

fn run_milestone(part: &str, number: &str, options: &[&str]) -> Output {
    lab(&[&["test", part, "--milestone", number, "--binary", &this_binary()], options].concat())
}

#[test]
fn a_milestone_runs_with_the_earlier_ones() {
    assert_result(&run_milestone("3a", "1", &[]), PASS, "PASS: 3 tests passed");
    assert_result(&run_milestone("3A", "2", &[]), PASS, "PASS: 4 tests passed");

    let listed = "initial_election_3a\na_server_starts_as_a_follower_in_term_0_3a\n\
                  a_leader_stays_in_office_3a\nre_election_3a\n";
    let output = text(&run_milestone("3a", "2", &["--list"]));
    assert_eq!(output.replace("milestones::stand_ins::", ""), listed);
}

#[test]
fn a_milestone_ends_at_the_first_failure_in_the_order_of_the_guide() {
    let output = run_milestone("3a", "2", &["--seed", "2"]);
    assert_result(&output, FAIL, "\nFAIL a_server_starts_as_a_follower_in_term_0_3a (seed 2): ");
    assert_result(&output, FAIL, "FAIL: 1 tests passed, 1 failed, 2 interrupted or not run");
}

#[test]
fn a_milestone_without_tests_is_an_error() {
    assert_result(&run_milestone("3a", "5", &[]), ERROR, "part 3a has only 4 milestones");
    assert_result(&run_milestone("3", "1", &[]), ERROR, "name one of the parts");
    assert_result(&run_milestone("3d", "1", &[]), ERROR, "test the earlier parts");
}

/// The names of the functions in the tests of lab 3 that learners get.
fn functions_of_lab_3() -> BTreeSet<String> {
    let walk = walkdir::WalkDir::new("../raft/tests/lab").into_iter();
    let mut names = BTreeSet::new();
    for entry in walk.filter_entry(|entry| entry.file_name() != "library") {
        let source = fs::read_to_string(entry.unwrap().path()).unwrap_or_default();
        let functions = source.split("fn ").skip(1).filter_map(|rest| rest.split_once('('));
        names.extend(functions.map(|(name, _)| name.to_owned()));
    }
    names
}

#[test]
fn the_milestones_are_those_of_the_guide_and_have_each_test_of_their_part_once() {
    let list = fs::read_to_string("src/test/milestones.txt").unwrap();
    let functions = functions_of_lab_3();

    for guide in ["3a-election", "3b-log", "3c-persistence", "3d-snapshots"] {
        let part = &guide[..2];
        let text = fs::read_to_string(format!("../docs/labs/{guide}.md")).unwrap();
        let count = text.matches("\n### Milestone ").count();

        let mut headings = Vec::new();
        let mut listed = Vec::new();
        for milestone in list.split(&format!("\n[{part} ")).skip(1) {
            let mut lines = milestone.lines().take_while(|line| !line.is_empty());
            headings.push(lines.next().unwrap().to_owned());
            listed.extend(lines);
        }
        assert_eq!(headings, Vec::from_iter((1..=count).map(|number| format!("{number}]"))));

        if count > 0 {
            let tests = functions.iter().filter(|name| name.ends_with(&format!("_{part}")));
            listed.sort_unstable();
            assert_eq!(listed, Vec::from_iter(tests), "the milestones of {part}");
        }
    }
}
