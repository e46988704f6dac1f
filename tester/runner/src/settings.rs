//! The `LAB_*` variables, with which a user chooses how tests run. They are environment variables
//! because the command line of a test program belongs to libtest. [`Settings`] lists them.

use std::fmt;
use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::memory::MemoryLimit;

/// The back end on which a body runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Backend {
    /// The simulation: virtual time, one seed, repeatable.
    #[default]
    Sim,
    /// OS threads and the wall clock.
    Threads,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The way in which the body of a test is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Mode {
    /// One run. If it fails, its files are written and a report is printed.
    #[default]
    Once,
    /// Runs under this many seeds, in parallel.
    Sweep { seeds: u64 },
    /// One run, executed twice. Its files are written whether it fails or not.
    Replay {
        /// The trace hash that the run must have.
        expect: Option<u64>,
    },
    /// Runs under this many seeds for the `lab` command. Each run produces a record, but no report
    /// and no files.
    Worker {
        seeds: u64,
        /// Execute each run twice and compare the two event by event.
        twice: bool,
    },
    /// Runs that `lab grade` orders through standard input; see [`Order`](crate::protocol::Order).
    Graded,
    /// Runs that the page of `lab play` asks for through standard input.
    Play,
}

/// The settings for the tests of this process. Each test reads them from the environment.
///
/// An empty variable counts as unset.
///
/// | variable | meaning |
/// |---|---|
/// | `LAB_SEED=n` | run under this seed instead of the test's fixed one |
/// | `LAB_SEEDS=n` | run under n seeds in parallel, starting at `LAB_SEED` (or 1) |
/// | `LAB_BACKEND=threads` | run on OS threads and the wall clock instead of in the simulation |
/// | `LAB_SCHEDULE=file` | the nemesis test named in this file follows the schedule in it |
/// | `LAB_SHRINK=n` | shrink a failing schedule for up to n seconds, ignoring the report's budget |
/// | `LAB_LOG=filter` | print log lines to stderr as they are emitted; the syntax is `env_logger`'s |
/// | `RUST_LOG=filter` | the same, if `LAB_LOG` is unset |
/// | `LAB_SUMMARY=file` | append one JSON object for each run to this file |
/// | `LAB_HISTORY=dir` | also write the histories of passing runs to this directory |
/// | `LAB_REPLAY=1` | run twice and write all files of the run to `target/lab/` |
/// | `LAB_EXPECT=hash` | with `LAB_REPLAY`: the trace hash that the run must have |
/// | `LAB_MEMORY_MB=n` | end the process at this [`MemoryLimit`]; 0 or unset means none |
///
/// The `lab` command sets three more:
///
/// - `LAB_WORKER`: `once`, `twice` ([`Mode::Worker`]), `graded` ([`Mode::Graded`]) or `play`
///   ([`Mode::Play`]);
/// - `LAB_REPORT=key`: report the start and the end of each test, see
///   [`protocol`](crate::protocol);
/// - `LAB_REPEAT`: a pattern for the command that repeats a failure.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    pub backend: Backend,
    pub mode: Mode,
    /// The seed from the environment. With many seeds, the first one.
    pub seed: Option<u64>,
    /// The file with the [input](crate::Run::input) of a run: a schedule of faults.
    pub input: Option<PathBuf>,
    /// The time limit for shrinking this input. Zero turns shrinking off. Without a limit,
    /// shrinking gets what is left of the report's budget of steps.
    pub shrink: Option<Duration>,
    /// Filter of the log lines to print live.
    pub log: Option<String>,
    /// A file to which one JSON object for each run is appended.
    pub summary: Option<PathBuf>,
    /// A directory for the histories of passing runs.
    pub history: Option<PathBuf>,
    /// The key of the [protocol](crate::protocol)'s lines. Without a key, no such lines are
    /// printed.
    pub report: Option<String>,
    /// The command that repeats a failure, with `{test}` and `{seed}` to be filled in.
    pub repeat: Option<String>,
    /// Handouts set this limit. It does not apply to the grader, which has one of its own.
    pub memory_limit: Option<MemoryLimit>,
}

/// An invalid `LAB_*` variable.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// Not a whole number, or too large.
    #[error(
        "{variable} must be a whole number from {least} to 18446744073709551615, not {value:?}"
    )]
    NotANumber {
        variable: &'static str,
        value: String,
        /// The smallest valid number.
        least: u64,
    },
    /// The value is none of the allowed words.
    #[error("{variable} must be {allowed}, not {value:?}")]
    NotAllowed { variable: &'static str, allowed: &'static str, value: String },
    /// Two variables that exclude each other.
    #[error("{0} cannot be combined with {1}")]
    Exclusive(&'static str, &'static str),
    /// The last seed would exceed the largest one.
    #[error(
        "{count} seeds starting at {first} would exceed the largest seed: choose a smaller first \
         seed"
    )]
    SeedsOverflow { first: u64, count: u64 },
    /// A file or directory that cannot be written.
    #[error("{variable}={path}: cannot be written: {error}")]
    Unwritable { variable: &'static str, path: String, error: String },
    #[error("{0} is not valid UTF-8")]
    NotText(&'static str),
}

impl Settings {
    /// The variables that `lab` removes when it chooses the runs of a process itself. These are all
    /// from which the settings are read, except [`MemoryLimit::VARIABLE`].
    pub const VARIABLES: [&'static str; 14] = [
        "LAB_SEED",
        "LAB_SEEDS",
        "LAB_BACKEND",
        "LAB_SCHEDULE",
        "LAB_SHRINK",
        "LAB_LOG",
        "RUST_LOG",
        "LAB_SUMMARY",
        "LAB_HISTORY",
        "LAB_REPLAY",
        "LAB_EXPECT",
        "LAB_WORKER",
        "LAB_REPORT",
        "LAB_REPEAT",
    ];

    /// Reads the settings from the environment of this process.
    ///
    /// # Errors
    /// [`SettingsError`] for the first invalid variable.
    pub fn from_env() -> Result<Settings, SettingsError> {
        Settings::from_lookup(|variable| match std::env::var(variable) {
            Ok(value) => Ok(Some(value)),
            Err(std::env::VarError::NotPresent) => Ok(None),
            Err(std::env::VarError::NotUnicode(_)) => Err(SettingsError::NotText(variable)),
        })
    }

    /// [`from_env`](Settings::from_env) with `lookup` in place of the environment.
    ///
    /// # Errors
    /// Those of [`from_env`](Settings::from_env).
    pub fn from_lookup(
        lookup: impl Fn(&'static str) -> Result<Option<String>, SettingsError>,
    ) -> Result<Settings, SettingsError> {
        let variables = Variables { lookup: &lookup };
        let backend = variables.one_of("LAB_BACKEND", &["sim", "threads"], "sim or threads")?;
        // The error omits `graded` and `play`, which need the `lab` command on standard input.
        let worker = variables.one_of(
            "LAB_WORKER",
            &["once", "twice", "graded", "play"],
            "once or twice",
        )?;
        let is_replay = variables.one_of("LAB_REPLAY", &["0", "1"], "0 or 1")? == Some("1");
        let expect = variables.trace_hash("LAB_EXPECT")?;

        let seed = variables.number_at_least("LAB_SEED", 0)?;
        let seeds = variables.number_at_least("LAB_SEEDS", 1)?;
        if let (Some(first), Some(count)) = (seed, seeds)
            && first.checked_add(count).is_none()
        {
            return Err(SettingsError::SeedsOverflow { first, count });
        }

        Ok(Settings {
            backend: if backend == Some("threads") { Backend::Threads } else { Backend::Sim },
            mode: select_mode(worker, seeds, is_replay.then_some(Mode::Replay { expect }))?,
            seed,
            input: variables.text("LAB_SCHEDULE")?.map(PathBuf::from),
            shrink: variables.number_at_least("LAB_SHRINK", 0)?.map(Duration::from_secs),
            log: variables.text("LAB_LOG")?.or(variables.text("RUST_LOG")?),
            summary: variables.text("LAB_SUMMARY")?.map(PathBuf::from),
            history: variables.text("LAB_HISTORY")?.map(PathBuf::from),
            report: variables.text("LAB_REPORT")?,
            repeat: variables.text("LAB_REPEAT")?,
            memory_limit: match worker {
                Some("graded") => None,
                _ => {
                    variables.number_at_least(MemoryLimit::VARIABLE, 0)?.and_then(MemoryLimit::new)
                }
            },
        })
    }

    /// Whether the `lab` command has started this process, and reads its output.
    pub(crate) fn is_under_lab(&self) -> bool {
        self.report.is_some()
    }

    /// Checks that all output files can be written, before anything runs.
    ///
    /// # Errors
    /// [`SettingsError::Unwritable`].
    pub fn check_outputs(&self) -> Result<(), SettingsError> {
        if let Some(path) = &self.summary {
            let opened = OpenOptions::new().create(true).append(true).open(path);
            opened.map_err(|error| unwritable("LAB_SUMMARY", path, &error))?;
        }
        if let Some(folder) = &self.history {
            std::fs::create_dir_all(folder)
                .map_err(|error| unwritable("LAB_HISTORY", folder, &error))?;
        }
        Ok(())
    }
}

/// Combines the values of `LAB_WORKER` and `LAB_SEEDS` with the mode that `LAB_REPLAY` asks for.
fn select_mode(
    worker: Option<&str>,
    seeds: Option<u64>,
    replay: Option<Mode>,
) -> Result<Mode, SettingsError> {
    let conflict_with = |variable| Err(SettingsError::Exclusive("LAB_REPLAY", variable));
    match worker {
        Some("graded") => Ok(Mode::Graded),
        Some("play") => Ok(Mode::Play),
        Some(_) if replay.is_some() => conflict_with("LAB_WORKER"),
        Some(word) => Ok(Mode::Worker { seeds: seeds.unwrap_or(1), twice: word == "twice" }),
        None => match seeds {
            Some(_) if replay.is_some() => conflict_with("LAB_SEEDS"),
            Some(seeds) => Ok(Mode::Sweep { seeds }),
            None => Ok(replay.unwrap_or(Mode::Once)),
        },
    }
}

fn unwritable(variable: &'static str, path: &Path, error: &std::io::Error) -> SettingsError {
    SettingsError::Unwritable {
        variable,
        path: path.display().to_string(),
        error: error.to_string(),
    }
}

/// The value of a variable, which is `None` if the variable is unset or blank.
type Parsed<T> = Result<Option<T>, SettingsError>;

/// Parses the values of variables.
struct Variables<'a> {
    lookup: &'a dyn Fn(&'static str) -> Parsed<String>,
}

impl Variables<'_> {
    fn text(&self, variable: &'static str) -> Parsed<String> {
        let value = (self.lookup)(variable)?;
        Ok(value.map(|value| value.trim().to_owned()).filter(|value| !value.is_empty()))
    }

    fn number_at_least(&self, variable: &'static str, least: u64) -> Parsed<u64> {
        let Some(value) = self.text(variable)? else { return Ok(None) };
        match value.parse::<u64>() {
            Ok(number) if number >= least => Ok(Some(number)),
            _ => Err(SettingsError::NotANumber { variable, value, least }),
        }
    }

    /// Accepts only these `words`. An error offers the user what `allowed` says.
    fn one_of(
        &self,
        variable: &'static str,
        words: &[&'static str],
        allowed: &'static str,
    ) -> Parsed<&'static str> {
        let Some(value) = self.text(variable)? else { return Ok(None) };
        match words.iter().find(|word| **word == value) {
            Some(word) => Ok(Some(word)),
            None => Err(SettingsError::NotAllowed { variable, allowed, value }),
        }
    }

    fn trace_hash(&self, variable: &'static str) -> Parsed<u64> {
        let Some(value) = self.text(variable)? else { return Ok(None) };
        match u64::from_str_radix(&value, 16) {
            Ok(hash) if value.len() == 16 => Ok(Some(hash)),
            _ => {
                let allowed = "the 16 hexadecimal digits of a trace hash";
                Err(SettingsError::NotAllowed { variable, allowed, value })
            }
        }
    }
}
