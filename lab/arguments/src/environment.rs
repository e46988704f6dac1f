//! The options that make's commands also take from the environment, as in `SEEDS=20 make test-4c`.
//!
//! Other programs export short names too: `TERM` is the terminal and not a grader's term file, and
//! WSL sets `NAME` to the name of the host. So only the listed variables are read, and a value is
//! ignored if it cannot be meant for us. The Makefile does the same for `PROFILE`, which scripts
//! read as well.

use std::process::Command;

use crate::Variable;

/// The variables of every rule that is not in [`RULES`], such as `test-4c`.
const TESTS: &str = "TEST SEED SEEDS BACKEND PROFILE VERBOSE";

/// Rules of the Makefile, and the variables that they take. All lists are separated by spaces.
const RULES: [(&str, &str); 18] = [
    ("mr kvsrv1 lock1 raft1 rsm1 kvraft1 shardkv", "RUN TEST SEED SEEDS BACKEND PROFILE VERBOSE"),
    ("test-solutions", "LAB TEST SEED SEEDS BACKEND PROFILE VERBOSE"),
    ("sweep", "LAB TEST PROFILE SEEDS FIRST SEED BACKEND JOBS MINUTES JSON PART FOLDER PARTS"),
    ("merge", "JSON"),
    ("hunt", "LAB TEST PROFILE MINUTES FIRST JOBS FILE CANARY"),
    ("replay", "LAB TEST PROFILE SEED EXPECT SCHEDULE"),
    ("log", "LAB TEST PROFILE SEED FILE NODES WIDTH TOPICS FROM TO"),
    ("determinism", "LAB TEST PROFILE SEEDS FIRST SEED JOBS OTHER_PROFILE"),
    ("play", "LAB TEST PROFILE PORT BUG"),
    ("explore", EXPLORE),
    ("experiment", "NAME"),
    ("new-service", "NAME TIMED"),
    ("handout", "OUT TRACK LABS SOLVED"),
    ("handout-check", "TRACK LABS SEEDS"),
    ("grade", "POINTS SECRET OUT JOBS CSV"),
    ("gallery", "BUG SEEDS CPU INSIDE WRITE REPORTS AUDIT MUTANTS JOBS"),
    ("check-marks", "SEEDS JOBS"),
    ("bench-labs", "LAB PROFILE INSTRUCTIONS RECORD"),
];

const EXPLORE: &str = "SERVERS ELECTIONS COMMANDS CRASHES SNAPSHOTS HEARTBEATS CHANGES LEARNERS \
    TRANSFERS EMPTIED STATES RULES";

/// The variables that only the Makefile's other commands take.
const OTHERS: &str = "ADAPTER CLIENTS EDITION SECONDS SUBMISSION";

/// Apart from those of `make explore`, these variables are numbers.
const NUMBERS: &str = "FIRST JOBS MINUTES PORT PARTS CPU WIDTH";

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|word| word == name)
}

fn variables_of(rule: &str) -> &'static str {
    RULES.iter().find(|(rules, _)| is_listed(rules, rule)).map_or(TESTS, |(_, variables)| variables)
}

/// Whether a rule takes this variable from the environment.
pub(crate) fn rule_takes(rule: &str, name: &str) -> bool {
    is_listed(variables_of(rule), name)
}

/// Whether any rule takes this variable.
pub(crate) fn is_option(name: &str) -> bool {
    is_listed(OTHERS, name) || RULES.iter().any(|(_, variables)| is_listed(variables, name))
}

/// The variables that the environment has for a rule.
pub(crate) fn read(rule: &str) -> impl Iterator<Item = Variable> {
    read_listed(variables_of(rule))
}

/// The variables in the environment that would select other runs.
pub(crate) fn read_selection() -> impl Iterator<Item = Variable> {
    read_listed("TEST SEED SEEDS BACKEND")
}

fn read_listed(names: &str) -> impl Iterator<Item = Variable> {
    names.split(' ').filter_map(|name| {
        let value =
            std::env::var(name).ok().filter(|value| !value.is_empty() && is_ours(name, value))?;
        Some(Variable { name: name.to_owned(), value })
    })
}

/// Whether this value can be meant for us, unlike `JOBS=max` or `TEST=true` of some other tool.
fn is_ours(name: &str, value: &str) -> bool {
    match name {
        "BACKEND" => is_listed("sim threads", value),
        "TEST" => !is_listed("0 1 true false yes no", value),
        "VERBOSE" => value == "yes",
        "NAME" => {
            let host = Command::new("uname").arg("-n").output();
            !host.is_ok_and(|host| host.stdout.trim_ascii() == value.as_bytes())
        }

        // This is the only variable of `make explore` that is not a number.
        "RULES" => true,
        _ if is_listed(NUMBERS, name) || is_listed(EXPLORE, name) => {
            value.chars().all(|c| c.is_ascii_digit() || c == '.')
        }
        _ => true,
    }
}
