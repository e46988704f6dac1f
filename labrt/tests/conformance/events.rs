//! A sink gets the events of its run, and does not affect the run. [`on_both`] runs a test on
//! threads and in the simulator.

use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Level, Log, Parts, Record, Sink, listen};
use labrt::sim::{self, Config};
use parking_lot::Mutex;

use crate::on_both;

/// A sink that collects log lines, and wants no other events.
#[derive(Default)]
struct LogSink {
    records: Mutex<Vec<Record>>,
}

impl Sink for LogSink {
    fn record(&self, record: &Record) {
        self.records.lock().push(record.clone());
    }

    fn parts(&self) -> Parts {
        Parts::LOG
    }
}

fn log_line(text: &str) -> Log {
    Log {
        level: Level::Info,
        target: "test".into(),
        text: text.to_owned(),
        fields: Default::default(),
    }
}

/// Emits four lines: from the caller, a task, a task of that task, and a timer callback.
fn emit_everywhere() {
    let node = labrt::Node::new("server");
    events::emit_about(&node, || log_line("about another node"));

    let task = node.spawn("task", || {
        events::emit(|| log_line("task"));
        labrt::spawn(|| events::emit(|| log_line("task of a task"))).join().unwrap();
    });
    task.join().unwrap();

    let (done, called) = labrt::oneshot::channel();
    labrt::after(Duration::from_millis(1), move || {
        events::emit(|| log_line("callback"));
        let _ = done.send(());
    });
    called.recv().unwrap();
}

#[test]
fn a_sink_is_inherited() {
    on_both(|| {
        let sink = Arc::new(LogSink::default());
        let listening = listen(sink.clone());
        emit_everywhere();
        drop(listening);
        emit_everywhere(); // nobody listens any more

        let records = sink.records.lock().clone();
        let texts: Vec<String> = records.iter().map(|record| record.event.to_string()).collect();
        assert_eq!(texts, ["about another node", "task", "task of a task", "callback"]);
        // Only the callback has nothing to do with the server.
        assert!(records[..3].iter().all(|record| record.about() == "server"), "{records:?}");
    });
}

#[test]
fn events_that_nobody_wants_are_not_made() {
    on_both(|| {
        let listening = listen(Arc::new(LogSink::default()));
        events::emit(|| -> events::Mark { unreachable!("nobody wants marks") });

        drop(listening);
        events::emit(|| -> Log { unreachable!("nobody listens") });
    });
}

#[test]
fn listening_does_not_change_a_run() {
    let without_sink = sim::run(Config::new(7), emit_everywhere);
    without_sink.result.unwrap();

    let with_sink = sim::run(Config::new(7), || {
        let sink = Arc::new(LogSink::default());
        let _listening = listen(sink.clone());
        emit_everywhere();
        sink.records.lock().len()
    });
    assert_eq!(with_sink.result.unwrap(), 4);
    assert_eq!(with_sink.report.trace_hash, without_sink.report.trace_hash);
}
