//! The Makefile, and the variables that `lab` takes in place of options (lab/arguments).
//!
//! `make test LAB=4c` should run `lab test --lab=4c`. To check that without building anything,
//! these tests put a stand-in for cargo on the path. It starts `lab` in a *dry run*, in which `lab`
//! only prints the arguments that it has understood.

use std::process::{Command, Output};

use super::{from_make, text};

const MAKEFILE: &str = include_str!("../../../Makefile");

/// What a command has done.
#[derive(Debug, PartialEq)]
struct Outcome {
    succeeded: bool,
    /// Its stdout on one line. In a dry run, these are the arguments that `lab` would parse.
    printed: String,
    stderr: String,
}

fn outcome_of(output: &Output) -> Outcome {
    let printed = String::from_utf8_lossy(&output.stdout);
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    Outcome {
        succeeded: output.status.success(),
        printed,
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Runs make with these arguments and environment variables. `lab` only prints its arguments.
/// `None` if make is not installed.
///
/// `arguments` is split at spaces, so `␣` stands for a space within one argument.
fn make(arguments: &str, variables: &[(&str, &str)]) -> Option<Outcome> {
    let stand_in = rig::package_folder().join("tests/stand-in").display().to_string();
    let mut make = Command::new("make");
    make.current_dir("..").arg("--no-print-directory");
    make.args(arguments.split(' ').map(|word| word.replace('␣', " ")));
    make.env_clear().env("PATH", format!("{stand_in}:{}", std::env::var("PATH").unwrap()));
    make.env("PROGRAMS", rig::program("lab").parent().unwrap());
    make.env("HOME", "/home/a b"); // the space tests the quoting of `~`

    let Ok(output) = make.envs(variables.iter().copied()).output() else {
        println!("SKIPPED: make is not installed");
        return None;
    };
    Some(outcome_of(&output))
}

/// The outcome of a command that would run `lab` with these arguments, and has no warning.
fn clean_run(arguments: &str) -> Outcome {
    Outcome { succeeded: true, printed: arguments.to_owned(), stderr: String::new() }
}

#[test]
fn variables_become_options() {
    for (arguments, expected) in [
        // Parts can be words or variables, and each command has its own names for options.
        ("test", "test"),
        ("test LAB=4c", "test --lab=4c"),
        ("test 4b raft SEED=7", "test --lab=4b,raft --seed=7"),
        ("sweep 4c SEED=7", "sweep --lab=4c --first=7"),
        (
            "sweep LAB=4c WORKER_TIMEOUT=9 JSON=~/r",
            "sweep --json=/home/a b/r --lab=4c --worker-timeout=9",
        ),
        // A target `test-…` names its parts or crates. An empty variable counts as not given.
        ("test-KV3A VERBOSE=1 SEED=", "test --verbose KV3A"),
        ("test-3a-3c,5", "test 3a-3c,5"),
        ("test-3b MILESTONE=2", "test --milestone=2 3b"),
        ("test-raft", "test raft,raft-core"),
        ("test-labrt", "test labrt"),
        ("test-labs", "test labs"),
        ("test-all SEED=7", "test --seed=7 --workspace"),
        // Environment variables do not become options, and the shell does not interpret values.
        ("test-4c RUST_LOG=debug LAB_DISK=files", "test 4c"),
        ("test-3a TEST=it's;␣exit", "test --test=it's; exit 3a"),
        // Some targets have defaults or positional arguments.
        ("determinism", "determinism --lab=3a-4c --seeds=3"),
        ("determinism 2 SEEDS=9", "determinism --lab=2 --seeds=9"),
        ("merge REPORTS=a␣b JSON=c", "merge --json=c a b"),
        ("new-service NAME=votes TIMED=False", "new-service votes"),
        // These are targets of the course's own Makefile.
        ("raft1 RUN=-run␣3A", "test --run=-run 3A 3"),
        ("rsm1", "test 4a,4c --suite=rsm1"),
        ("lock1", "test 2 --suite=lock1"),
    ] {
        let Some(outcome) = make(arguments, &[]) else { return };
        assert_eq!(outcome, clean_run(expected), "{arguments}");
    }
}

#[test]
fn the_commands_of_a_handout_do_the_same_as_ours() {
    let exported = [("SEED", "3"), ("PROFILE", "production")];
    for arguments in [
        "test-4c",
        "test-all",
        "test-4b test-4c SEED=17 SEEDS=20 TEST=it's;␣exit",
        "test 3a kv3b BACKEND=threads",
        "log NODES=S0,S2",
        "replay LAB=4c TEST=speed_4c EXPECT=0",
        "sweep 4c",
        "hunt LAB=4c MINUTES=1",
        "determinism",
        "play LAB=4",
        "raft1 RUN=-run␣3A",
        "mr kvsrv1 lock1 rsm1 kvraft1 shardkv",
    ] {
        let Some(ours) = make(arguments, &exported) else { return };
        let in_handout = format!("-f lab/handout/data/make/commands.mk {arguments}");
        assert_eq!(make(&in_handout, &exported), Some(clean_run(&ours.printed)), "{arguments}");
    }
}

/// A student's Makefile includes our commands, and its own rules take precedence.
#[test]
fn the_commands_of_a_handout_work_beside_the_rules_of_a_student() {
    const OWN_RULES: &str = "first: ; @echo first\nrsm1: ; @echo mine\n";
    let folder = tempfile::tempdir().unwrap();
    let write = |name, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    std::fs::create_dir(folder.path().join("lab")).unwrap();
    write("lab/commands.mk", include_str!("../../handout/data/make/commands.mk"));
    write("lab/labs.json", "  \"lab\": \"tx1\",\n");
    for name_of_command in ["log", "sweep", "shardkv"] {
        write(name_of_command, "");
    }

    let directory = folder.path().display().to_string().replace(' ', "␣");
    write("Makefile", &format!("{OWN_RULES}include lab/commands.mk\n"));
    for (arguments, expected) in [
        ("sweep 4c SEEDS=9", "sweep --lab=4c --seeds=9"),
        ("sweep 6a", "sweep --lab=6a"),
        ("sweep tx1b", "sweep --lab=tx1b"),
        ("log", "log"),
        ("raft1 RUN=-run␣3A", "test --run=-run 3A 3"),
        ("shardkv", "test 5"),
        ("rsm1", "mine"),
        ("SEED=1", "first"),
    ] {
        let Some(outcome) = make(&format!("-C {directory} {arguments}"), &[]) else { return };
        assert_eq!(outcome, clean_run(expected), "{arguments}");
    }
}

/// A dry run of `lab` itself, with `SEED=5` in its environment.
fn lab_with_seed_exported(arguments: &str) -> Outcome {
    let mut lab = from_make(&arguments.split(' ').collect::<Vec<_>>());
    outcome_of(&lab.env("LAB_DRY_RUN", "1").env("SEED", "5").output().unwrap())
}

#[test]
fn lab_itself_takes_variables_but_none_from_the_environment() {
    let warning = "warning: SEED=5 in the environment is ignored: put it after the command\n";
    let warns = |arguments: &str| Outcome { stderr: warning.to_owned(), ..clean_run(arguments) };
    assert_eq!(
        lab_with_seed_exported("test 4c SEEDS=20 --verbose"),
        warns("test --seeds=20 4c --verbose")
    );
    assert_eq!(lab_with_seed_exported("log --file SEED=1"), warns("log --file SEED=1"));

    // There is no warning if the command line has a seed too, or the command takes none.
    assert_eq!(lab_with_seed_exported("test 4c SEED=5"), clean_run("test --seed=5 4c"));
    assert_eq!(lab_with_seed_exported("sweep 4c --first 5"), clean_run("sweep 4c --first 5"));
    assert_eq!(lab_with_seed_exported("explore SERVERS=5"), clean_run("explore SERVERS=5"));
}

#[test]
fn lab_itself_refuses_unknown_variables() {
    for (arguments, expected) in [
        ("test 4c seeds=20", "there is no option seeds: use SEEDS=20"),
        ("test 4c JOBS=2", "JOBS=2 is no option of this command, which takes LAB TEST "),
        ("test 4c RUST_LOG=debug", "an environment variable belongs in front of the command"),
    ] {
        let Outcome { succeeded, stderr, .. } = lab_with_seed_exported(arguments);
        assert!(!succeeded && stderr.contains(expected), "{arguments}: {stderr}");
    }
}

#[test]
fn mistakes_are_refused() {
    for (arguments, expected) in [
        // Unknown targets, and words in the wrong place.
        ("test_4c", "there is no command \"test_4c\""),
        ("a-new-rule", "own-rules"),
        ("experiment stale-read", "`make experiment NAME=stale-read`"),
        ("new-service name=votes", "there is no option name: use NAME=votes"),
        ("raft", "there is no command \"raft\""),
        ("test-4c docs", "there is no command \"docs\""),
        ("test 4c LAB=3a", "4c and LAB=3a both name a part"),
        // Misspelt variables.
        ("test-4c seed=17", "there is no option seed: use SEED=17"),
        ("test-4c TESTS=basic", "use TEST=basic"),
        // Variables that belong to other targets.
        ("test-4c LAB=3a", "LAB=3a does not apply: `make test-4c` takes TEST "),
        ("test 4c OUT=x", "OUT=x does not apply"),
        ("replay TEST=basic_4b SEEDS=5", "SEEDS=5 does not apply"),
        ("replay TEST=basic_4b BACKEND=threads", "BACKEND=threads does not apply"),
    ] {
        let Some(Outcome { succeeded, printed, stderr }) = make(arguments, &[]) else {
            return;
        };
        assert!(
            !succeeded && printed.is_empty() && stderr.contains(expected),
            "{arguments}: {stderr}"
        );
    }
}

/// These commands do what was meant without the argument, so a script may have relied on them.
#[test]
fn an_argument_without_effect_gets_a_warning() {
    if make("help", &[]).is_none() {
        return;
    }
    assert_only_warns("test-4c", "JOBS=4", &[]);
    assert_only_warns("test-4c", "LAB=4c", &[]);
    assert_only_warns("rsm1", "LAB=4a", &[]);
    assert_only_warns("test-4c", "MY_DEBUG=1", &[]);
    assert_only_warns("test-4b test-4c", "OUT=dist", &[]);
    assert_only_warns("example", "SEEDS=20", &[]);
    assert_only_warns("sweep LAB=4c FIRST=3", "SEED=4", &[]);
}

/// A make that calls ours passes on all of its own variables, which may mean something else.
#[test]
fn the_variables_of_an_outer_make_get_a_warning() {
    // With this variable, make believes that another make has called it.
    let nested = [("MAKELEVEL", "1")];
    let Some(sweep) = make("sweep LAB=4c", &nested) else { return };
    assert_eq!(sweep, clean_run("sweep --lab=4c"), "a variable that the target needs still counts");

    assert_only_warns("test-4c", "OUT=dist", &nested);
    assert_only_warns("test-4c", "LIST=yes", &nested);
    assert_only_warns("test", "LAB=4c", &nested);
}

/// Asserts that adding the assignment `extra` to `command` changes nothing but for a warning.
#[track_caller]
fn assert_only_warns(command: &str, extra: &str, variables: &[(&str, &str)]) {
    let plain = make(command, variables).unwrap().printed;
    let Outcome { succeeded, printed, stderr } =
        make(&format!("{command} {extra}"), variables).unwrap();
    assert!(succeeded && printed == plain, "{command} {extra}: {printed}{stderr}");

    let (name, _value) = extra.split_once('=').unwrap();
    assert!(stderr.contains(name), "{command} {extra}: {stderr}");
}

/// Other programs export the names of some options. Values that are meant for us still count.
#[test]
fn make_ignores_the_variables_of_other_programs() {
    let Ok(host) = Command::new("uname").arg("-n").output() else {
        return println!("SKIPPED: uname is not installed");
    };
    let host = text(&host);

    for (target, name, foreign_value, our_value) in [
        ("sweep", "JOBS", "max", "12"),
        ("play", "PORT", "tcp://db:5432", "7500"),
        ("test-4c", "BACKEND", "local", "threads"),
        ("test-4c", "PROFILE", "default", "soak"),
        ("test-4c", "PROFILE", "production", "release"),
        ("test-4c", "TEST", "true", "snapshot"),
        ("new-service", "NAME", host.trim(), "votes"),
    ] {
        let Some(plain) = make(target, &[]) else { return };
        assert_eq!(make(target, &[(name, foreign_value)]).unwrap(), plain, "{name}");
        assert!(make(target, &[(name, our_value)]).unwrap().printed.contains(our_value), "{name}");
    }
}

/// Each rule takes only its own variables from the environment, and typed ones override them.
#[test]
fn a_rule_takes_its_own_variables_from_the_environment() {
    let exported = [("LAB", "4c"), ("RUN", "1"), ("LIST", "yes"), ("VERBOSE", "2"), ("SEEDS", "7")];
    let Some(test) = make("test", &exported) else { return };
    assert_eq!(test, clean_run("test --seeds=7"));
    assert_eq!(
        make("determinism LAB=2", &exported).unwrap(),
        clean_run("determinism --lab=2 --seeds=7")
    );
}

#[test]
fn the_help_runs_nothing() {
    let Some(Outcome { printed: all, .. }) = make("help-all", &[]) else { return };
    assert_eq!(make("help-all test 4c", &[]).unwrap(), clean_run(&all));
    assert_eq!(make("help test", &[]), make("help", &[]));
}

#[test]
fn the_help_lists_every_rule() {
    let Some(help) = make("help-all", &[]) else { return };
    for rule in named_rules().filter(|rule| !rule.starts_with("test-")) {
        assert!(help.printed.contains(&format!(" {rule} ")), "{rule}");
    }
}

/// `make test-4c | tee test-4c` leaves such a file, which make must not take for a finished target.
#[test]
fn a_file_with_the_name_of_a_rule_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("Makefile"), MAKEFILE.replace("\r\n", "\n")).unwrap();
    let directory = folder.path().display().to_string().replace(' ', "␣");

    for rule in named_rules().chain(["test-4c", "test-rsm"]) {
        std::fs::write(folder.path().join(rule), "").unwrap();
        let Some(plan) = make(&format!("-C {directory} --dry-run {rule}"), &[]) else { return };
        assert!(plan.succeeded && !plan.printed.contains("up to date"), "{rule}: {plan:?}");
    }
}

/// The rules of the Makefile that have a plain name, as opposed to a pattern.
fn named_rules() -> impl Iterator<Item = &'static str> {
    MAKEFILE
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(rule, _prerequisites)| rule)
        .filter(|rule| rule.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-')))
}
