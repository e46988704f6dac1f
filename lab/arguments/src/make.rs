//! Decides which variables, such as `JOBS=2`, apply to a command that the Makefile has started.
//!
//! `make determinism 4c JOBS=2` runs:
//!
//! ```text
//!   lab determinism LAB=3a-4c SEEDS=3 --make determinism 'determinism 4c' 4c JOBS=2
//!                   └─── defaults ──┘        └─ rule ──┘ └─ all goals ──┘ └ typed ┘
//! ```
//!
//! The *goals* are the targets on make's command line, and the *rule* is the target whose recipe is
//! running. `4c` names a *part* of the labs, and is short for `LAB=4c`.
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

/// A command that ignores one of these variables still does what the user has meant.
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

/// What a rule makes of a variable on make's command line.
enum Verdict {
    /// It sets an option of the command.
    Applies,
    /// It is meant for a program that reads it from the environment.
    ForEnvironment,
    /// It sets no option, but the command still does what the user has meant.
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

/// How the user has called make, according to the arguments after `--make`.
struct Invocation<'a> {
    rule_name: &'a str,
    /// Without the `parts`, which make takes for goals too.
    goals: Vec<&'a str>,
    /// The typed words without `=`.
    parts: Vec<&'a str>,
    /// The typed variables, except for those with an empty value.
    typed: Vec<Variable>,
}

impl Invocation<'_> {
    fn parse(arguments: &[OsString]) -> Result<Invocation<'_>, String> {
        let words: Option<Vec<&str>> = arguments.iter().map(|word| word.to_str()).collect();
        let words = words.ok_or("the variables of make must be valid UTF-8")?;
        let [rule_name, all_goals, typed_words @ ..] = &words[..] else {
            return Err("--make is only for the Makefile".to_owned());
        };

        let (assignments, parts): (Vec<&str>, Vec<&str>) =
            typed_words.iter().partition(|word| word.contains('='));
        let goals = all_goals.split_whitespace().filter(|goal| !parts.contains(goal)).collect();
        let variables = assignments.into_iter().filter_map(Variable::parse);
        let typed = variables.filter(|variable| !variable.value.is_empty()).collect();
        Ok(Invocation { rule_name, goals, parts, typed })
    }

    /// The variable that the parts stand for: `make test 4b 4c` means `make test LAB=4b,4c`.
    fn parts_as_variable(&self, rule: &Rule<'_>) -> Result<Option<Variable>, String> {
        let lab = Variable { name: "LAB".to_owned(), value: self.parts.join(",") };
        if self.parts.is_empty() || !rule.has_option_for(&lab) {
            return Ok(None);
        }
        if let Some(other) = self.typed.iter().find(|given| given.name == lab.name) {
            return Err(format!("{} and {other} both name a part: leave one out", lab.value));
        }
        Ok(Some(lab))
    }
}

/// The variables that apply, at most one for each option. `recipe_arguments` and `defaults` come
/// before `--make`, and `make_arguments` after it.
pub(crate) fn variables(
    command: &Command,
    recipe_arguments: &[OsString],
    defaults: Vec<Variable>,
    make_arguments: &[OsString],
) -> Result<Vec<Variable>, String> {
    let invocation = Invocation::parse(make_arguments)?;
    let first_argument = recipe_arguments.first().and_then(|word| word.to_str());
    let rule = Rule {
        name: invocation.rule_name,
        command,
        reason: Reason::of(invocation.rule_name, &invocation.goals),
        part: first_argument.filter(|word| !word.starts_with('-')),
    };

    // Collect the variables in the order of rising precedence.
    let mut candidates = defaults;
    candidates.extend(environment::read(rule.name));
    for variable in &invocation.typed {
        match rule.judge(variable) {
            Verdict::Applies => candidates.push(variable.clone()),
            Verdict::ForEnvironment => {}
            Verdict::Mistake(message) if rule.reason == Reason::OnlyGoal => return Err(message),
            Verdict::Mistake(message) | Verdict::Remark(message) => eprintln!("warning: {message}"),
        }
    }
    candidates.extend(invocation.parts_as_variable(&rule)?);

    let mut chosen = BTreeMap::new();
    for variable in candidates {
        chosen.insert(variable.name.clone(), variable);
    }
    Ok(without_aliases(command, &chosen, &invocation.typed))
}

/// If an option is set under both its main name and an alias, keeps only the main name. For
/// example, `SEED` is an alias of `FIRST` in `make sweep`. Warns if the user has typed the alias.
fn without_aliases(
    command: &Command,
    chosen: &BTreeMap<String, Variable>,
    typed: &[Variable],
) -> Vec<Variable> {
    let mut kept = Vec::new();
    for variable in chosen.values() {
        let long = variable.option(command).and_then(Arg::get_long);
        let main_name = long.map_or_else(|| variable.name.clone(), capitals);
        let is_overridden = main_name != variable.name && chosen.contains_key(&main_name);
        if !is_overridden {
            kept.push(variable.clone());
        } else if typed.iter().any(|given| given.name == variable.name) {
            eprintln!("warning: {variable} has no effect together with {main_name}");
        }
    }
    kept
}

impl Rule<'_> {
    /// The user may set every option, except for the part if the recipe names one.
    fn user_may_set(&self, option: &Arg) -> bool {
        self.part.is_none() || option.get_long() != Some("lab")
    }

    /// Whether the variable stands for an option that the user may set.
    fn has_option_for(&self, variable: &Variable) -> bool {
        variable.option(self.command).is_some_and(|option| self.user_may_set(option))
    }

    /// Decides what becomes of a variable that the user has typed.
    fn judge(&self, variable: &Variable) -> Verdict {
        let is_option = self.has_option_for(variable);
        // The variables of a calling make are trusted no more than those of the environment. For
        // example, its `LAB` must not reduce `make test` to one part.
        let is_trusted =
            self.reason != Reason::Called || environment::rule_takes(self.name, &variable.name);

        if is_option && is_trusted {
            Verdict::Applies
        } else if PROGRAM_PREFIXES.iter().any(|start| variable.name.starts_with(start)) {
            Verdict::ForEnvironment
        } else if is_option {
            Verdict::Remark(format!(
                "{variable} has no effect, because it may belong to the caller"
            ))
        } else {
            self.judge_unsupported(variable)
        }
    }

    /// Decides how serious it is that the rule has no option for a variable, and explains it.
    fn judge_unsupported(&self, variable: &Variable) -> Verdict {
        let name = &variable.name;
        let accepted = list_variables(self.command, |option| self.user_may_set(option));
        let takes = format!("`make {}` takes {accepted}", self.name);

        if self.is_harmless(variable) {
            Verdict::Remark(format!("{variable} has no effect: {takes}"))
        } else if variable.option(self.command).is_some() || environment::is_option(name) {
            Verdict::Mistake(format!("{variable} does not apply: {takes}"))
        } else if let Some(misspelling) = variable.misspelling(self.command) {
            Verdict::Mistake(misspelling)
        } else {
            Verdict::Remark(format!(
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
