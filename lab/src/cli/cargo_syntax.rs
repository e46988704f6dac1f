//! Accepts command lines in the style of `cargo test`.
//!
//! For cargo, a word without an option is the name of a test. For `lab`, it is a crate or a *part*
//! of the course (such as 4C) if there is one of that name, and otherwise stands for `--test NAME`:
//!
//! ```text
//!   lab test 4c snapshot -- --nocapture    ─▶    lab test 4c --test snapshot --nocapture
//!   lab test snapshot_rpc_4c               ─▶    lab test --test snapshot_rpc_4c 4c
//! ```

use std::ffi::OsString;

use anyhow::{Result, bail};

use crate::binaries::{Selection, crates};
use crate::options::under_make;
use crate::parts;

/// Clap's id for the positional arguments, in those subcommands that select tests.
const POSITIONAL_ID: &str = "names";

/// Clap's ids for the options that say where to look for tests.
const LOCATION_IDS: [&str; 2] = ["lab", "binary"];

/// Puts `--test` before the name of a test, and adds the part that the name shows. Anything else is
/// left for clap and the command to report.
pub fn translate(program: &clap::Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>> {
    let is_test_command = arguments.get(1).is_some_and(|command| command == "test");
    if is_test_command {
        accept_foreign_spellings(&mut arguments);
    }
    let Some(test) = find_bare_test(program, &arguments)? else { return Ok(arguments) };

    let name = &test.name;
    match test.scope() {
        Scope::Doubtful => return Ok(arguments),
        Scope::Derived(part) => arguments.push(part.into()),
        Scope::AllCrates if is_test_command => {
            eprintln!("looking for tests named {name} in many crates; add a part to build less");
        }
        Scope::AllCrates | Scope::Given => {}
    }

    let position = arguments.iter().rposition(|argument| argument == name.as_str());
    arguments.insert(position.expect("clap has found it there"), "--test".into());
    Ok(arguments)
}

/// Drops the `--` that cargo needs before the test runner's options, and accepts Go's `-run`.
fn accept_foreign_spellings(arguments: &mut Vec<OsString>) {
    arguments.retain(|argument| argument != "--");
    for argument in arguments {
        if argument == "-run" {
            *argument = "--run".into();
        }
    }
}

/// A test that the command line names without `--test`.
struct BareTest {
    name: String,
    /// Whether the command line also names a part, a crate or a binary in which to look for it.
    has_location: bool,
}

/// Where to look for a [`BareTest`].
enum Scope {
    /// The command line already says where.
    Given,
    /// In this part, which the name of the test shows.
    Derived(&'static str),
    AllCrates,
    /// Nowhere: the word may be a mistyped crate, for which an error is better than minutes of
    /// building.
    Doubtful,
}

impl BareTest {
    /// Chooses the narrowest scope, because every crate in it has to be built.
    fn scope(&self) -> Scope {
        if self.has_location {
            Scope::Given
        } else if let Some(part) = part_of(&self.name) {
            Scope::Derived(part)
        } else if under_make() || resembles_a_crate(&self.name) {
            Scope::Doubtful
        } else {
            Scope::AllCrates
        }
    }
}

/// Finds the word that is neither a part nor a crate. Fails if several tests are named.
fn find_bare_test(program: &clap::Command, arguments: &[OsString]) -> Result<Option<BareTest>> {
    let Some(matches) = parse_subcommand(program, arguments) else { return Ok(None) };
    // An error from clap only means that this subcommand has no such argument.
    let is_given = |option| matches.try_contains_id(option).unwrap_or(false);
    let words = matches.try_get_many::<String>(POSITIONAL_ID).ok().flatten().unwrap_or_default();
    let (locations, tests): (Vec<String>, Vec<String>) =
        words.cloned().partition(|word| is_part_or_crate(word));
    let Some(name) = tests.first() else { return Ok(None) };
    if tests.len() > 1 || is_given("test") {
        bail!("{name} is no part or crate, and only one name of a test can be given");
    }

    let has_location = !locations.is_empty() || LOCATION_IDS.into_iter().any(is_given);
    Ok(Some(BareTest { name: name.clone(), has_location }))
}

/// Makes a trial parse, because only clap knows which words are the values of options. `None` if
/// the command line is invalid.
fn parse_subcommand(program: &clap::Command, arguments: &[OsString]) -> Option<clap::ArgMatches> {
    let mut matches = program.clone().try_get_matches_from(arguments).ok()?;
    matches.remove_subcommand().map(|(_name, options)| options)
}

/// Whether a word is meant as a part, a range, a list or a crate. If cargo cannot list the crates,
/// the command will say why.
fn is_part_or_crate(word: &str) -> bool {
    word.chars().next().is_none_or(|first| first.is_ascii_digit())
        || word.contains([',', '-'])
        || word == Selection::LABS
        || parts::is_valid(word)
        || crates().map_or(true, |crates| crates.iter().any(|name| name == word))
}

/// Whether the word differs from the name of a crate by at most one typing error.
fn resembles_a_crate(word: &str) -> bool {
    let is_near = |name: &String| strsim::damerau_levenshtein(name, &word.replace('_', "-")) <= 1;
    crates().is_ok_and(|crates| crates.iter().any(is_near))
}

/// The parts that can have the test with this name, if the name tells.
fn part_of(test: &str) -> Option<&'static str> {
    let part = match parts::of_test(test) {
        Some(part) => part.name.as_str(),
        None if test.starts_with("nemesis") => "nemesis",
        // The course's names do not tell which: in 2021, 3B was a part of the key/value lab.
        None if test.trim_start_matches('^').starts_with("Test") => "all",
        None => return None,
    };
    let workspace_has_parts = matches!(Selection::all(), Selection::Parts(_));
    workspace_has_parts.then_some(part)
}
