//! Part 4C: a server whose state comes from a snapshot must lead, and answer for all keys.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use tester::kv::KvHarness;
use tester::{Finding, Findings, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers, in_words, read_at};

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
fn check(h: &KvHarness, server: usize, written: &Written, history: &str, hint: &str) {
    // Nothing is committed in this majority before `server` has the whole log.
    let (group, majority) = (h.cluster().group(0), [server, (server + 1) % 3]);
    group.partition(&majority, &[(server + 2) % 3]);
    let clerk = h.make_clerk_to(&majority);
    let _ = h.get(&clerk, "absent");
    group.connect_all();
    let keys: Vec<String> = written.keys().cloned().collect();
    for (found, (key, expected)) in read_at(h, server, &keys).iter().zip(written) {
        if found.as_ref() != Ok(expected) {
            let observed = format!(
                "S{server} {history}, and Get({key}) returns {} there; the last Put left {}",
                in_words(found),
                in_words(&Ok(expected.clone()))
            );
            let finding = Finding::new("a snapshot has the whole state", observed).hint(hint);
            Findings::of_run().fail(finding.nodes([group.server_name(server)]));
        }
    }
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
            let hint = "does `restore` replace all values and versions that the machine had?";
            check(&h, away, &written, "has missed 70 Puts and caught up", hint);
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
            let hint = "is the saved snapshot restored, and has it all keys, values and versions?";
            check(&h, round, &written, "has restarted", hint);
        }
        h.cleanup();
    });
}
