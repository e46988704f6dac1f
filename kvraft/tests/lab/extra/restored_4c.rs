//! Part 4C: a server whose state comes from a snapshot must lead, and answer for all keys.
//!
//! Only a leader answers Gets, so a follower's faulty `restore` can go unnoticed. These tests force
//! the restored server to be elected, and then read back everything that was written.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use tester::kv::{Answer, KvHarness, is_answer};
use tester::lab_test;
use tester::safety::{Finding, Findings};

use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers};
use crate::readings::{Reading, describe_found, excerpt, read_at};

const SERVERS: usize = 3;
const ALL_SERVERS: [usize; SERVERS] = [0, 1, 2];

/// Each round overwrites this many keys, and creates as many new ones.
const KEYS_PER_ROUND: usize = 5;

/// These Puts fill the log more than once, so that only snapshots reflect the earlier ones.
const FILLER_PUTS: usize = 60;

const PUTS_PER_ROUND: usize = 2 * KEYS_PER_ROUND + FILLER_PUTS;

/// The time that servers get to take a snapshot, which they may do in a task of its own.
const SNAPSHOT_TIME: Duration = Duration::from_millis(200);

/// The value and the version that the last acknowledged Put has left, by key.
type Written = BTreeMap<String, (String, Version)>;

/// Starts three servers that take snapshots.
fn set_up(title: &str) -> KvHarness {
    Penalty::FailureAtEnd.enforce();
    let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(SERVERS) };
    let (harness, _) = servers.start_versioned(title);
    harness
}

/// Writes old and new keys through `servers`, and pushes these Puts out of the log.
fn write_round(harness: &KvHarness, servers: &[usize], round: usize, written: &mut Written) {
    let clerk = harness.make_clerk_to(servers);
    let keys = (0..KEYS_PER_ROUND).flat_map(|n| [format!("k{n}"), format!("k{n}.{round}")]);
    let fillers = std::iter::repeat_n("filler".to_owned(), FILLER_PUTS);

    for key in keys.chain(fillers) {
        let (value, version) = written.entry(key.clone()).or_default();
        *value = format!("round-{round}");
        *version = harness.put_at_least_once(&clerk, &key, value, *version);
    }
    labrt::sleep(SNAPSHOT_TIME);
}

/// The two servers other than `server`.
fn peers_of(server: usize) -> [usize; 2] {
    [(server + 1) % SERVERS, (server + 2) % SERVERS]
}

/// Waits until `server` has the whole log, by making a Get in a majority that depends on it.
fn bring_up_to_date(harness: &KvHarness, server: usize) {
    let group = harness.cluster().group(0);
    let [partner, outsider] = peers_of(server);
    group.partition(&[server, partner], &[outsider]);

    let clerk = harness.make_clerk_to(&[server, partner]);
    let _ = harness.get(&clerk, "absent");
    group.connect_all();
}

/// Lets `server` lead, and compares its answers with the Puts. In the report, `what_happened`
/// follows the server's name, as in "S1 has restarted".
fn check_state_of(harness: &KvHarness, server: usize, written: &Written, what_happened: &str) {
    bring_up_to_date(harness, server);

    let keys: Vec<String> = written.keys().cloned().collect();
    let mut mismatches = Vec::new();
    for (reading, (key, expected)) in read_at(harness, server, &keys).into_iter().zip(written) {
        if reading.found.as_ref() != Ok(expected) {
            mismatches.push(Mismatch { key, expected, reading });
        }
    }

    if !mismatches.is_empty() {
        let wrong_state = WrongState { server, what_happened, keys_read: keys.len(), mismatches };
        Findings::of_run().fail(wrong_state.finding(harness));
    }
}

// ---- The tests ----

/// Each server in turn is cut off while its values are overwritten. The snapshot that it then
/// receives must replace the state that it already has.
#[test]
fn a_snapshot_replaces_a_used_state_4c() {
    lab_test!(|| {
        let harness = set_up("Test: a snapshot for a used machine (4C)");
        let mut written = Written::new();
        write_round(&harness, &ALL_SERVERS, 0, &mut written);

        let what_happened = format!("was cut off during {PUTS_PER_ROUND} Puts");
        for (round, lagging) in (1..).zip(ALL_SERVERS) {
            let others = peers_of(lagging);
            harness.cluster().group(0).partition(&others, &[lagging]);
            write_round(&harness, &others, round, &mut written);
            check_state_of(&harness, lagging, &written, &what_happened);
        }
        harness.cleanup();
    });
}

/// All servers restart, so that no machine has anything but its snapshot and the end of the log.
#[test]
fn a_snapshot_has_all_keys_and_versions_4c() {
    lab_test!(|| {
        let harness = set_up("Test: all keys after a restart (4C)");
        let mut written = Written::new();
        for round in 0..2 {
            write_round(&harness, &ALL_SERVERS, round, &mut written);
            harness.cluster().group(0).shutdown();
            harness.cluster().group(0).start_servers();
            let server = round; // a different one each time
            check_state_of(&harness, server, &written, "has restarted");
        }
        harness.cleanup();
    });
}

/// Keys and values that a home-made snapshot format tends to lose or to change. A key that occurs
/// twice is overwritten.
fn boundary_entries() -> Vec<(String, String)> {
    const PUNCTUATION: &str = "a=b,c:d;e|f/ \"g\" 'h' {\\}\t\r\n\0é🦀";
    let longer_than_u8 = "k".repeat(usize::from(u8::MAX) + 1);
    let longer_than_u16 = "v".repeat(usize::from(u16::MAX) + 1);

    let entries = [
        ("", "empty-key"),
        ("empty", ""),
        ("emptied", "old"),
        ("emptied", ""),
        ("k", "0"),
        ("K", "007"),
        (" k ", " "),
        (PUNCTUATION, PUNCTUATION),
        (&longer_than_u8, "long-key"),
        ("long", &longer_than_u16),
    ];
    entries.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// A follower gets unusual keys and values in a snapshot, and then all servers restart from theirs.
/// Catches: a snapshot that omits empty values, trims text, or gives some characters a meaning.
#[test]
fn boundary_values_survive_a_snapshot_4c() {
    lab_test!(|| {
        let harness = set_up("Test: unusual keys and values in a snapshot (4C)");
        let group = harness.cluster().group(0);
        group.partition(&[1, 2], &[0]);

        // Five fillers exceed twice the limit of the log, so only snapshots have the other Puts.
        let filler = ("filler".to_owned(), ".".repeat(MAX_RAFT_STATE / 2));
        let clerk = harness.make_clerk_to(&[1, 2]);
        let mut written = Written::new();
        for (key, new_value) in boundary_entries().into_iter().chain(vec![filler; 5]) {
            let (value, version) = written.entry(key.clone()).or_default();
            *version = harness.put_at_least_once(&clerk, &key, &new_value, *version);
            *value = new_value;
        }
        labrt::sleep(SNAPSHOT_TIME);
        check_state_of(&harness, 0, &written, "was cut off during all Puts");

        group.shutdown();
        group.start_servers();
        check_state_of(&harness, 1, &written, "has restarted");
        harness.cleanup();
    });
}

// ---- The failure report ----

/// A key for which a Get has not returned what the last Put left.
struct Mismatch<'a> {
    key: &'a str,
    expected: &'a (String, Version),
    reading: Reading,
}

impl Mismatch<'_> {
    fn is_only_in_version(&self) -> bool {
        let (expected_value, _) = self.expected;
        self.reading.found.as_ref().is_ok_and(|(value, _)| value == expected_value)
    }
}

/// A server that has given at least one wrong answer.
struct WrongState<'a> {
    server: usize,
    what_happened: &'a str,
    keys_read: usize,
    mismatches: Vec<Mismatch<'a>>,
}

impl WrongState<'_> {
    /// Describes the first mismatch, with the Put and the Get as the steps of the report.
    fn finding(&self, harness: &KvHarness) -> Finding {
        let &WrongState { server, what_happened, keys_read, ref mismatches } = self;
        let first = &mismatches[0];
        let key = excerpt(first.key);
        let found = describe_found(&first.reading.found);
        let expected = describe_found(&Ok(first.expected.clone()));
        let observed = format!(
            "S{server} {what_happened}, and Get({key}) returned {found} there; the last Put left \
             {expected} ({} of {keys_read} keys are wrong)",
            mismatches.len()
        );

        let node = [harness.cluster().group(0).server_name(server)];
        let rule = "a Get sees the latest and whole state, also after a snapshot";
        let mut finding = Finding::new(rule, observed).nodes(node);
        if !mismatches.iter().any(|mismatch| is_answer(&mismatch.reading.found)) {
            finding = finding.not_safety();
        }
        if let Some(acknowledged_at) = last_acknowledgement(harness, first.key) {
            let no_nodes: [&str; 0] = [];
            let text = format!("a Put is acknowledged, and leaves {key} = {expected}");
            finding = finding.step(acknowledged_at, no_nodes, text);
        }
        let text = format!("S{server} has answered Get({key}) with {found}");
        finding = finding.step(first.reading.returned_at, node, text);

        match self.likely_cause() {
            Some(hint) => finding.hint(hint),
            None => finding,
        }
    }

    /// A few wrong keys get no hint, because rsm could also have skipped or repeated commands.
    fn likely_cause(&self) -> Option<&'static str> {
        let wrong_keys = self.mismatches.len();
        if wrong_keys > 1 && self.mismatches.iter().all(Mismatch::is_only_in_version) {
            Some("the values are right: does the snapshot have the versions, too?")
        } else if wrong_keys >= KEYS_PER_ROUND {
            Some("is the snapshot restored, and does `restore` replace the whole state?")
        } else {
            None
        }
    }
}

/// The time of the run at which a Put of `key` last returned OK.
fn last_acknowledgement(harness: &KvHarness, key: &str) -> Option<Duration> {
    let ops = harness.log().ops();
    ops.iter().rev().filter(|op| op.request.key() == key).find_map(|op| match op.returned {
        Some((at, Answer::Done)) => Some(Duration::from_nanos(at.as_nanos())),
        _ => None,
    })
}
