//! Part 4C: a server whose state comes from a snapshot must lead, and answer for all keys.
//!
//! Only a leader answers Gets, so a follower's faulty `restore` can go unnoticed. These tests force
//! the restored server to be elected, and then read back everything that was written.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use tester::kv::{Answer, KvHarness};
use tester::{Finding, Findings, lab_test};

use crate::harness::{MAX_RAFT_STATE, Reading, Servers, in_words, legible, read_at};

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
    let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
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

/// Lets `server` lead, and compares its answers with the Puts. For the report, `history` says what
/// has happened to it.
fn check_state_of(harness: &KvHarness, server: usize, written: &Written, history: &str) {
    // Bring the server up to date: this majority cannot commit the Get before it has the whole log.
    let group = harness.cluster().group(0);
    let majority = [server, (server + 1) % 3];
    group.partition(&majority, &[(server + 2) % 3]);
    let clerk = harness.make_clerk_to(&majority);
    let _ = harness.get(&clerk, "absent");
    group.connect_all();

    let keys: Vec<String> = written.keys().cloned().collect();
    let mut mismatches = Vec::new();
    for (reading, (key, expected)) in read_at(harness, server, &keys).into_iter().zip(written) {
        if reading.found.as_ref() != Ok(expected) {
            mismatches.push(Mismatch { key, expected, reading });
        }
    }

    if !mismatches.is_empty() {
        Findings::of_run().fail(wrong_state_finding(
            harness,
            server,
            history,
            &mismatches,
            keys.len(),
        ));
    }
}

/// Each server in turn has old values, and misses their replacement.
#[test]
fn a_snapshot_replaces_a_used_state_4c() {
    lab_test!(|| {
        let harness = set_up("Test: a snapshot for a used machine (4C)");
        let mut written = Written::new();
        write_round(&harness, &[0, 1, 2], 0, &mut written);

        for lagging in 0..3 {
            let others = [(lagging + 1) % 3, (lagging + 2) % 3];
            harness.cluster().group(0).partition(&others, &[lagging]);
            write_round(&harness, &others, lagging + 1, &mut written);
            check_state_of(
                &harness,
                lagging,
                &written,
                &format!("was cut off during {PUTS_PER_ROUND} Puts"),
            );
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
            write_round(&harness, &[0, 1, 2], round, &mut written);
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

/// Reports the first of the `mismatches`, which were found among `key_count` keys at `server`.
fn wrong_state_finding(
    harness: &KvHarness,
    server: usize,
    history: &str,
    mismatches: &[Mismatch],
    key_count: usize,
) -> Finding {
    let first = &mismatches[0];
    let key = legible(first.key);
    let found = in_words(&first.reading.found);
    let expected = in_words(&Ok(first.expected.clone()));
    let observed = format!(
        "S{server} {history}, and Get({key}) returns {found} there; the last Put left \
         {expected} ({} of {key_count} keys are wrong)",
        mismatches.len()
    );

    let node = [harness.cluster().group(0).server_name(server)];
    let rule = "a Get sees the latest and whole state, also after a snapshot";
    let mut finding = Finding::new(rule, observed).nodes(node);
    if let Some(acknowledged_at) = last_acknowledgement(harness, first.key) {
        let no_nodes: [&str; 0] = [];
        let text = format!("a Put is acknowledged, and leaves {key} = {expected}");
        finding = finding.step(acknowledged_at, no_nodes, text);
    }
    let text = format!("S{server} has answered Get({key}) with {found}");
    finding = finding.step(first.reading.returned_at, node, text);

    // A few wrong keys get no hint, because rsm could also have skipped or repeated commands.
    if mismatches.len() > 1 && mismatches.iter().all(Mismatch::is_only_in_version) {
        finding.hint("the values are right: does the snapshot have the versions, too?")
    } else if mismatches.len() >= KEYS_PER_ROUND {
        finding.hint("is the snapshot restored, and does `restore` replace the whole state?")
    } else {
        finding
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
