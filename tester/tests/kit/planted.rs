//! Tests the linearizability check on real histories. Clients compete for one key of a correct
//! server. One answer in their history is then replaced with a wrong one, which the check must
//! find.

use std::assert_matches;
use std::time::Duration;

use kvapi::{Error, Version};
use tester::kv::{Answer, KvHarness, Legality, Op, Request, judge_history};

use crate::service::{Delivery, Flaw, kv_cluster, kv_harness};
use crate::support::run_test_with_seed;

/// The ways in which one answer of a run is made wrong.
#[derive(Clone, Copy, Debug)]
enum Mistake {
    /// A client's get after its own put returns the value from before that put.
    MissesOwnPut,
    /// A get returns an older version than the same client's previous get.
    GoesBack,
    /// A get returns the right version with the value of a different one.
    OtherValue,
    /// A rejected put claims that it took effect.
    RefusedIsDone,
}

const ALL_KINDS: [Mistake; 4] =
    [Mistake::MissesOwnPut, Mistake::GoesBack, Mistake::OtherValue, Mistake::RefusedIsDone];

/// The version that a put created, if it certainly took effect.
fn created_version(op: &Op) -> Option<Version> {
    match (&op.request, &op.returned) {
        (Request::Put { version, .. }, Some((_, Answer::Done))) => Some(version.next()),
        _ => None,
    }
}

/// The value and version that a get returned.
fn read_result(op: &Op) -> Option<(&str, Version)> {
    match (&op.request, &op.returned) {
        (Request::Get { .. }, Some((_, Answer::Value(value, version)))) => Some((value, *version)),
        _ => None,
    }
}

/// The value that belongs to a version, from the put that created it.
fn value_of(ops: &[Op], wanted: Version) -> Option<String> {
    let put = ops.iter().find(|op| created_version(op) == Some(wanted))?;
    let Request::Put { value, .. } = &put.request else { return None };
    Some(value.clone())
}

/// What a get would have returned just before `version` was created, if the key existed.
fn answer_before(ops: &[Op], version: Version) -> Option<Answer> {
    let older = Version::new(version.get().checked_sub(1)?);
    Some(Answer::Value(value_of(ops, older)?, older))
}

/// A wrong answer of this kind for the operation at `index`, if there is one.
fn wrong_answer(ops: &[Op], index: usize, kind: Mistake) -> Option<Answer> {
    let op = &ops[index];
    let is_read = read_result(op).is_some();
    let mut own_earlier_ops =
        ops[..index].iter().rev().filter(|earlier| earlier.client == op.client);

    match kind {
        Mistake::MissesOwnPut | Mistake::GoesBack if !is_read => None,
        Mistake::MissesOwnPut => {
            let previous_op = own_earlier_ops.next()?;
            answer_before(ops, created_version(previous_op)?)
        }
        Mistake::GoesBack => {
            let (_, last_read) = own_earlier_ops.find_map(read_result)?;
            answer_before(ops, last_read)
        }
        Mistake::OtherValue => answer_with_previous_value(ops, op),
        Mistake::RefusedIsDone => has_lost_to_another_put(ops, op).then_some(Answer::Done),
    }
}

/// The answer of `get` with the value of the version before, if that value is a different one.
fn answer_with_previous_value(ops: &[Op], get: &Op) -> Option<Answer> {
    let (value, version) = read_result(get)?;
    let Answer::Value(previous_value, _) = answer_before(ops, version)? else { return None };
    (previous_value != value).then_some(Answer::Value(previous_value, version))
}

/// Whether `op` is a put that was rejected, while another put with the same version took effect.
fn has_lost_to_another_put(ops: &[Op], op: &Op) -> bool {
    let Request::Put { version, .. } = &op.request else { return false };
    let is_rejected = matches!(&op.returned, Some((_, Answer::Failed(Error::Version))));
    is_rejected && value_of(ops, version.next()).is_some()
}

/// A copy of the run with one wrong answer near its middle.
fn plant(ops: &[Op], kind: Mistake) -> Option<Vec<Op>> {
    let middle = ops.len() / 2;
    let (index, answer) =
        (middle..ops.len()).find_map(|index| Some((index, wrong_answer(ops, index, kind)?)))?;

    let mut planted = ops.to_vec();
    let (_, recorded_answer) = planted[index].returned.as_mut()?;
    *recorded_answer = answer;
    Some(planted)
}

/// Lets this number of clients put and get for a second, and returns their history.
fn record_history(harness: &KvHarness, clients: usize) -> Vec<Op> {
    harness.spawn_clients_and_wait(clients, Duration::from_secs(1), {
        let harness = harness.clone();
        move |me, clerk, done| harness.one_client_put(me as i64, clerk, &["k".to_owned()], done)
    });

    // A single client is never rejected, so add some puts with an old version.
    let clerk = harness.make_clerk();
    for number in 0..3 {
        let _ = harness.put(&clerk, "k", &format!("refused {number}"), Version::new(1));
    }
    harness.log().ops()
}

/// Plants each of the four mistakes in 14 histories, of one to nine clients. Many operations share
/// a virtual time, because the clock stands still while no task sleeps.
#[test]
fn every_planted_violation_is_found() {
    for seed in 1..=14 {
        let clients = [1, 3, 5, 7, 9][seed as usize % 5];
        let judgement = run_test_with_seed("planted", seed, move || {
            let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
            cluster.begin("Test: runs to plant violations into");
            let harness = kv_harness(cluster);
            let ops = record_history(&harness, clients);
            assert_eq!(judge_history(&ops), Legality::Legal);

            for kind in ALL_KINDS {
                let planted = plant(&ops, kind).unwrap_or_else(|| panic!("no place for {kind:?}"));
                let verdict = judge_history(&planted);
                assert_matches!(verdict, Legality::Illegal(_), "{kind:?}");
            }
            harness.cleanup();
        });
        assert!(judgement.passed, "seed {seed}: {}", judgement.text);
    }
}
