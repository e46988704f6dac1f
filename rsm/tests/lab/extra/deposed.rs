//! Parts 4A and 4C: callers wait at a leader that keeps its role although it has been replaced.

use std::time::Duration;

use tester::{fatal, lab_test};

use super::{PROGRESS_TIME, catch_up, strict, within};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture};

/// The majority commits `increments` other requests at the indexes of the old leader's callers. The
/// witness ends the run if one of these callers gets a reply.
fn depose(title: &str, max_raft_state: Option<usize>, increments: usize) {
    let f = Fixture::with(title, Conditions { is_plain_raft: true, ..strict(max_raft_state) });
    catch_up(&f);
    let old = f.disconnect_leader();
    let call = move |f: &Fixture| drop(f.submit(old, Request::Inc));
    let mut callers = f.spawn(3, call);
    (0..increments).for_each(|_| _ = f.inc());
    // These callers start late, so they are still waiting when the old leader rejoins, even if
    // `submit` has a timeout.
    callers.extend(f.spawn(3, call));
    labrt::sleep(Duration::from_millis(20));
    f.group().connect_one(old);
    if !within(PROGRESS_TIME, || callers.iter().all(labrt::JoinHandle::is_finished)) {
        let waited = PROGRESS_TIME.as_secs();
        fatal!("`submit` still waits at S{old}, {waited} s after it was reconnected");
    }
    catch_up(&f);
    f.finish();
}

/// Catches: a caller that takes the reply to whichever request is committed at its index. The test
/// turns off check-quorum, an extension that makes a leader without a majority step down. Otherwise
/// the callers would get an error before their entries are replaced.
#[test]
fn callers_of_a_deposed_leader_get_no_reply_4a() {
    lab_test!(|| depose("Test callers whose entries are replaced", None, 8));
}

/// Catches: callers that keep waiting, or get a reply, after a snapshot has covered their indexes.
#[test]
fn a_snapshot_ends_the_callers_of_a_deposed_leader_4c() {
    lab_test!(|| depose("Test callers whose entries a snapshot covers", Some(1000), 60));
}
