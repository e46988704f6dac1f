//! Parts 4A and 4C: callers wait at a leader that keeps its role although it has been replaced.
//!
//! Their requests are never committed, so each of them must get an error. The tests themselves
//! check only that they return. Replies are checked by the fixture's *witness*, which knows what
//! each server has executed, and ends a [`strict`] run at the first wrong one.

use std::time::Duration;

use tester::{fatal, lab_test};

use super::{
    PROGRESS_TIME, catch_up, drop_requests_from, heal_links_from, strict, wait_for_callers,
};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// The old leader gets two waves of this many callers.
const CALLERS_PER_WAVE: usize = 3;

/// More requests than the old leader has callers, so that all of their indexes are reused.
const ENOUGH_TO_REPLACE: usize = 8;

/// Enough requests to exceed `MAX_RAFT_STATE`, so that the majority takes a snapshot.
const ENOUGH_FOR_A_SNAPSHOT: usize = 60;

/// The majority commits `increments` other requests at the indexes of the old leader's callers. The
/// witness ends the run if one of these callers gets a reply.
fn depose_leader_with_callers(title: &str, max_raft_state: Option<usize>, increments: usize) {
    let fixture =
        Fixture::with(title, Conditions { is_plain_raft: true, ..strict(max_raft_state) });
    catch_up(&fixture);

    // The old leader accepts requests that it cannot commit, while the majority moves on.
    let old_leader = fixture.disconnect_leader();
    let submit_to_old_leader =
        move |fixture: &Fixture| drop(fixture.submit(old_leader, Request::Inc));
    let mut callers = fixture.spawn(CALLERS_PER_WAVE, submit_to_old_leader);
    for _ in 0..increments {
        fixture.inc();
    }

    // These callers start late, so they are still waiting when the old leader rejoins, even if
    // `submit` has a timeout.
    callers.extend(fixture.spawn(CALLERS_PER_WAVE, submit_to_old_leader));
    labrt::sleep(Duration::from_millis(20)); // lets them enter `submit`

    // Once the old leader rejoins, all of its callers must return. It cannot send, so it learns of
    // the new term and of the entries at nearly the same moment.
    drop_requests_from(&fixture, old_leader);
    fixture.group().connect_one(old_leader);
    if !wait_for_callers(&callers) {
        let waited = PROGRESS_TIME.as_secs();
        fatal!("`submit` still waits at S{old_leader}, {waited} s after it was reconnected");
    }
    heal_links_from(&fixture, old_leader);
    catch_up(&fixture);
    fixture.finish();
}

/// Catches: a caller that takes the reply to whichever request is committed at its index. The test
/// turns off check-quorum, an extension that makes a leader without a majority step down. Otherwise
/// the callers would get an error before their entries are replaced.
#[test]
fn callers_of_a_deposed_leader_get_no_reply_4a() {
    lab_test!(|| depose_leader_with_callers(
        "Test callers whose entries are replaced",
        None,
        ENOUGH_TO_REPLACE
    ));
}

/// Catches: callers that keep waiting, or get a reply, after a snapshot has covered their indexes.
#[test]
fn a_snapshot_ends_the_callers_of_a_deposed_leader_4c() {
    lab_test!(|| depose_leader_with_callers(
        "Test callers whose entries a snapshot covers",
        Some(MAX_RAFT_STATE),
        ENOUGH_FOR_A_SNAPSHOT
    ));
}
