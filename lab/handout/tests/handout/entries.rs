//! A lab that staff add with one entry in `lab/labs.json`, and the mistakes that they can make.
//!
//! Nothing is compiled here, so the lab's files only look like Rust. `.ci/own-lab` builds and
//! grades a real one.

use std::fs;
use std::path::{Path, PathBuf};

use lab_arguments::labs::Labs;

use crate::git;
use crate::project::{Project, handout_in};

const LIST: &str = "lab/labs.json";
const MANIFEST: &str = "votes/Cargo.toml";
const SOLUTION: &str = "votes/src/server.rs";
const STUB: &str = "votes/stubs/server.rs";
const TESTS: &str = "votes/tests/lab/main.rs";

/// Its number is one that the staff who run these tests are unlikely to have taken.
const ENTRY: &str = r#""labs": [{
  "lab": "61", "crate": "votes", "guide": "docs/labs/votes.md", "builds_on": "2-4",
  "stubs": "votes/stubs", "given": ["lib.rs"],
  "parts": [{"part": "61a", "title": "count"}, {"part": "61b", "title": "count again"}]
},"#;

const FILES: [(&str, &str); 8] = [
    ("docs/labs/votes.md", "# Votes\n"),
    (
        MANIFEST,
        "[package]\nname = \"votes\"\n[dependencies]\nlabrpc.workspace = true\n\
         rsm.workspace = true\n[dev-dependencies]\ntester.workspace = true\n",
    ),
    ("votes/src/lib.rs", "mod server;\n"),
    (SOLUTION, "mod tally;\nuse rsm::{Rsm, StateMachine};\n// the answer\n"),
    ("votes/src/server/tally.rs", "// the answer\n"),
    (STUB, "// 61B: again\nfn count() { todo!(\"61A: count\") }\n"),
    ("votes/stubs/server_old.rs", "// the answer\n"),
    (TESTS, "fn once_61a() {}\nfn twice_61b() {}\n"),
];

/// Adds the lab to a project.
fn with_lab(project: Project) -> Project {
    handout::write(FILES, &project.root()).unwrap();
    project.edit(LIST, "\"labs\": [", ENTRY);
    project.edit("Cargo.toml", "members = [\n", "members = [\n    \"votes\",\n");
    project
}

/// Runs `cargo handout` with `options` and the folder `name`. Returns that, or else the error.
fn hand_out(project: &Project, options: &str, name: &str) -> Result<PathBuf, String> {
    let out = project.beside(name);
    let output = handout_in(&project.root()).args(options.split(' ')).arg(&out).output().unwrap();
    if output.status.success() {
        Ok(out)
    } else {
        Err(String::from_utf8_lossy_owned(output.stderr))
    }
}

fn read(handout: &Path, file: &str) -> String {
    fs::read_to_string(handout.join(file)).unwrap()
}

fn assert_has_the_stubs(handout: &Path) {
    assert_eq!(read(handout, SOLUTION), FILES[5].1);
    for withheld in ["votes/src/server/tally.rs", "votes/src/server_old.rs", "votes/stubs"] {
        assert!(!handout.join(withheld).exists(), "{withheld}");
    }
    for given in ["votes/src/lib.rs", MANIFEST, TESTS, "docs/labs/votes.md"] {
        assert!(handout.join(given).exists(), "{given}");
    }
    let row = "| [61B](docs/labs/votes.md) | count again | `cargo lab test 61b` |";
    assert!(read(handout, "README.md").contains(row));

    // The grader takes these files, so it never reads a student's copy of the entry.
    let editable = read(handout, handout::EDITABLE);
    assert!(editable.contains("votes/src/\n") && !editable.contains("lab/"), "{editable}");

    // This is how the handout's `cargo lab` finds the tests.
    let list = Labs::parse(&read(handout, LIST)).unwrap();
    assert!(list.named_by("61a")[0].has_test("votes", "once_61a"));
}

#[test]
fn one_entry_gives_the_handout_its_stubs_or_its_solution() {
    let project = with_lab(Project::small());
    assert_has_the_stubs(&hand_out(&project, "--labs 61 --solved 2-4 --out", "stubs").unwrap());

    let solved = hand_out(&project, "--labs 61 --solved 2-61 --out", "solved").unwrap();
    assert!(read(&solved, "votes/src/server/tally.rs").contains("the answer"));
    assert!(!solved.join("votes/stubs").exists());
    assert!(!solved.join("classic").exists(), "the range has taken in the classic lab");

    let refusal = hand_out(&project, "--labs 61b --solved 2-61a --out", "half").unwrap_err();
    assert!(refusal.contains("lab 61: it can only be solved as a whole"), "{refusal}");
}

#[test]
fn other_handouts_lack_the_lab_until_an_update_adds_it() {
    if git::is_missing() {
        return;
    }
    let project = with_lab(Project::small());
    let labs = hand_out(&project, "--labs 2-4 --out", "labs").unwrap();
    assert!(!labs.join("votes").exists() && !labs.join("docs/labs/votes.md").exists());
    for file in ["Cargo.toml", LIST, "README.md"] {
        assert!(!read(&labs, file).contains("votes"), "{file}");
    }

    hand_out(&project, "--labs 2-4,61 --update", "labs").unwrap();
    assert_has_the_stubs(&labs);
    assert!(read(&labs, "Cargo.toml").contains("\"votes\","));

    // A later update keeps the lab, and cannot solve it.
    hand_out(&project, "--update", "labs").unwrap();
    hand_out(&project, "--solved 61 --update", "labs").unwrap_err();
    assert_has_the_stubs(&labs);
}

#[test]
fn a_lab_brings_the_labs_that_it_builds_on() {
    let project = with_lab(Project::small());
    project.edit(LIST, "\"builds_on\": \"2-4\",\n  \"stubs\"", "\"builds_on\": \"5\", \"stubs\"");
    let labs = hand_out(&project, "--labs 61 --out", "labs").unwrap();
    assert!(read(&labs, "shardkv/src/lib.rs").contains("// 5: "));
    assert!(!labs.join("classic").exists());
}

/// A file, its text, the mistake in place of that text, and words of the message.
type Mistake = (&'static str, &'static str, &'static str, &'static str);

const TESTER: &str = "tester.workspace = true\n";

/// Makes the mistakes one at a time. Without them, the lab can be handed out.
fn assert_each_is_refused(project: &Project, mistakes: &[Mistake]) {
    for (file, old, new, cause) in mistakes {
        let original = project.edit(file, old, new);
        let refusal = hand_out(project, "--labs 61 --out", "labs").expect_err(cause);
        assert!(refusal.contains(cause) && refusal.contains(LIST), "{cause}: {refusal}");
        project.write(file, &original);
    }
    hand_out(project, "--labs 61 --out", "labs").unwrap();
}

#[test]
fn each_mistake_is_refused_with_its_cause() {
    let mistakes = [
        (LIST, "\"given\"", "\"gvien\"", "unknown field `gvien`"),
        (LIST, "\"guide\": \"docs/labs/votes.md\",", "", "missing field `guide`"),
        (LIST, "votes.md", "vote.md", "its guide docs/labs/vote.md is missing"),
        (LIST, "\"crate\": \"votes\"", "\"crate\": \"vote\"", "its crate is missing"),
        (LIST, "\"crate\": \"votes\"", "\"crate\": \"rsm\"", "needs its own"),
        (LIST, "\"lab\": \"61\"", "\"lab\": \"Lab 61\"", "its name must be a number"),
        (LIST, "\"61b\"", "\"62b\"", "must be called 61b"),
        (LIST, "\"2-4\"", "\"kv3\"", "only on earlier labs"),
        (LIST, "\"2-4\"", "\"3\"", "depends on rsm, in which students write lab 4"),
        (LIST, "\"stubs\": \"votes/stubs\",", "", "part 61a has no stubs"),
        (LIST, "votes/stubs", "votes/stub", "its stubs are missing"),
        (LIST, "votes/stubs", "votes/src", "apart from the solution"),
        (LIST, "[\"lib.rs\"]", "[]", "votes/src/lib.rs is neither among the stubs nor"),
        (LIST, "[\"lib.rs\"]", "[\"lib.rs\", \"clerk.rs\"]", "there is no votes/src/clerk.rs"),
        ("Cargo.toml", "    \"votes\",\n", "", "to the members in Cargo.toml"),
        ("votes/src/lib.rs", "mod", "mod clerk;\nmod", "votes/src/clerk.rs is neither"),
        (SOLUTION, FILES[3].1, FILES[5].1, "is a copy of the solution"),
        (STUB, "// 61B: again\n", "", "part 61b has no stubs"),
        (TESTS, "twice_61b", "twice", "part 61b has no tests"),
        (MANIFEST, "\"votes\"", "\"ballots\"", "give both the same name"),
        (MANIFEST, TESTER, "", "lacks `tester.workspace = true`"),
    ];
    assert_each_is_refused(&with_lab(Project::small()), &mistakes);
}

#[test]
fn a_use_of_what_our_handouts_lack_is_refused() {
    let mistakes = [
        (
            MANIFEST,
            TESTER,
            "tester = {}\nservice-tester.path = \"../tester/service\"",
            "service-tester, which handouts do not",
        ),
        (SOLUTION, "Rsm, ", "Rsm, exactly_once, ", "uses `exactly_once` of rsm"),
        (STUB, "todo!", "rsm::requests! {} todo!", "uses `requests` of rsm"),
        (TESTS, "{}", "{ rsm.submit_within(1, 2) }", "uses `submit_within` of rsm"),
        // Students write this loop in lab 2, which is not solved here.
        (TESTS, "{}", "{ servers.ask_until::<A, _>() }", "uses `ask_until` of labrpc"),
    ];
    assert_each_is_refused(&with_lab(Project::copy_of_ours()), &mistakes);
}

#[test]
fn each_of_our_parts_has_tests_and_stubs_once_those_before_it_are_solved() {
    let root = handout::root().unwrap();
    for (part, solved) in
        [("3b", "3a"), ("3d", "3a-3c"), ("4b", "2-4a"), ("4c", "2-4b"), ("kv3b", "2-4,kv3a")]
    {
        for track in handout::Track::ALL {
            crate::plans::plan(track, part, Some(solved)).check_labs(&root).unwrap();
        }
    }
}
