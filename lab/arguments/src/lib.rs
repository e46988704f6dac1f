//! Lets a command take `SEEDS=20` in place of `--seeds 20`.
//!
//! A *variable* is the name of an option in capitals, with `_` for `-`. This crate turns variables
//! into options before clap parses the command line, so a new option needs no work here or in the
//! Makefile, and its value is checked in one place.
//!
//! ```text
//!   lab test 4c SEEDS=20 VERBOSE=yes    ─▶    lab test 4c --seeds=20 --verbose
//! ```
//!
//! The Makefile adds `--make` and what its user has typed, for which `make.rs` has further rules.
//! [`labs`] reads the arguments that name parts of the labs.
#![doc(hidden)] // internal: not part of the API reference, and may change in any release

mod environment;
pub mod labs;
mod make;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use clap::{Arg, Command};

/// The arguments of this process, with options in place of variables.
///
/// # Errors
/// The code with which the process must exit instead of running the command: 2 after a message
/// about a variable, or 0 after `LAB_DRY_RUN=1` has printed the arguments.
pub fn of_process(program: &Command) -> Result<Vec<OsString>, ExitCode> {
    let arguments = translate(program, std::env::args_os().collect()).map_err(|problem| {
        eprintln!("{problem}");
        ExitCode::from(2)
    })?;

    if std::env::var_os("LAB_DRY_RUN").is_some_and(|value| value == "1") {
        for argument in arguments.iter().skip(1) {
            println!("{}", argument.display());
        }
        return Err(ExitCode::SUCCESS);
    }
    Ok(arguments)
}

/// Replaces the variables among `arguments`, of which the first names the program. Warnings go to
/// stderr.
///
/// # Errors
/// A message for the user, if a variable does not apply to the command.
pub fn translate(program: &Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>, String> {
    let subcommand = arguments.get(1).and_then(|name| program.find_subcommand(name));
    let command = subcommand.unwrap_or(program);
    // Clap reports an unknown subcommand, and one that only passes its arguments on needs no help.
    if command.has_subcommands() || command.get_arguments().any(Arg::is_trailing_var_arg_set) {
        return Ok(arguments);
    }

    // Take the command line apart from its end, so that only the head stays in `arguments`:
    //
    //   lab test   4c SEEDS=20   --make test-4c …
    //   └ head ┘   └── tail ─┘   └ make_arguments ┘
    let make_start = arguments.iter().position(|argument| argument == "--make");
    let make_arguments = make_start.map(|start| arguments.split_off(start));
    let head_length = if subcommand.is_some() { 2 } else { 1 };
    let tail = arguments.split_off(head_length.min(arguments.len()));
    let (ordinary_arguments, mut variables) = extract_variables(command, tail);
    if let Some(make_arguments) = &make_arguments {
        variables = make::variables(command, &ordinary_arguments, variables, &make_arguments[1..])?;
    }

    // Options go first, because the other arguments may contain `--`.
    for variable in &variables {
        let option = variable.option(command).ok_or_else(|| variable.describe_unknown(command))?;
        arguments.extend(variable.as_argument(option));
    }
    arguments.extend(ordinary_arguments);

    if make_arguments.is_none() {
        warn_of_environment(command, &arguments);
    }
    Ok(arguments)
}

/// Warns that `SEED=17 lab test 4c` ignores the seed, although `SEED=17 make test-4c` uses it.
/// Without the warning, a user could see a pass under another seed, and take it for a fix.
fn warn_of_environment(command: &Command, arguments: &[OsString]) {
    let given: Vec<&Arg> = arguments
        .iter()
        .filter_map(|argument| find_option(command, long_name(argument)?))
        .collect();

    for variable in environment::read_selection() {
        if variable.option(command).is_some_and(|option| !given.contains(&option)) {
            eprintln!(
                "warning: {variable} in the environment is ignored: put it after the command"
            );
        }
    }
}

/// The `seed` in `--seed` or `--seed=1`.
fn long_name(argument: &OsStr) -> Option<&str> {
    argument.to_str()?.strip_prefix("--")?.split('=').next()
}

/// Splits arguments into those for clap and the variables. The value of an option is no variable,
/// even if it contains `=`, and neither is the name of a file.
fn extract_variables(
    command: &Command,
    arguments: Vec<OsString>,
) -> (Vec<OsString>, Vec<Variable>) {
    let mut ordinary_arguments = Vec::new();
    let mut variables = Vec::new();
    let mut is_option_value = false;
    for argument in arguments {
        let text = argument.to_str().unwrap_or_default();
        let may_be_variable = !is_option_value && !Path::new(text).exists();
        let variable = if may_be_variable { Variable::parse(text) } else { None };

        // After an option such as `--file`, the next argument is its value.
        let option = text.strip_prefix("--").and_then(|long| find_option(command, long));
        is_option_value = option.is_some_and(|option| option.get_action().takes_values());
        match variable {
            Some(variable) if variable.value.is_empty() => {}
            Some(variable) => variables.push(variable),
            None => ordinary_arguments.push(argument),
        }
    }
    (ordinary_arguments, variables)
}

/// An argument such as `SEEDS=20`. As in make, a variable with an empty value counts as not given.
#[derive(Clone)]
struct Variable {
    name: String,
    value: String,
}

impl Variable {
    /// Also accepts a name in lower case, so that an error message can suggest the right spelling.
    fn parse(text: &str) -> Option<Variable> {
        let (name, value) = text.split_once('=')?;
        let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        is_name.then(|| Variable { name: name.to_owned(), value: value.to_owned() })
    }

    /// The option of `command` for which this variable stands. Its name must be in capitals.
    fn option<'a>(&self, command: &'a Command) -> Option<&'a Arg> {
        let long = self.name.to_lowercase().replace('_', "-");
        if self.name == capitals(&long) { find_option(command, &long) } else { None }
    }

    /// The argument that sets `option`: `--seeds=20`, `--verbose`, or the bare value if the option
    /// is positional. A flag that is turned off, as by `VERBOSE=no`, needs no argument.
    fn as_argument(&self, option: &Arg) -> Option<OsString> {
        let Some(long) = option.get_long() else {
            return Some(self.expanded_value());
        };
        if !option.get_action().takes_values() {
            return if self.is_off() { None } else { Some(format!("--{long}").into()) };
        }

        let mut argument = OsString::from(format!("--{long}="));
        argument.push(self.expanded_value());
        Some(argument)
    }

    /// The value with the home directory in place of `~`, which zsh leaves alone in `OUT=~/labs`.
    fn expanded_value(&self) -> OsString {
        if let Some(path) = self.value.strip_prefix("~/")
            && let Some(home) = std::env::home_dir()
        {
            return home.join(path).into();
        }
        OsString::from(&self.value)
    }

    fn is_off(&self) -> bool {
        matches!(self.value.to_lowercase().as_str(), "no" | "n" | "false" | "off" | "0")
    }

    /// The error message for a variable that stands for no option of `command`.
    fn describe_unknown(&self, command: &Command) -> String {
        self.misspelling(command).unwrap_or_else(|| {
            let accepted = list_variables(command, |_| true);
            format!(
                "{self} is no option of this command, which takes {accepted}; an environment \
                 variable belongs in front of the command"
            )
        })
    }

    /// An error message, if this is a variable of `command` in lower case, or in the singular
    /// instead of the plural or the reverse.
    fn misspelling(&self, command: &Command) -> Option<String> {
        let name = capitals(&self.name);
        let singular = name.trim_suffix('S').to_owned();
        let plural = format!("{name}S");
        for name in [name, plural, singular] {
            let meant = Variable { name, value: self.value.clone() };
            if meant.option(command).is_some() {
                return Some(format!("there is no option {}: use {meant}", self.name));
            }
        }
        None
    }
}

impl std::fmt::Display for Variable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.name, self.value)
    }
}

/// The options that a variable can set, each with its long name. The only positional argument among
/// them is `name`, as in `make new-service NAME=votes`.
fn settable_options(command: &Command) -> impl Iterator<Item = (&str, &Arg)> {
    let visible = command.get_arguments().filter(|option| !option.is_hide_set());
    visible.filter_map(|option| match option.get_long() {
        Some(long) => Some((long, option)),
        None if option.get_id() == "name" => Some(("name", option)),
        None => None,
    })
}

/// The option with this long name or alias.
fn find_option<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    let is_alias = |option: &Arg| option.get_all_aliases().is_some_and(|all| all.contains(&long));
    settable_options(command)
        .find(|(name, option)| *name == long || is_alias(option))
        .map(|(_, option)| option)
}

/// The variables of the options that are `wanted`, for a message.
fn list_variables(command: &Command, wanted: impl Fn(&Arg) -> bool) -> String {
    let options = settable_options(command).filter(|(_, option)| wanted(option));
    let names: Vec<String> = options.map(|(long, _)| capitals(long)).collect();
    if names.is_empty() { "no options".to_owned() } else { names.join(" ") }
}

/// The variable of an option: `OTHER_PROFILE` for `other-profile`.
#[must_use]
pub fn capitals(long: &str) -> String {
    long.to_uppercase().replace('-', "_")
}
