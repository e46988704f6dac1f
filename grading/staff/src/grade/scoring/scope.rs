//! The parts and files of a handout that belong to one assignment.
//!
//! A student has all labs in one tree. Work on another lab must not cost late days, and a
//! half-written later lab must not break the build of this one.

use lab::parts::{self, PARTS, Part};

use super::points::Item;

/// The folders of labs 2 to 5. The code in each may use the folders before it.
const STACK: [&str; 6] = ["kvapi", "kvsrv", "raft", "rsm", "kvraft", "shardkv"];

/// What an assignment grades. Paths are entries of `editable.txt`.
#[derive(Debug)]
pub struct Scope {
    /// The parts that have tests with points.
    pub parts: Vec<&'static Part>,
    /// The files that students write for these parts. They decide how late a submission is.
    pub own: Vec<String>,
    /// The files that the grader copies from a submission: `own`, and those of the labs that this
    /// assignment builds on.
    pub graded: Vec<String>,
}

impl Scope {
    /// The scope of `items`, in a handout with these parts and editable files.
    pub fn new(labs: &[&'static Part], items: &[Item], editable: &[String]) -> Scope {
        let mut parts = labs.to_vec();
        parts.retain(|part| items.iter().any(|item| may_select(item, part, labs)));

        let mut folders: Vec<&str> = parts.iter().flat_map(|part| part.packages).copied().collect();
        if folders.contains(&"kvsrv") {
            folders.push("kvapi");
        }
        let own = files_in(&folders, editable);
        if own.is_empty() {
            // The graded parts were handed out solved, so their tests grade the labs that they
            // build on.
            return Scope { parts, own: editable.to_vec(), graded: editable.to_vec() };
        }

        folders.extend(folders_below(&folders));
        Scope { parts, own, graded: files_in(&folders, editable) }
    }
}

/// Whether an item may select tests of `part`. `3c` and `figure8_3c` name their part, whereas
/// `snapshot` may match tests of any of the `labs`.
fn may_select(item: &Item, part: &Part, labs: &[&'static Part]) -> bool {
    let named = PARTS.iter().find(|part| part.name == item.tests).or(parts::of_test(&item.tests));
    named.is_none_or(|named| named == part || !labs.contains(&named))
}

/// The folders that `own` builds on. Labs above Raft need every folder below them in [`STACK`].
/// Raft itself needs none, because it does not depend on lab 2.
fn folders_below(own: &[&str]) -> &'static [&'static str] {
    let top = STACK.iter().rposition(|folder| own.contains(folder)).unwrap_or(0);
    let below = &STACK[..top];
    if below.contains(&"raft") { below } else { &[] }
}

fn files_in(folders: &[&str], editable: &[String]) -> Vec<String> {
    editable
        .iter()
        .filter(|path| folders.iter().any(|folder| handout::lies_in(path, folder)))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_has_its_own_files_and_those_below() {
        let editable = ["mapreduce/", "kvapi/", "kvsrv/", "raft/", "rsm/", "kvraft/", "shardkv/"];
        let scope = |labs: &str, tests: &str| {
            let item: Item = toml::from_str(&format!("tests = {tests:?}\npoints = 1")).unwrap();
            let labs = parts::parse("labs", labs).unwrap();
            let scope = Scope::new(&labs, &[item], &editable.map(str::to_owned));
            [scope.own.concat(), scope.graded.concat()]
        };
        assert_eq!(scope("1-5c", "1"), ["mapreduce/", "mapreduce/"]);
        assert_eq!(scope("2-5c", "2"), ["kvapi/kvsrv/", "kvapi/kvsrv/"]);
        assert_eq!(scope("2-5c", "figure8_3c"), ["raft/", "raft/"]);
        assert_eq!(scope("4", "4a"), ["rsm/", "kvapi/kvsrv/raft/rsm/"]);
        assert_eq!(scope("4", "snapshot"), ["rsm/kvraft/", "kvapi/kvsrv/raft/rsm/kvraft/"]);
    }
}
