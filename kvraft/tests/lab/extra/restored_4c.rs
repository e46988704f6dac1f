//! Part 4C: a server whose state comes from a snapshot must lead, and answer for all keys.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use tester::kv::{Answer, KvHarness};
use tester::{Finding, Findings, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers, in_words, legible, read_at};

/// The value and the version that the last acknowledged Put has left, by key.
type Written = BTreeMap<String, (String, Version)>;

/// Writes five keys again, and creates five new ones. Then fills the log more than once, so that
/// only snapshots have these Puts.
fn write(h: &KvHarness, servers: &[usize], round: usize, written: &mut Written) {
    let clerk = h.make_clerk_to(servers);
    let keys = (0..5).flat_map(|n| [format!("k{n}"), format!("k{n}.{round}")]);
    for key in keys.chain(std::iter::repeat_n("filler".to_owned(), 60)) {
        let (value, version) = written.entry(key.clone()).or_default();
        *value = format!("round-{round}");
        *version = h.put_at_least_once(&clerk, &key, value, *version);
    }
    labrt::sleep(Duration::from_millis(200)); // snapshots may have a task of their own
}

/// Lets `server` lead, and compares its answers with the Puts. `history` says what it has done.
fn check(h: &KvHarness, server: usize, written: &Written, history: &str) {
    // Nothing is committed in this majority before `server` has the whole log.
    let (group, majority) = (h.cluster().group(0), [server, (server + 1) % 3]);
    group.partition(&majority, &[(server + 2) % 3]);
    let clerk = h.make_clerk_to(&majority);
    let _ = h.get(&clerk, "absent");
    group.connect_all();
    let keys: Vec<String> = written.keys().cloned().collect();
    let answers = read_at(h, server, &keys);
    let pairs = answers.iter().zip(written);
    let wrong: Vec<_> =
        pairs.filter(|(reading, (_, expected))| reading.found.as_ref() != Ok(*expected)).collect();
    let Some(&(reading, (key, expected))) = wrong.first() else { return };
    let (returns, left) = (in_words(&reading.found), in_words(&Ok(expected.clone())));
    let shown_key = legible(key);
    let observed = format!(
        "S{server} {history}, and Get({shown_key}) returns {returns} there; the last Put left \
         {left} ({} of {} keys are wrong)",
        wrong.len(),
        keys.len()
    );
    let node = [group.server_name(server)];
    let mut finding =
        Finding::new("a Get sees the latest and whole state, also after a snapshot", observed)
            .nodes(node);
    let mut acknowledged = h.log().ops().into_iter().filter(|op| op.request.key() == key);
    if let Some((at, _)) = acknowledged
        .rfind(|op| matches!(op.returned, Some((_, Answer::Done))))
        .and_then(|op| op.returned)
    {
        let text = format!("a Put is acknowledged, and leaves {shown_key} = {left}");
        finding = finding.step(Duration::from_nanos(at.as_nanos()), [""; 0], text);
    }
    let text = format!("S{server} has answered Get({shown_key}) with {returns}");
    finding = finding.step(reading.returned_at, node, text);

    let has_right_values = wrong.iter().all(|(reading, (_, (expected, _)))| {
        reading.found.as_ref().is_ok_and(|(value, _)| value == expected)
    });
    // A few wrong keys could also be caused by commands that rsm has skipped or repeated.
    if has_right_values && wrong.len() > 1 {
        finding = finding.hint("the values are right: does the snapshot have the versions, too?");
    } else if wrong.len() >= 5 {
        finding =
            finding.hint("is the snapshot restored, and does `restore` replace the whole state?");
    }
    Findings::of_run().fail(finding);
}

fn set_up(title: &str) -> KvHarness {
    let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
    servers.set_up_versioned(title, false).0
}

/// Each server in turn has old values, and misses their replacement.
#[test]
fn a_snapshot_replaces_a_used_state_4c() {
    lab_test!(|| {
        let h = set_up("Test: a snapshot for a used machine (4C)");
        let mut written = Written::new();
        write(&h, &[0, 1, 2], 0, &mut written);
        for away in 0..3 {
            let others = [(away + 1) % 3, (away + 2) % 3];
            h.cluster().group(0).partition(&others, &[away]);
            write(&h, &others, away + 1, &mut written);
            check(&h, away, &written, "was cut off during 70 Puts");
        }
        h.cleanup();
    });
}

/// All servers restart, so that no machine has anything but its snapshot and the end of the log.
#[test]
fn a_snapshot_has_all_keys_and_versions_4c() {
    lab_test!(|| {
        let h = set_up("Test: all keys after a restart (4C)");
        let mut written = Written::new();
        for round in 0..2 {
            write(&h, &[0, 1, 2], round, &mut written);
            h.cluster().group(0).shutdown();
            h.cluster().group(0).start_servers();
            check(&h, round, &written, "has restarted");
        }
        h.cleanup();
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
        let h = set_up("Test: unusual keys and values in a snapshot (4C)");
        let group = h.cluster().group(0);
        group.partition(&[1, 2], &[0]);

        // The filler exceeds the limit of the log, so that only snapshots have the other Puts.
        let filler = ("filler".to_owned(), ".".repeat(MAX_RAFT_STATE / 2));
        let clerk = h.make_clerk_to(&[1, 2]);
        let mut written = Written::new();
        for (key, new_value) in boundary_entries().into_iter().chain(vec![filler; 5]) {
            let (value, version) = written.entry(key.clone()).or_default();
            *version = h.put_at_least_once(&clerk, &key, &new_value, *version);
            *value = new_value;
        }
        labrt::sleep(Duration::from_millis(200)); // snapshots may have a task of their own
        check(&h, 0, &written, "was cut off during all Puts");

        group.shutdown();
        group.start_servers();
        check(&h, 1, &written, "has restarted");
        h.cleanup();
    });
}
