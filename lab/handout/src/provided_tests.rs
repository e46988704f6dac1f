//! Lists the lab tests for a handout. The runner is lenient in the tests on that list: a broken
//! rule that every test checks, and that does not concern safety, fails only those that are about
//! it (`tester/runner/src/provided_tests.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::plan::{File, lies_in};
use crate::sources::read_source;

/// The list, which the runner compiles in. In the repository it has only a comment.
const LIST: &str = "tester/runner/src/provided_tests.txt";

/// The crates of the labs whose tests start servers.
const CRATES: [&str; 6] = ["mapreduce", "kvsrv", "raft", "rsm", "kvraft", "shardkv"];

/// Writes the list into `files`. It has the tests of all labs, so that it is the same in a
/// learner's handout and in the grader's.
pub(crate) fn record(
    root: &Path,
    tracked: &[String],
    files: &mut BTreeMap<PathBuf, File>,
) -> Result<()> {
    let folders = CRATES.map(|name| format!("{name}/tests/lab"));
    let mut names = BTreeSet::new();
    for path in tracked {
        let is_lab_test = folders.iter().any(|folder| lies_in(path, folder));
        if is_lab_test && path.ends_with(".rs") && !path.contains("/library/") {
            names.extend(test_names(&String::from_utf8_lossy(&read_source(root, path)?)));
        }
    }

    if let Some(list) = files.get_mut(Path::new(LIST)) {
        list.bytes.extend(names.iter().flat_map(|name| format!("{name}\n").into_bytes()));
    }
    Ok(())
}

/// Empties the list in the `files` of a handout, so that each test fails for any broken rule. This
/// is for the solutions that we vouch for.
pub fn make_tests_strict(files: &mut BTreeMap<PathBuf, File>) {
    if let Some(list) = files.get_mut(Path::new(LIST)) {
        let comments = list.text().split_inclusive('\n').filter(|line| line.starts_with('#'));
        list.bytes = comments.collect::<String>().into();
    }
}

/// The tests that a source file declares. A test that a macro declares is recognised by its name,
/// which is a word of the macro's call that ends in a part.
fn test_names(source: &str) -> Vec<String> {
    let functions = source.split("#[test]").skip(1).filter_map(|after_attribute| {
        let (_, function) = after_attribute.split_once("fn ")?;
        function.split(is_separator).next().filter(|name| !name.is_empty())
    });
    let mut names: Vec<&str> = functions.collect();

    if source.contains("macro_rules!") {
        let ends_in_part = |word: &&str| word.rsplit_once('_').is_some_and(|(_, end)| is_part(end));
        names.extend(source.split(is_separator).filter(ends_in_part));
    }
    names.into_iter().map(str::to_owned).collect()
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}

/// Whether this word looks like `3a` or `kvlimit1`.
fn is_part(word: &str) -> bool {
    word.contains(char::is_numeric) && word.contains(char::is_lowercase)
}

#[cfg(test)]
mod tests {
    use super::*;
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
        assert!(!listed.iter().any(|name| name == "commit_on_all"), "a helper is listed");

        assert_eq!(names(&crate::solutions::in_handout(&root).unwrap()), [""; 0]);
    }
}
