//! Logging to standard error, one event per line, as text or as JSON.

mod queue;

use std::fmt::Display;
use std::io::Write as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use env_logger::Target;
use log::{Level, LevelFilter};
use serde::Deserialize;
use serde_json::json;

pub(crate) use queue::{flush, write};

/// The format of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Form {
    #[default]
    Text,
    Json,
}

impl Form {
    /// The format that `--log` selects, or else the one in the configuration file. An error in that
    /// file is reported later, when the server reads its other options.
    #[doc(hidden)]
    pub fn chosen(option: Option<Form>, file: Option<&Path>) -> Form {
        option.or_else(|| Form::read_from(file?)).unwrap_or_default()
    }

    /// The option `log` in a configuration file.
    fn read_from(path: &Path) -> Option<Form> {
        #[derive(Deserialize)]
        struct File {
            log: Form,
        }

        // A pipe, as in `--config <(…)`, can be read only once.
        if !path.is_file() {
            return None;
        }
        let file: File = crate::config::read(path).ok()?;
        Some(file.log)
    }
}

/// Starts logging. `RUST_LOG` selects levels and targets; the default is `info`.
///
/// A server keeps running if nobody reads its log: up to 1 MiB of lines wait in memory, and further
/// ones are dropped and counted.
pub fn start(form: Form) {
    let mut builder = env_logger::Builder::new();
    // Raft's advice for an empty disk is for programmers. A server gives operators its own.
    builder.filter_module("raft::bootstrap", LevelFilter::Off);
    builder.filter_level(LevelFilter::Info).parse_default_env();
    builder.target(Target::Pipe(Box::new(queue::Writer))).format(move |out, record| {
        out.write_all(format_line(form, record.level(), record.target(), record.args()).as_bytes())
    });

    if builder.try_init().is_ok() {
        queue::start(move |dropped| {
            let text = format!("{dropped} lines were dropped, because nobody read the log");
            format_line(form, Level::Warn, "server", &text)
        });
    }
}

/// Logs why the process exits, whatever `RUST_LOG` selects.
pub(crate) fn fatal(form: Form, program: &str, reason: &str) {
    write(format_line(form, Level::Error, program, &reason).as_bytes());
}

/// One line of the log, with the current time and a final newline.
fn format_line(form: Form, level: Level, target: &str, message: &dyn Display) -> String {
    #[expect(clippy::disallowed_methods, reason = "the time of day, for people who read logs")]
    let time = format_utc(SystemTime::now());
    match form {
        Form::Text => format!("{time} {level:5} {target}: {message}\n"),
        Form::Json => {
            let level = level.as_str().to_lowercase();
            let message = message.to_string();
            let line =
                json!({ "time": time, "level": level, "target": target, "message": message });
            format!("{line}\n")
        }
    }
}

/// A time as ISO 8601. humantime cannot format one before 1970, which a wrong clock may show.
fn format_utc(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time.max(UNIX_EPOCH)).to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn timestamps_are_formatted_as_utc() {
        let at = |seconds| format_utc(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(format_utc(UNIX_EPOCH - Duration::from_secs(1)), at(0));
        assert_eq!(at(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(at(951_782_399), "2000-02-28T23:59:59.000Z");
        assert_eq!(at(951_782_400), "2000-02-29T00:00:00.000Z");
        assert_eq!(at(1_798_761_599), "2026-12-31T23:59:59.000Z");
    }
}
