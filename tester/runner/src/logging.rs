//! Connects the macros of the crate `log` to the [events](labrt::events) of a run, and prints
//! events while the tests run.
//!
//! ```text
//! log::info!(…) ─▶ EventLogger ─┐            ┌─▶ StderrSink, if LAB_LOG=filter is set
//!                               ├─▶ events ──┤
//! RPCs, faults, Raft's steps ───┘            └─▶ the files of a run that is being recorded
//! ```
//!
//! The crate `log` has one maximum level for the whole process. A recorded run needs all lines, so
//! it raises that level while it lasts ([`RaisedLevel`]).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use labrt::events::{self, Level, Parts, Record, Sink};
use log::kv::{self, VisitSource};
use log::{LevelFilter, Log, Metadata};

/// The level of the `LAB_LOG` filter, which selects the lines to print while the tests run.
static STDERR_LEVEL: OnceLock<LevelFilter> = OnceLock::new();

/// The number of runs that are being recorded. While it is not zero, all log levels are enabled.
static RECORDED_RUNS: AtomicUsize = AtomicUsize::new(0);

/// Installs the logger. Only the first call sets `filter`, which selects the lines to print while
/// the tests run. Returns the most verbose level that is needed when no run is being recorded.
///
/// If a test binary has installed its own logger, that one stays, and lines of the crate `log` are
/// missing from the files.
pub(crate) fn install(filter: Option<&str>) -> LevelFilter {
    *STDERR_LEVEL.get_or_init(|| {
        let filter = filter.map(|filter| env_logger::Builder::new().parse_filters(filter).build());
        // The default is not `Off`, from which a clerk would conclude that it must print its
        // warnings itself.
        let level = filter.as_ref().map_or(LevelFilter::Error, env_logger::Logger::filter);

        if let Some(filter) = filter {
            events::listen_everywhere(Some(Arc::new(StderrSink { filter })));
        }
        if log::set_logger(&EventLogger).is_ok() {
            log::set_max_level(level);
        }
        level
    })
}

/// Keeps the level of the crate `log` at trace while a run is recorded.
pub(crate) struct RaisedLevel {
    /// The level to restore when the last recorded run ends.
    normal_level: LevelFilter,
}

impl RaisedLevel {
    pub(crate) fn new() -> RaisedLevel {
        let normal_level = install(None);
        RECORDED_RUNS.fetch_add(1, Ordering::SeqCst);
        log::set_max_level(LevelFilter::Trace);
        RaisedLevel { normal_level }
    }
}

impl Drop for RaisedLevel {
    fn drop(&mut self) {
        if RECORDED_RUNS.fetch_sub(1, Ordering::SeqCst) == 1 {
            log::set_max_level(self.normal_level);
        }
    }
}

/// Prints the events that match its filter.
struct StderrSink {
    /// This logger never prints. Only its filter is used.
    filter: env_logger::Logger,
}

impl Sink for StderrSink {
    fn record(&self, record: &Record) {
        let level = to_log_level(record.event.level());
        let metadata = Metadata::builder().level(level).target(record.event.target()).build();
        if !self.filter.enabled(&metadata) {
            return;
        }

        // A filter can also select by the text of a line.
        let text = format_args!("{}", record.event);
        let line = log::Record::builder().metadata(metadata).args(text).build();
        if self.filter.matches(&line) {
            eprintln!("{record}");
        }
    }
}

/// Turns lines of the crate `log` into events.
struct EventLogger;

impl Log for EventLogger {
    fn enabled(&self, _metadata: &Metadata<'_>) -> bool {
        events::listening(Parts::LOG)
    }

    fn log(&self, line: &log::Record<'_>) {
        events::emit(|| {
            let mut fields = Fields::default();
            let _ = line.key_values().visit(&mut fields); // it never fails
            events::Log {
                level: to_event_level(line.level()),
                target: line.target().to_owned().into(),
                text: line.args().to_string(),
                fields: fields.0,
            }
        });
    }

    fn flush(&self) {}
}

/// Collects the key-value pairs of a log line as text.
#[derive(Default)]
struct Fields(BTreeMap<String, String>);

impl<'kvs> VisitSource<'kvs> for Fields {
    fn visit_pair(&mut self, key: kv::Key<'kvs>, value: kv::Value<'kvs>) -> Result<(), kv::Error> {
        self.0.insert(key.to_string(), value.to_string());
        Ok(())
    }
}

fn to_log_level(level: Level) -> log::Level {
    match level {
        Level::Error => log::Level::Error,
        Level::Warn => log::Level::Warn,
        Level::Info => log::Level::Info,
        Level::Debug => log::Level::Debug,
        Level::Trace => log::Level::Trace,
    }
}

fn to_event_level(level: log::Level) -> Level {
    match level {
        log::Level::Error => Level::Error,
        log::Level::Warn => Level::Warn,
        log::Level::Info => Level::Info,
        log::Level::Debug => Level::Debug,
        log::Level::Trace => Level::Trace,
    }
}
