//! The trace of a run: `trace.jsonl` for tools and `log.txt` for people, with one event a line.
//!
//! ```text
//! {"t":1204518000,"node":"server-0-1","task":"raft-reply","number":14,
//!  "event":{"raft":{"server":1,"what":{"state":{"state":{"term":3,"role":"leader", ...}}}}}}
//!
//!     1.204518 server-0-1/raft-reply#14 INFO raft::election S1 T3 becomes Leader
//! ```
//!
//! (The object is one line.) [`events::Event`] describes the fields. The first line also has the
//! number of the format.
//!
//! The trace of a very long run loses its beginning. It then starts with the line
//! `{"format":1,"cut":n}`: `n` events are missing. Events that are needed to understand later ones,
//! such as the declaration of a node, are repeated after that line.

mod reader;
mod writer;

pub use self::reader::Records;
pub use self::writer::{Extent, Writer};

/// The log for people.
pub const TEXT_FILE: &str = "log.txt";
/// The log for programs.
pub const TRACE_FILE: &str = "trace.jsonl";

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use events::{Cluster, Event, Level, Log, Member, Record, Service, Sink as _};

    use super::*;

    /// What a writer has left in its folder.
    #[derive(PartialEq, Debug)]
    struct Written {
        text: String,
        missing_events: u64,
        records: Vec<Record>,
    }

    /// Passes events to a new writer, and reads its files back.
    fn write(events: &[Record], create: impl FnOnce(&Path) -> io::Result<Writer>) -> Written {
        let folder = tempfile::tempdir().unwrap();
        let writer = create(folder.path()).unwrap();
        for event in events {
            writer.record(event);
        }
        writer.finish().unwrap();

        let records = Records::open(&folder.path().join(TRACE_FILE)).unwrap();
        Written {
            text: std::fs::read_to_string(folder.path().join(TEXT_FILE)).unwrap(),
            missing_events: records.cut(),
            records: records.map(Result::unwrap).collect(),
        }
    }

    /// An event of the test's own task, at `t` nanoseconds.
    fn record(t: u64, event: impl Into<Event>) -> Record {
        let event = event.into();
        Record { t, node: "test".into(), task: "root".into(), number: 0, about: None, event }
    }

    fn log_line(text: &str) -> Log {
        Log { level: Level::Info, target: "user".into(), text: text.to_owned(), fields: [].into() }
    }

    /// A declaration at time 0, and log lines with the times and texts 1 to 9.
    fn ten_events() -> Vec<Record> {
        let member = Member::Server { group: 0, server: 1 };
        let mut events = vec![record(0, Cluster::Member { node: "server-0-1".to_owned(), member })];
        events.extend((1..10).map(|time| record(time, log_line(&time.to_string()))));
        events
    }

    #[test]
    fn what_is_written_is_read_back() {
        let events = [
            record(1_500_000, log_line("two\nlines \"quoted\"")),
            record(2_000_000_000, Cluster::Started { node: "server-0-1".to_owned() }),
        ];

        let written = write(&events, Writer::create);
        assert_eq!(written.missing_events, 0);
        assert_eq!(written.records, events);
        assert_eq!(
            written.text,
            "    0.001500 test/root#0 INFO user two\\nlines \"quoted\"\n    \
             2.000000 test/root#0 INFO tester start server-0-1\n"
        );
    }

    #[test]
    fn blank_lines_and_a_byte_order_mark_are_skipped() {
        let event = serde_json::to_string(&record(1, log_line("a line"))).unwrap();
        let text = format!("\u{feff}\n{event}\n \r\nno event\n\n");

        let results = Vec::from_iter(Records::new(text.as_bytes()));
        let [Ok(_), Err(error)] = &results[..] else { panic!("{results:?}") };
        assert!(error.to_string().starts_with("line 4 "), "{error}");
    }

    #[test]
    fn a_newer_format_is_refused_by_name() {
        let error_for = |format: u32| {
            let unknown_event = format!("{{\"format\":{format},\"t\":0,\"new\":true}}\n");
            Records::new(unknown_event.as_bytes()).next().unwrap().unwrap_err().to_string()
        };

        assert!(error_for(2).contains("it has format 2, and this build reads formats up to 1"));
        assert!(!error_for(1).contains("newer"));
    }

    #[test]
    fn a_long_trace_keeps_its_end_and_its_declarations() {
        let events = ten_events();

        // This writer drops three events at a time, so it is left with four.
        let written = write(&events, |folder| Writer::keeping_at_least(folder, 3));
        assert!(written.text.starts_with("(the first 6 lines were left out)\n"), "{written:?}");
        assert_eq!(written.missing_events, 6);
        assert_eq!(written.records[0], events[0]);
        assert_eq!(written.records[1..], events[6..]);

        assert_eq!(write(&events, |folder| Writer::with_limit(folder, 4, None)), written);
    }

    #[test]
    fn a_trace_within_its_limit_continues_after_the_focus() {
        let events = ten_events();

        let written = write(&events, |folder| Writer::with_limit(folder, events.len(), Some(3)));
        assert_eq!(written, write(&events, Writer::create));
    }

    #[test]
    fn a_limited_trace_ends_with_its_focus() {
        let events = ten_events();

        let written = write(&events, |folder| Writer::with_limit(folder, 4, Some(6)));
        assert_eq!(written.missing_events, 3);
        assert_eq!(written.records[1..], events[3..=6]);
        assert!(
            written.text.ends_with("user 6\n(the last 3 lines were left out)\n"),
            "{written:?}"
        );
    }

    #[test]
    fn a_limited_trace_ends_with_the_first_finding() {
        let mut events = ten_events();
        events[5] = record(5, Service::Finding { rule: "order".into(), observed: String::new() });

        let written = write(&events, |folder| Writer::with_limit(folder, 3, None));
        assert_eq!(written.records[1..], events[3..=5]);
    }
}
