//! The timeline of a cluster. Its *annotations* are points and intervals with a text, and those
//! with the same tag form a row. The tests pause for 10 ms between their steps.

use std::time::Duration;

use tester::timeline::{Annotation, Annotations, Kind};
use tester::{Cluster, ClusterOptions};

use crate::service::reach_server;
use crate::support::assert_passes;

const NO_DETAILS: &str = "";

/// Formats an annotation as `start..end text`, in ms. A point has `?` for its end.
fn show(item: &Annotation) -> String {
    let millis = |nanos| Duration::from_nanos(nanos).as_millis();
    match item.end {
        Some(end) => format!("{}..{} {}", millis(item.start), millis(end), item.text),
        None => format!("{}..? {}", millis(item.start), item.text),
    }
}

/// The formatted annotations with this tag.
fn row(annotations: &Annotations, tag: &str) -> Vec<String> {
    annotations.items().iter().filter(|item| item.tag == tag).map(show).collect()
}

fn pause() {
    labrt::sleep(Duration::from_millis(10));
}

#[test]
fn faults_are_noted_by_the_cluster_itself() {
    assert_passes(|| {
        let cluster = Cluster::new(ClusterOptions::new(5), reach_server);
        let group = cluster.group(0);
        pause();

        group.disconnect_all(2);
        pause();
        group.shutdown_server(3);
        group.shutdown_server(4);
        pause();

        group.start_server(3);
        group.start_server(4);
        group.connect_all();
        pause();

        group.partition(&[0, 2], &[1, 3, 4]);
        pause();
        group.partition(&[0, 1, 2, 3, 4], &[]);
        pause();
        cluster.cleanup();

        // Each pair of brackets holds servers that can reach each other.
        let expected = [
            "10..20 partition = [2] [0 1 3 4]",
            "20..20 partition = [2] [0 1 4] / crash = [3]",
            "20..30 partition = [2] [0 1] / crash = [3 4]",
            "30..30 partition = [2] [3] [0 1] / crash = [4]",
            "30..30 partition = [2] [3] [4] [0 1]",
            "40..50 partition = [0 2] [1 3 4]",
        ];
        // These must appear in this order. Restarts and connects at the same instant leave very
        // short annotations in between, which are ignored.
        let mut fault_row = row(cluster.annotations(), tester::timeline::FAULT_ROW);
        fault_row.retain(|line| expected.contains(&line.as_str()));
        assert_eq!(fault_row, expected);

        let test_row = row(cluster.annotations(), tester::timeline::TEST_ROW);
        assert_eq!(test_row, ["60..60 test passed"]);
    });
}

#[test]
fn a_cluster_without_faults_has_an_empty_fault_row() {
    assert_passes(|| {
        let cluster = Cluster::new(ClusterOptions::new(3), reach_server);
        cluster.group(0).connect_all();
        assert_eq!(cluster.annotations().items(), []);
    });
}

/// Makes one annotation of every kind within 20 ms, and returns them in their recorded order.
fn annotate_in_every_way() -> Vec<Annotation> {
    const SERVERS: usize = 3;
    const GROUP: u64 = 1;

    let notes = Annotations::new();
    notes.test("some test", SERVERS);
    notes.continuous_end("nothing runs here"); // has no effect on an empty row

    // A continuous annotation lasts until the next one in its row.
    let start = labrt::now();
    notes.continuous(Kind::User, "row", "one", NO_DETAILS);
    pause();
    notes.continuous(Kind::User, "row", "two", NO_DETAILS);
    notes.point("points", "here", "details");
    notes.interval("intervals", start, "there", NO_DETAILS);

    // A check is an interval if its beginning was noted, and otherwise a point.
    notes.checker_begin("a check");
    pause();
    notes.checker_success("fine", "really");
    notes.checker_failure("not begun", NO_DETAILS);

    notes.two_partitions(GROUP, &[0, 2], &[1]);
    notes.clear_failure(GROUP);

    // Finalizing ends all open intervals, and only the first call counts.
    notes.finalize("the end");
    notes.finalize("twice");
    notes.items()
}

#[test]
fn every_kind_of_annotation_is_recorded_once_it_has_ended() {
    assert_passes(|| {
        let items = annotate_in_every_way();

        let got: Vec<_> = items.iter().map(|item| (item.tag.as_str(), show(item))).collect();
        let expected = [
            ("$ Test Info", "0..? some test (3 servers)"),
            ("row", "0..10 one"),
            ("points", "10..? here"),
            ("intervals", "0..10 there"),
            ("$ Checker", "10..20 fine"),
            ("$ Checker", "20..? not begun"),
            ("$ Failure 1", "20..20 partition = [0 2] [1]"),
            ("row", "10..20 two"),
            ("$ Test Info", "20..20 the end"),
        ];
        assert_eq!(got, expected.map(|(tag, text)| (tag, text.to_owned())));

        let item = |text: &str| items.iter().find(|item| item.text == text).unwrap();
        assert_eq!(item("fine").details, "a check: really");
        assert_eq!(item("one").kind.colour(), "#FFF176");
        // Adjacent intervals of a row are a microsecond apart, so that they do not seem to overlap.
        assert_eq!(item("two").start - item("one").end.unwrap(), 1000);
    });
}

#[test]
fn json_lines_can_be_read_back() {
    assert_passes(|| {
        let notes = Annotations::new();
        notes.info("title", NO_DETAILS);
        notes.point_of(Kind::Failure, "row \"x\"", "line\nbreak", "more");

        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("notes.jsonl");
        notes.write_json_lines(&path).unwrap();

        let text = std::fs::read_to_string(&path).unwrap();
        let read: Vec<Annotation> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(read, notes.items());
    });
}
