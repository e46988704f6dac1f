//! Part 4C: a server whose state comes from a snapshot must lead, and answer for all keys.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use tester::kv::{Answer, KvHarness};
use tester::{Finding, Findings, lab_test, run_time};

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
        pairs.filter(|(found, (_, expected))| found.as_ref() != Ok(*expected)).collect();
    let Some(&(found, (key, expected))) = wrong.first() else { return };
    let (returns, left) = (in_words(found), in_words(&Ok(expected.clone())));
    let observed = format!(
        "S{server} {history}, and Get({key}) returns {returns} there; the last Put left {left} \
         ({} of {} keys are wrong)",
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
        let text = format!("a Put is acknowledged, and leaves {key} = {left}");
        finding = finding.step(Duration::from_nanos(at.as_nanos()), [""; 0], text);
    }
    finding =
        finding.step(run_time(), node, format!("S{server} has answered Get({key}) with {returns}"));
    // A few wrong keys could also be caused by commands that rsm has skipped or repeated.
    if wrong.iter().all(|(found, (_, (value, _)))| found.as_ref().is_ok_and(|it| it.0 == *value))
        && wrong.len() > 1
    {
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
