//! Accepts command lines in the style of `cargo test`.
//!
//! There, a word without an option is the name of a test. Here it is a part or a crate if there is
//! one of that name, and otherwise it stands for `--test NAME`:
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

/// Puts `--test` before the name of a test, and adds the part that the name shows. Anything else is
/// left for clap and the command to report.
pub fn translate(program: &clap::Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>> {
    // Cargo needs this separator before the options of the test runner.
    if arguments.get(1).is_some_and(|command| command == "test") {
        arguments.retain(|argument| argument != "--");
        // This is how `go test` selects tests.
        for argument in &mut arguments {
            if argument == "-run" {
                *argument = "--run".into();
            }
        }
    }

    // Only clap knows which words are values of options, and which stand alone.
    let Ok(matches) = program.clone().try_get_matches_from(&arguments) else {
        return Ok(arguments);
    };
    let Some((command, given)) = matches.subcommand() else { return Ok(arguments) };
    let Ok(Some(words)) = given.try_get_many::<String>("names") else { return Ok(arguments) };
    let (parts, tests): (Vec<&String>, Vec<&String>) =
        words.partition(|word| is_part_or_crate(word));
    let Some(name) = tests.first() else { return Ok(arguments) };

    let is_given = |option| given.try_contains_id(option).unwrap_or(false);
    if tests.len() > 1 || is_given("test") {
        bail!("{name} is no part or crate, and only one name of a test can be given");
    }

    // Without a part, every crate would be built, so try to derive one from the name.
    if parts.is_empty() && !is_given("lab") && !is_given("binary") {
        match part_of(name) {
            Some(part) => arguments.push(part.into()),
            // Searching all crates takes minutes, so it is no answer to a mistyped crate.
            None if under_make() || resembles_a_crate(name) => return Ok(arguments),
            None if command == "test" => {
                eprintln!("looking for tests named {name} in all crates; add a part to build less");
            }
            None => {}
        }
    }

    let position = arguments.iter().rposition(|argument| argument == name.as_str());
    arguments.insert(position.expect("clap has found it there"), "--test".into());
    Ok(arguments)
}

/// Whether a word is meant as a part, a range, a list or a crate. If cargo cannot list the crates,
/// the command will say why.
fn is_part_or_crate(word: &str) -> bool {
    word.chars().next().is_none_or(|first| first.is_ascii_digit())
        || word.contains([',', '-'])
        || word == Selection::LABS
        || parts::parse("", word).is_ok()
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
        Some(part) => part.name,
        None if test.starts_with("nemesis") => "nemesis",
        // The course's names do not tell which: in 2021, 3B was a part of the key/value lab.
        None if test.trim_start_matches('^').starts_with("Test") => "all",
        None => return None,
    };
    matches!(Selection::all(), Selection::Parts(_)).then_some(part)
}
