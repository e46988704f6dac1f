//! Log lines on stderr, and events from the macros of the crate `log`.
//!
//! Log lines are rendered from [events](labrt::events). There are two listeners. `LAB_LOG=filter`
//! prints lines while the tests run, for the whole process. A recorded run has its own
//! [`Writer`](view::trace::Writer). Lines logged with the macros of the crate `log` become events,
//! too, so both listeners receive them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use labrt::events::{self, Level, Parts, Record, Sink};
use log::kv::{self, VisitSource};
use log::{LevelFilter, Log, Metadata};

/// Prints the events that match its filter.
struct Live(env_logger::Logger);

impl Sink for Live {
    fn record(&self, record: &Record) {
        let level = level_of(record.event.level());
        let metadata = Metadata::builder().level(level).target(record.event.target()).build();
        if !self.0.enabled(&metadata) {
            return;
        }
        let text = format_args!("{}", record.event);
        let line = log::Record::builder().metadata(metadata).args(text).build();
        if self.0.matches(&line) {
            eprintln!("{record}");
        }
    }
}

fn level_of(level: Level) -> log::Level {
    match level {
        Level::Error => log::Level::Error,
        Level::Warn => log::Level::Warn,
        Level::Info => log::Level::Info,
        Level::Debug => log::Level::Debug,
        Level::Trace => log::Level::Trace,
    }
}

/// Turns lines of the crate `log` into events.
struct Lines;

/// The level of the `LAB_LOG` filter, which selects the lines to print while the tests run.
static LIVE: OnceLock<LevelFilter> = OnceLock::new();

/// The number of runs that are being recorded. While it is not zero, all log levels are enabled.
static RECORDED: AtomicUsize = AtomicUsize::new(0);

/// Installs the logger. Only the first call sets `filter`, which selects the lines to print while
/// the tests run.
///
/// If a test binary has installed its own logger, that one stays, and lines of the crate `log` are
/// missing from the files.
pub(crate) fn install(filter: Option<&str>) -> LevelFilter {
    *LIVE.get_or_init(|| {
        let live = filter.map(|filter| env_logger::Builder::new().parse_filters(filter).build());
        // Not `Off`, from which a clerk would conclude that it must print its warnings itself.
        let level = live.as_ref().map_or(LevelFilter::Error, env_logger::Logger::filter);
        if let Some(live) = live {
            events::listen_everywhere(Some(Arc::new(Live(live))));
        }
        if log::set_logger(&Lines).is_ok() {
            log::set_max_level(level);
        }
        level
    })
}

/// Keeps the level of the crate `log` at trace while a run is recorded.
pub(crate) struct RaisedLevel(LevelFilter);

impl RaisedLevel {
    pub(crate) fn new() -> RaisedLevel {
        let live = install(None);
        RECORDED.fetch_add(1, Ordering::SeqCst);
        log::set_max_level(LevelFilter::Trace);
        RaisedLevel(live)
    }
}

impl Drop for RaisedLevel {
    fn drop(&mut self) {
        if RECORDED.fetch_sub(1, Ordering::SeqCst) == 1 {
            log::set_max_level(self.0);
        }
    }
}

impl Log for Lines {
    fn enabled(&self, _metadata: &Metadata<'_>) -> bool {
        events::listening(Parts::LOG)
    }

    fn log(&self, line: &log::Record<'_>) {
        events::emit(|| {
            let mut fields = Fields::default();
            let _ = line.key_values().visit(&mut fields); // it never fails
            events::Log {
                level: match line.level() {
                    log::Level::Error => Level::Error,
                    log::Level::Warn => Level::Warn,
                    log::Level::Info => Level::Info,
                    log::Level::Debug => Level::Debug,
                    log::Level::Trace => Level::Trace,
                },
                target: line.target().to_owned().into(),
                text: line.args().to_string(),
                fields: fields.0,
            }
        });
    }

    fn flush(&self) {}
}

#[derive(Default)]
struct Fields(BTreeMap<String, String>);

impl<'kvs> VisitSource<'kvs> for Fields {
    fn visit_pair(&mut self, key: kv::Key<'kvs>, value: kv::Value<'kvs>) -> Result<(), kv::Error> {
        self.0.insert(key.to_string(), value.to_string());
        Ok(())
    }
}
