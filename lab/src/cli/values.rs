//! Parsers for the values of options. An error completes a message such as `--seed abc: …`.

use std::time::Duration;

use runner::Backend;

/// Parses a whole number that is at least `min`.
pub fn number(min: u64) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| match text.parse() {
        Ok(number) if number >= min => Ok(number),
        _ => Err(format!("must be a whole number from {min} to {}", u64::MAX)),
    }
}

/// Parses `sim` or `threads`.
pub fn backend(text: &str) -> Result<Backend, &'static str> {
    match text {
        "sim" => Ok(Backend::Sim),
        "threads" => Ok(Backend::Threads),
        _ => Err("must be sim or threads"),
    }
}

pub fn yes_or_no(text: &str) -> Result<bool, &'static str> {
    match text {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err("must be yes or no"),
    }
}

/// Parses a time in minutes, such as `0.5`.
pub fn minutes(text: &str) -> Result<Duration, &'static str> {
    const INVALID: &str = "must be a number, not less than 0";
    let minutes: f64 = text.parse().map_err(|_| INVALID)?;
    Duration::try_from_secs_f64(minutes * 60.0).map_err(|_| INVALID)
}
