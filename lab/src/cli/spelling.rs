//! Spells options and commands in messages the way the user types them: `SEED=7` after `make`, and
//! `--seed 7` otherwise.

/// The name to give [`typed`] for an argument that follows no option.
pub(crate) const POSITIONAL: &str = "";

/// Whether a make target has started this command. Messages then use the names of the Makefile.
pub fn under_make() -> bool {
    runner::make_program().is_some()
}

/// An option as the user typed it: `--seed abc`, or `SEED=abc` for make. An empty `option` stands
/// for a positional argument.
pub fn typed(option: &str, value: &str) -> String {
    match (option, under_make()) {
        (POSITIONAL, _) => value.to_owned(),
        (_, true) => format!("{}={value}", lab_arguments::capitals(option)),
        (_, false) => format!("--{option} {value}"),
    }
}

/// Says that those of these options that are given have no effect, and why. This is no error,
/// because make also takes options from the environment, where they may be for other commands.
pub(crate) fn warn_unused(options: &[(&str, bool)], reason: &str) {
    for (option, _) in options.iter().filter(|(_, is_given)| *is_given) {
        eprintln!("warning: {} has no effect, because {reason}", typed(option, "…"));
    }
}

/// A command for the user: `make replay LAB=3a …`, `cargo lab replay --lab 3a …`, or the same
/// without `cargo` outside the workspace. `make` is its target, and `lab` its subcommand.
pub fn command(make: &str, lab: &str, options: &[(&str, &str)]) -> String {
    let start = match runner::make_program() {
        Some(program) => format!("{program} {make}"),
        None => format!("{} {lab}", runner::lab_program()),
    };
    options.iter().fold(start, |command, (option, value)| command + " " + &typed(option, value))
}
