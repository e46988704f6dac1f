//! The variables of a command that the Makefile has started.
//!
//! `make determinism 4c JOBS=2` runs:
//!
//! ```text
//!   lab determinism LAB=3a-4c SEEDS=3 --make determinism 'determinism 4c' 4c JOBS=2
//!                   └─── defaults ──┘        └─ rule ──┘ └─ all goals ──┘ └ typed ┘
//! ```
//!
//! What the user has typed overrides the [environment](crate::environment), which overrides the
//! recipe's defaults. Make accepts any variable, so mistakes are found here. One is refused only if
//! it cannot be meant for another goal, for a calling make, or for the environment of the tests.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{Arg, Command};

use crate::{Variable, capitals, environment, list_variables};

/// The beginnings of variables that programs read from their environment, as in
/// `make test-4c RUST_LOG=debug`.
const PROGRAM_PREFIXES: [&str; 8] =
    ["LAB_", "RUST", "CARGO", "CLUSTER_", "KVD_", "PORCUPINE_", "UPDATE_GOLDENFILES", "NO_COLOR"];

/// Without these, a command still does what was meant.
const HARMLESS: [&str; 4] = ["JOBS", "PROFILE", "VERBOSE", "EXPECT"];

/// Why make runs a rule.
#[derive(Clone, Copy, PartialEq)]
enum Reason {
    OnlyGoal,
    OneOfSeveralGoals,
    /// A calling make or another rule needs it, and may have variables of its own.
    Called,
}

impl Reason {
    /// Why make runs `rule`, if the user has asked for these `goals`.
    fn of(rule: &str, goals: &[&str]) -> Reason {
        // The first make gives its recipes the level 1.
        let is_nested = std::env::var("MAKELEVEL").is_ok_and(|level| level != "1");
        if is_nested || !goals.contains(&rule) {
            Reason::Called
        } else if goals.len() == 1 {
            Reason::OnlyGoal
        } else {
            Reason::OneOfSeveralGoals
        }
    }
}

/// The message about a variable that a rule does not take.
enum Objection {
    /// The command still does what the user has meant.
    Remark(String),
    /// The command would do something else than the user expects.
    Mistake(String),
}

/// The rule of the Makefile whose recipe runs `command`.
struct Rule<'a> {
    name: &'a str,
    command: &'a Command,
    reason: Reason,
    /// The part that the recipe names, as that of `test-4c` does.
    part: Option<&'a str>,
}

/// The variables that apply, at most one for each option. `words` and `defaults` are the recipe's
/// own arguments, and `make_arguments` are those after `--make`.
pub(crate) fn variables(
    command: &Command,
    words: &[OsString],
    defaults: Vec<Variable>,
    make_arguments: &[OsString],
) -> Result<Vec<Variable>, String> {
    let make_arguments: Option<Vec<&str>> =
        make_arguments.iter().map(|word| word.to_str()).collect();
    let make_arguments = make_arguments.ok_or("the variables of make must be valid UTF-8")?;
    let [name, goals, typed @ ..] = &make_arguments[..] else {
        return Err("--make is only for the Makefile".to_owned());
    };

    // A typed word without `=` is a part, which make lists among its goals too.
    let (typed, parts): (Vec<&str>, Vec<&str>) = typed.iter().partition(|word| word.contains('='));
    let goals: Vec<&str> = goals.split_whitespace().filter(|goal| !parts.contains(goal)).collect();
    let reason = Reason::of(name, &goals);
    let part = words.first().and_then(|word| word.to_str()).filter(|word| !word.starts_with('-'));
    let rule = Rule { name, command, reason, part };

    // A later choice replaces an earlier one of the same name.
    let mut chosen = BTreeMap::new();
    let mut choose = |variable: Variable| chosen.insert(variable.name.clone(), variable);
    for variable in defaults.into_iter().chain(environment::read(name)) {
        choose(variable);
    }

    let mut typed: Vec<Variable> = typed.into_iter().filter_map(Variable::parse).collect();
    typed.retain(|variable| !variable.value.is_empty());
    for variable in &typed {
        if rule.takes(variable) {
            choose(variable.clone());
        } else {
            rule.reject(variable)?;
        }
    }

    // `make test 4b 4c` means `make test LAB=4b,4c`.
    let lab = Variable { name: "LAB".to_owned(), value: parts.join(",") };
    if !parts.is_empty() && lab.option(command).is_some_and(|option| rule.leaves_to_user(option)) {
        if let Some(other) = typed.iter().find(|given| given.name == lab.name) {
            return Err(format!("{} and {other} both name a part: leave one out", lab.value));
        }
        choose(lab);
    }
    Ok(without_aliases(command, &chosen, &typed))
}

/// Leaves out each variable that is only an alias of another one, as `SEED` is of a sweep's
/// `FIRST`.
fn without_aliases(
    command: &Command,
    chosen: &BTreeMap<String, Variable>,
    typed: &[Variable],
) -> Vec<Variable> {
    let mut kept = Vec::new();
    for variable in chosen.values() {
        let long = variable.option(command).and_then(Arg::get_long).map(capitals);
        match long.filter(|long| *long != variable.name && chosen.contains_key(long)) {
            Some(long) if typed.iter().any(|given| given.name == variable.name) => {
                eprintln!("warning: {variable} has no effect together with {long}");
            }
            Some(_) => {}
            None => kept.push(variable.clone()),
        }
    }
    kept
}

impl Rule<'_> {
    /// The user may set every option, except for the part if the recipe names one.
    fn leaves_to_user(&self, option: &Arg) -> bool {
        self.part.is_none() || option.get_long() != Some("lab")
    }

    /// The variables of a calling make are trusted no more than those of the environment. For
    /// example, its `LAB` must not reduce `make test` to one part.
    fn takes(&self, variable: &Variable) -> bool {
        variable.option(self.command).is_some_and(|option| self.leaves_to_user(option))
            && (self.reason != Reason::Called || environment::rule_takes(self.name, &variable.name))
    }

    /// Refuses a variable that the rule does not take, or warns of it.
    fn reject(&self, variable: &Variable) -> Result<(), String> {
        if PROGRAM_PREFIXES.iter().any(|start| variable.name.starts_with(start)) {
            return Ok(());
        }
        match self.objection_to(variable) {
            Objection::Mistake(message) if self.reason == Reason::OnlyGoal => Err(message),
            Objection::Mistake(message) | Objection::Remark(message) => {
                eprintln!("warning: {message}");
                Ok(())
            }
        }
    }

    fn objection_to(&self, variable: &Variable) -> Objection {
        let name = &variable.name;
        let accepted = list_variables(self.command, |option| self.leaves_to_user(option));
        let takes = format!("`make {}` takes {accepted}", self.name);

        let option = variable.option(self.command);
        if option.is_some_and(|option| self.leaves_to_user(option)) {
            Objection::Remark(format!(
                "{variable} has no effect, because it may belong to the caller"
            ))
        } else if self.is_harmless(variable) {
            Objection::Remark(format!("{variable} has no effect: {takes}"))
        } else if option.is_some() || environment::is_option(name) {
            Objection::Mistake(format!("{variable} does not apply: {takes}"))
        } else if let Some(misspelling) = variable.misspelling(self.command) {
            Objection::Mistake(misspelling)
        } else {
            Objection::Remark(format!(
                "{name} is not an option, so it only sets an environment variable"
            ))
        }
    }

    /// Whether ignoring the variable changes no result, as with `make test-4c LAB=4c`.
    fn is_harmless(&self, Variable { name, value }: &Variable) -> bool {
        match name.as_str() {
            "BACKEND" => value == "sim",
            "LAB" => self
                .part
                .is_some_and(|parts| parts == value || parts.split(',').any(|part| part == value)),
            name => HARMLESS.contains(&name),
        }
    }
}
