//! The options that make's commands also take from the environment, as in `SEEDS=20 make test-4c`.
//!
//! Other programs export short names too: `TERM` is the terminal and not a grader's term file, and
//! WSL sets `NAME` to the name of the host. So only the listed variables are read, and a value is
//! ignored if it cannot be meant for us. The Makefile does the same for `PROFILE`, which scripts
//! read as well.
//!
//! A *rule* is a target of the Makefile, such as `sweep`. As in make itself, each list in this file
//! is a string of words that are separated by spaces.

use std::process::Command;

use crate::Variable;

/// The variables of every rule that is not in [`VARIABLES_BY_RULE`], such as `test-4c`.
const TEST_VARIABLES: &str = "TEST SEED SEEDS BACKEND PROFILE VERBOSE";

/// Each row has a list of rules, and the list of variables that these rules take.
const VARIABLES_BY_RULE: [(&str, &str); 18] = [
    ("mr kvsrv1 lock1 raft1 rsm1 kvraft1 shardkv", "RUN TEST SEED SEEDS BACKEND PROFILE VERBOSE"),
    ("test-solutions", "LAB TEST SEED SEEDS BACKEND PROFILE VERBOSE"),
    ("sweep", "LAB TEST PROFILE SEEDS FIRST SEED BACKEND JOBS MINUTES JSON PART FOLDER PARTS"),
    ("merge", "JSON"),
    ("hunt", "LAB TEST PROFILE MINUTES FIRST JOBS FILE CANARY"),
    ("replay", "LAB TEST PROFILE SEED EXPECT SCHEDULE"),
    ("log", "LAB TEST PROFILE SEED FILE NODES WIDTH TOPICS FROM TO"),
    ("determinism", "LAB TEST PROFILE SEEDS FIRST SEED JOBS OTHER_PROFILE"),
    ("play", "LAB TEST PROFILE PORT BUG"),
    ("explore", EXPLORE_VARIABLES),
    ("experiment", "NAME"),
    ("new-service", "NAME TIMED"),
    ("handout", "OUT TRACK LABS SOLVED"),
    ("handout-check", "TRACK LABS SEEDS"),
    ("grade", "POINTS SECRET OUT JOBS CSV"),
    ("gallery", "BUG SEEDS CPU INSIDE WRITE REPORTS AUDIT MUTANTS JOBS"),
    ("check-marks", "SEEDS JOBS"),
    ("bench-labs", "LAB PROFILE INSTRUCTIONS RECORD"),
];

/// The variables of `make explore`.
const EXPLORE_VARIABLES: &str = "SERVERS ELECTIONS COMMANDS CRASHES SNAPSHOTS HEARTBEATS CHANGES \
    LEARNERS TRANSFERS EMPTIED STATES RULES";

/// Variables of the Makefile's remaining commands. They are never read here, but knowing them lets
/// [`is_option`] tell a misplaced option from an unrelated variable.
const OTHER_VARIABLES: &str = "ADAPTER CLIENTS EDITION SECONDS SUBMISSION";

/// Apart from those of `make explore`, these variables are numbers.
const NUMERIC_VARIABLES: &str = "FIRST JOBS MINUTES PORT PARTS CPU WIDTH";

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|word| word == name)
}

fn variables_of(rule: &str) -> &'static str {
    let row = VARIABLES_BY_RULE.iter().find(|(rules, _)| is_listed(rules, rule));
    row.map_or(TEST_VARIABLES, |(_, variables)| variables)
}

/// Whether a rule takes this variable from the environment.
pub(crate) fn rule_takes(rule: &str, name: &str) -> bool {
    is_listed(variables_of(rule), name)
}

/// Whether any rule takes this variable.
pub(crate) fn is_option(name: &str) -> bool {
    is_listed(OTHER_VARIABLES, name)
        || VARIABLES_BY_RULE.iter().any(|(_, variables)| is_listed(variables, name))
}

/// The variables that the environment has for a rule.
pub(crate) fn read(rule: &str) -> impl Iterator<Item = Variable> {
    variables_of(rule).split(' ').filter_map(read_variable)
}

/// The variables in the environment that select which tests run and how. A command that was started
/// without make warns that it ignores them.
pub(crate) fn read_selection() -> impl Iterator<Item = Variable> {
    ["TEST", "SEED", "SEEDS", "BACKEND"].into_iter().filter_map(read_variable)
}

/// Reads one variable, unless it is unset, empty, or meant for another program.
fn read_variable(name: &str) -> Option<Variable> {
    let value = std::env::var(name).ok()?;
    if value.is_empty() || !is_plausible(name, &value) {
        return None;
    }
    Some(Variable { name: name.to_owned(), value })
}

/// Whether this value can be meant for us, unlike `JOBS=max` or `TEST=true` of some other tool.
fn is_plausible(name: &str, value: &str) -> bool {
    match name {
        "BACKEND" => matches!(value, "sim" | "threads"),
        "TEST" => !matches!(value, "0" | "1" | "true" | "false" | "yes" | "no"),
        "VERBOSE" => value == "yes",
        "NAME" => !is_host_name(value),
        _ if is_numeric(name) => value.chars().all(|c| c.is_ascii_digit() || c == '.'),
        _ => true,
    }
}

/// Whether a variable takes a number, as all of `make explore` do except for `RULES`.
fn is_numeric(name: &str) -> bool {
    is_listed(NUMERIC_VARIABLES, name) || (is_listed(EXPLORE_VARIABLES, name) && name != "RULES")
}

fn is_host_name(value: &str) -> bool {
    let output = Command::new("uname").arg("-n").output();
    output.is_ok_and(|output| output.stdout.trim_ascii() == value.as_bytes())
}
