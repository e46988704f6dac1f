//! The list of our own lab tests, `data/provided_tests.txt`. In a handout, the runner is lenient in
//! the tests on that list: a broken rule that every test checks, and that does not concern safety,
//! fails only those that are about it (`tester/runner/src/provided_tests.rs`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::plan::File;

/// The place of the list in a handout, where the runner compiles it in.
const LIST: &str = "tester/runner/src/provided_tests.txt";

/// Empties the list in the `files` of a handout, so that each test fails for any broken rule. This
/// is for the solutions that we vouch for.
pub fn make_tests_strict(files: &mut BTreeMap<PathBuf, File>) {
    if let Some(list) = files.get_mut(Path::new(LIST)) {
        let comments = list.text().split_inclusive('\n').filter(|line| line.starts_with('#'));
        list.bytes = comments.collect::<String>().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::read_source;
    use crate::{Asked, Plan, Track};

    #[test]
    fn a_handout_lists_its_tests_and_our_own_solutions_get_no_list() {
        let root = crate::root().unwrap();
        let names = |files: &BTreeMap<PathBuf, File>| -> Vec<String> {
            let lines = files[Path::new(LIST)].text().lines();
            lines.filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
        };

        let asked = Asked { track: Track::Course, labs: vec!["3a".into()], solved: Vec::new() };
        let listed = names(&Plan::new(&root, asked).unwrap().files);
        let course = read_source(&root, "lab/src/test/course.txt").unwrap();
        for test in String::from_utf8(course).unwrap().lines() {
            // The tests of real processes and of memory start no simulated cluster.
            let is_of_raft_lab = ["_3", "_4", "_5", "_kv"].iter().any(|lab| test.contains(lab));
            if is_of_raft_lab && !test.starts_with('#') {
                assert!(listed.iter().any(|name| name == test), "{test}");
            }
        }
        assert!(listed.iter().any(|name| name == "a_clerk_leaves_a_cut_off_leader"));

        assert_eq!(names(&crate::solutions::in_handout(&root).unwrap()), [""; 0]);
    }
}
