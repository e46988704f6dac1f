//! The Makefile, and the variables that `lab` takes in place of options (lab/arguments).
//!
//! The tests of earlier releases check that each of their variables still reaches its program.

use std::path::Path;
use std::process::{Command, Output};

use super::{from_make, text};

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
fn make(arguments: &str, variables: &[(&str, &str)]) -> Option<Outcome> {
    let stand_in = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stand-in");
    let mut make = Command::new("make");
    make.current_dir("..").arg("--no-print-directory");
    // `+` stands for a space within an argument.
    make.args(arguments.split(' ').map(|word| word.replace('+', " ")));
    make.env_clear().env("PATH", format!("{stand_in}:{}", std::env::var("PATH").unwrap()));
    make.env("PROGRAMS", Path::new(env!("CARGO_BIN_EXE_lab")).parent().unwrap());

    let Ok(output) = make.env("HOME", "/home/a b").envs(variables.iter().copied()).output() else {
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
        ("test", "test"),
        ("test LAB=4c", "test --lab=4c"),
        ("test 4b raft SEED=7", "test --lab=4b,raft --seed=7"),
        ("sweep 4c SEED=7", "sweep --lab=4c --first=7"),
        (
            "sweep LAB=4c WORKER_TIMEOUT=9 JSON=~/r",
            "sweep --json=/home/a b/r --lab=4c --worker-timeout=9",
        ),
        ("test-KV3A VERBOSE=1 SEED=", "test --verbose KV3A"),
        ("test-3a-3c,5", "test 3a-3c,5"),
        ("test-raft", "test raft,raft-core"),
        ("test-labrt", "test labrt"),
        ("test-4c RUST_LOG=debug LAB_DISK=files", "test 4c"),
        ("test-3a TEST=it's;+exit", "test --test=it's; exit 3a"),
        ("determinism", "determinism --lab=3a-4c --seeds=3"),
        ("determinism 2 SEEDS=9", "determinism --lab=2 --seeds=9"),
        ("merge REPORTS=a+b JSON=c", "merge --json=c a b"),
        ("new-service NAME=votes TIMED=False", "new-service votes"),
        ("raft1 RUN=-run+3A", "test --run=-run 3A 3"),
        ("rsm1", "test 4a,4c --suite=rsm1"),
        ("lock1", "test 2 --suite=lock1"),
    ] {
        let Some(outcome) = make(arguments, &[]) else { return };
        assert_eq!(outcome, clean_run(expected), "{arguments}");
    }
}

#[test]
fn lab_itself_takes_variables_but_none_from_the_environment() {
    let lab = |arguments: &str| {
        let mut lab = from_make(&arguments.split(' ').collect::<Vec<_>>());
        outcome_of(&lab.env("LAB_DRY_RUN", "1").env("SEED", "5").output().unwrap())
    };

    let warning = "warning: SEED=5 in the environment is ignored: put it after the command\n";
    let warns = |arguments: &str| Outcome { stderr: warning.to_owned(), ..clean_run(arguments) };
    assert_eq!(lab("test 4c SEEDS=20 --verbose"), warns("test --seeds=20 4c --verbose"));
    assert_eq!(lab("log --file SEED=1"), warns("log --file SEED=1"));
    assert_eq!(lab("test 4c SEED=5"), clean_run("test --seed=5 4c"));
    assert_eq!(lab("sweep 4c --first 5"), clean_run("sweep 4c --first 5"));
    assert_eq!(lab("explore SERVERS=5"), clean_run("explore SERVERS=5"));

    for (arguments, expected) in [
        ("test 4c seeds=20", "there is no option seeds: use SEEDS=20"),
        ("test 4c JOBS=2", "JOBS=2 is no option of this command, which takes LAB TEST "),
        ("test 4c RUST_LOG=debug", "an environment variable belongs in front of the command"),
    ] {
        let Outcome { succeeded, stderr, .. } = lab(arguments);
        assert!(!succeeded && stderr.contains(expected), "{arguments}: {stderr}");
    }
}

#[test]
fn mistakes_are_refused() {
    for (arguments, expected) in [
        ("test_4c", "there is no command \"test_4c\""),
        ("a-new-rule", "own-rules"),
        ("experiment stale-read", "`make experiment NAME=stale-read`"),
        ("new-service name=votes", "there is no option name: use NAME=votes"),
        ("raft", "there is no command \"raft\""),
        ("test-4c docs", "there is no command \"docs\""),
        ("test 4c LAB=3a", "4c and LAB=3a both name a part"),
        ("test-4c seed=17", "there is no option seed: use SEED=17"),
        ("test-4c TESTS=basic", "use TEST=basic"),
        ("test-4c LAB=3a", "LAB=3a does not apply: `make test-4c` takes TEST "),
        ("test 4c OUT=x", "OUT=x does not apply"),
        ("replay TEST=basic_4b SEEDS=5", "SEEDS=5 does not apply"),
        ("replay TEST=basic_4b BACKEND=threads", "BACKEND=threads does not apply"),
    ] {
        let Some(Outcome { succeeded, printed: commands, stderr }) = make(arguments, &[]) else {
            return;
        };
        assert!(
            !succeeded && commands.is_empty() && stderr.contains(expected),
            "{arguments}: {stderr}"
        );
    }
}

/// These commands do what was meant without the argument, so a script may have relied on them.
#[test]
fn an_argument_without_effect_gets_a_warning() {
    // With this variable, make believes that another make has called it.
    let nested = [("MAKELEVEL", "1")];
    for (command, extra, variables) in [
        ("test-4c", "JOBS=4", &[][..]),
        ("test-4c", "LAB=4c", &[]),
        ("rsm1", "LAB=4a", &[]),
        ("test-4c", "MY_DEBUG=1", &[]),
        ("test-4b test-4c", "OUT=dist", &[]),
        ("example", "SEEDS=20", &[]),
        ("sweep LAB=4c FIRST=3", "SEED=4", &[]),
        ("test-4c", "OUT=dist", &nested),
        ("test-4c", "LIST=yes", &nested),
        ("test", "LAB=4c", &nested),
    ] {
        let Some(Outcome { printed: plain, .. }) = make(command, variables) else { return };
        let Outcome { succeeded, printed: commands, stderr } =
            make(&format!("{command} {extra}"), variables).unwrap();
        assert!(succeeded && commands == plain, "{command} {extra}: {commands}{stderr}");
        assert!(stderr.contains(extra.split('=').next().unwrap()), "{command} {extra}: {stderr}");
    }

    let Some(nested_sweep) = make("sweep LAB=4c", &nested) else { return };
    assert_eq!(nested_sweep, clean_run("sweep --lab=4c"));
}

/// Other programs export the names of some options. Values that are meant for us still count.
#[test]
fn make_ignores_the_variables_of_other_programs() {
    let Ok(host) = Command::new("uname").arg("-n").output() else {
        return println!("SKIPPED: uname is not installed");
    };
    let host = text(&host);

    for (target, name, foreign, ours) in [
        ("sweep", "JOBS", "max", "12"),
        ("play", "PORT", "tcp://db:5432", "7500"),
        ("test-4c", "BACKEND", "local", "threads"),
        ("test-4c", "PROFILE", "default", "soak"),
        ("test-4c", "PROFILE", "production", "release"),
        ("test-4c", "TEST", "true", "snapshot"),
        ("new-service", "NAME", host.trim(), "votes"),
    ] {
        let Some(plain) = make(target, &[]) else { return };
        assert_eq!(make(target, &[(name, foreign)]).unwrap(), plain, "{name}");
        assert!(make(target, &[(name, ours)]).unwrap().printed.contains(ours), "{name}");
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
fn the_help_is_true_and_runs_nothing() {
    let Some(Outcome { printed: all, .. }) = make("help-all", &[]) else { return };
    assert_eq!(make("help-all test 4c", &[]).unwrap(), clean_run(&all));
    assert_eq!(make("help test", &[]), make("help", &[]));

    let makefile = include_str!("../../../Makefile").replace("\r\n", "\n");
    let rules = makefile.lines().filter_map(|line| line.split_once(':')).map(|(rule, _)| rule);
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';

    // A file with the name of a rule, as `make test-4c | tee test-4c` leaves it, changes nothing.
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("Makefile"), &makefile).unwrap();
    let place = folder.path().display().to_string().replace(' ', "+");
    for rule in rules.filter(|rule| rule.chars().all(is_name)).chain(["test-4c", "test-rsm"]) {
        std::fs::write(folder.path().join(rule), "").unwrap();
        let Outcome { succeeded, printed: plan, stderr } =
            make(&format!("-C {place} --dry-run {rule}"), &[]).unwrap();
        assert!(succeeded && !plan.contains("up to date"), "{rule}: {plan}{stderr}");
        assert!(rule.starts_with("test-") || all.contains(&format!(" {rule} ")), "{rule}");
    }
}
