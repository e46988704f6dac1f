//! A handout as a learner gets it, and the corrections that `--update` merges into it later.

use std::path::{Path, PathBuf};
use std::process::Command;

use handout::{Asked, Plan, Track};

/// A path for a handout, without whatever a failed test has left there.
fn unused_path(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_dir_all(&path);
    path
}

/// Runs a program that must succeed, and returns all its output.
fn run(folder: &Path, program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).current_dir(folder).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{program} {args:?}: {text}");
    text
}

/// Fails if the sources have changed so that a rule in `lab/handout/data/*.cuts` no longer applies.
#[test]
fn the_lists_fit_the_sources() {
    let root = handout::root().unwrap();
    let labs = handout::names(&root, "1-5c,kv3").unwrap();
    for track in Track::ALL {
        for solved in [Vec::new(), labs.clone()] {
            let plan = Plan::new(&root, Asked { track, labs: labs.clone(), solved });
            plan.unwrap_or_else(|error| panic!("{error:#}"));
        }
    }
}

/// solutions/README.md invites such edits. Only a real handout needs the rules that they break.
#[test]
fn an_edited_model_solution_can_be_tested() {
    let root = handout::root().unwrap();
    let copy = tempfile::tempdir().unwrap();
    let read = |name: String| (name.clone(), handout::read_source(&root, &name).unwrap());
    handout::write(handout::tracked(&root).unwrap().into_iter().map(read), copy.path()).unwrap();
    std::fs::write(copy.path().join("solutions/raft/src/raft.rs"), "// mine\n").unwrap();

    let files = handout::solutions::in_handout(copy.path()).unwrap();
    assert_eq!(files[Path::new("raft/src/raft.rs")].text(), "// mine\n");

    let asked = Asked { track: Track::Course, labs: vec!["3a".into()], solved: Vec::new() };
    assert!(Plan::new(copy.path(), asked).unwrap_err().to_string().contains("no longer matches"));
}

/// A correction in the middle of a term changes nothing that the learner has written.
#[test]
fn a_handout_takes_corrections() {
    let out = unused_path("corrected");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = out.to_str().unwrap();
    let handout = |mode: &str, labs: &str| {
        let args = ["--labs", labs, "--solved", "2", mode, folder];
        Command::new(env!("CARGO_BIN_EXE_handout")).args(args).current_dir(here).output().unwrap()
    };
    assert!(handout("--out", "3").status.success());

    let read = |name: &str| std::fs::read_to_string(out.join(name)).unwrap();
    let write = |name: &str, text: &str| std::fs::write(out.join(name), text).unwrap();
    let commit = |args: &[&str]| {
        run(&out, "git", &["add", "--all"]);
        let identity = ["-c", "user.name=a", "-c", "user.email=a@localhost", "commit", "--quiet"];
        run(&out, "git", &[&identity[..], args].concat());
    };

    // An earlier release: a test had a mistake, a file was there, and another one was not.
    let test = read("raft/tests/lab/election_3a.rs");
    write("raft/tests/lab/election_3a.rs", "// wrong");
    write("old.png", "\0");
    std::fs::remove_file(out.join("clippy.toml")).unwrap();
    commit(&["--amend", "--message=x"]);

    // The learner's work, and a file of the staff.
    write("raft/src/raft.rs", "// mine");
    write("syllabus.md", "ours");
    commit(&["--message=y"]);

    // The update restores our files, and keeps everybody else's.
    let updated = handout("--update", "3");
    assert!(updated.status.success(), "{updated:?}");
    assert_eq!(read("raft/tests/lab/election_3a.rs"), test);
    assert_eq!((read("raft/src/raft.rs"), read("syllabus.md")), ("// mine".into(), "ours".into()));
    assert!(!out.join("old.png").exists() && out.join("clippy.toml").exists());
    assert_eq!(run(&out, "git", &["status", "--short"]), "");

    // The patch for learners without a clone applies, although a file in it is binary.
    let printed = String::from_utf8_lossy(&updated.stdout);
    let (_, command) = printed.split_once("run: git diff ").unwrap();
    let arguments = command.split(' ').take_while(|word| !word.starts_with('>'));
    let arguments: Vec<&str> = ["diff"].into_iter().chain(arguments).collect();
    write(".git/correction.patch", &run(&out, "git", &arguments));
    run(&out, "git", &["apply", "--check", "--reverse", ".git/correction.patch"]);

    // A second update changes nothing, and one for other parts is refused.
    let again = handout("--update", "3");
    assert!(String::from_utf8_lossy(&again.stdout).contains("up to date"), "{again:?}");
    let other = handout("--update", "2");
    assert!(String::from_utf8_lossy(&other.stderr).contains("the same --track"), "{other:?}");
    std::fs::remove_dir_all(&out).unwrap();
}

/// The crate's root is the learner's file by then, and must still come to declare the new module.
#[test]
fn a_correction_adds_the_classic_lab() {
    let out = unused_path("with-classic-lab");
    let root = handout::root().unwrap();
    let folder = out.to_str().unwrap();
    let handout = |mode: &str, labs: &str| {
        run(
            &root,
            env!("CARGO_BIN_EXE_handout"),
            &["--labs", labs, "--solved", "2-3", mode, folder],
        )
    };
    let read = |name: &str| std::fs::read_to_string(out.join(name)).unwrap();

    // Hand out lab 4, and let the learner change the crate's root.
    handout("--out", "4");
    let mine = format!("// mine\n{}", read("kvraft/src/lib.rs"));
    std::fs::write(out.join("kvraft/src/lib.rs"), mine).unwrap();
    let identity = ["-c", "user.name=a", "-c", "user.email=a@localhost"];
    run(&out, "git", &[&identity[..], &["commit", "--quiet", "--all", "--message=x"]].concat());

    handout("--update", "4,kv3");
    let crate_root = read("kvraft/src/lib.rs");
    assert!(crate_root.starts_with("// mine\n"), "{crate_root}");
    assert_eq!(crate_root.matches("\npub mod append;\n").count(), 1, "{crate_root}");
    assert!(read("kvraft/src/append/machine.rs").contains("todo!(\"KV3A: "));
    assert!(read("kvraft/tests/lab/main.rs").contains("mod append;"));
    assert!(read("README.md").contains("`cargo lab test kv3b`"));
    assert!(handout("--update", "4,kv3").contains("up to date"));
    std::fs::remove_dir_all(&out).unwrap();
}

/// Earlier releases handed out labs 1 and 5 whatever was asked for. A correction keeps them.
#[test]
fn a_correction_keeps_the_labs_that_a_handout_came_with() {
    let out = unused_path("with-all-labs");
    let root = handout::root().unwrap();
    let files = |labs| {
        let labs = handout::names(&root, labs).unwrap();
        Plan::new(&root, Asked { track: Track::Course, labs, solved: Vec::new() }).unwrap().files
    };

    // Imitate such a handout: it has the files of all labs, but its README asks only for lab 3.
    handout::write(files("1-5"), &out).unwrap();
    handout::write(files("3").get_key_value(Path::new("README.md")), &out).unwrap();
    run(&out, "git", &["init", "--quiet"]);
    run(&out, "git", &["add", "--all"]);
    let author = ["-c", "user.name=The labs", "-c", "user.email=labs@localhost"];
    run(&out, "git", &[&author[..], &["commit", "--quiet", "--message=x"]].concat());

    run(&root, env!("CARGO_BIN_EXE_handout"), &["--labs", "3", "--update", out.to_str().unwrap()]);
    for name in ["mapreduce", "shardkv"] {
        assert!(out.join(name).join("Cargo.toml").exists(), "{name} was removed");
    }
    std::fs::remove_dir_all(&out).unwrap();
}

/// `git diff` should show only what learners have written, so cargo must find nothing to remove
/// from `Cargo.lock`.
#[test]
fn the_first_build_changes_no_file() {
    let out = unused_path("handout");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    run(here, env!("CARGO_BIN_EXE_handout"), &["--out", out.to_str().unwrap()]);

    // As a build does, this writes a `Cargo.lock` that fits.
    run(&out, env!("CARGO"), &["update", "--workspace", "--offline"]);
    assert_eq!(run(&out, "git", &["status", "--short"]), "");
    std::fs::remove_dir_all(&out).unwrap();
}
