//! A service whose state cannot be restored from a snapshot must keep working from its log.
//!
//! The command `init` saves a snapshot before a cluster begins. For the machine in this file,
//! restoring that snapshot would lose data. `cluster.add(ids, n)` sends the request `n` through
//! these servers, and `assert_sums` sends one more to a copy of each server's data.

use daemon::App;
use rsm::exactly_once::Service;
use rsm::{StateMachine, exactly_once};
use serde::{Deserialize, Serialize};

use super::fixture::{ALL, Program, TINY_LOG, arguments, assert_sums, restart, simulate};

/// What a [`Stepper`] adds to its sum for each request, even for one that only means to read it.
const STEP: u64 = 5;

/// A sum that no snapshot can restore, because its step is not stored. A request for N > 0 also
/// pads the state to N bytes, and makes it unreadable in a way that the check of its type misses.
#[derive(Serialize, Deserialize)]
struct Stepper(
    /// The sum.
    u64,
    /// The step.
    #[serde(skip)]
    u64,
    /// The padding.
    String,
    /// Whether the state can be read back.
    Shape,
);

#[derive(Serialize, Deserialize)]
enum Shape {
    Readable,
    #[serde(skip_deserializing)]
    Unreadable,
}

/// The initial state.
const STEPPER: Stepper = Stepper(0, STEP, String::new(), Shape::Readable);

impl StateMachine for Stepper {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (bytes, _): (u64, String)) -> u64 {
        let Stepper(sum, step, padding, shape) = self;
        if bytes > 0 {
            *padding = "x".repeat(bytes as usize);
            *shape = Shape::Unreadable;
        }
        *sum += *step;
        *sum
    }

    fn discard(&mut self) {
        let Stepper(_, step, ..) = self;
        *step = 0;
    }
}

impl Service for Stepper {
    const NAME: &'static str = "Sum";
}

/// Such a program works until its log is full, which that of a small service never is.
#[test]
fn a_state_that_no_snapshot_restores_is_still_rebuilt_from_the_log() {
    let program: Program = |line, process| App::plain(STEPPER).run(arguments(line), process);
    simulate(program, |cluster| {
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 0), STEP);
        cluster.replace(3, 4, &[1, 2]);
        restart(cluster, 1, ALL);
        restart(cluster, 2, ALL);
        assert_eq!(cluster.add(&[1, 2, 4], 0), 2 * STEP);
        assert_sums(cluster, &[1, 2, 4], 3 * STEP);
    });
}

/// A server reads only the first snapshot of a large state back to check it. The early snapshot of
/// the initial state must not use up that one check.
#[test]
fn a_large_unreadable_state_does_not_replace_the_log() {
    const LARGE_STATE_BYTES: u64 = 17 << 20;
    let program: Program = |line, process| App::plain(STEPPER).run(arguments(line), process);
    simulate(program, |cluster| {
        exactly_once::allow_skipped_snapshots();
        cluster.start_with(&[1], TINY_LOG);
        cluster.add(&[1], LARGE_STATE_BYTES);
        for _ in 0..5 {
            cluster.add(&[1], 0);
        }
        // One request has enlarged the state, five have filled the log, and one reads the sum.
        assert_sums(cluster, &[1], 7 * STEP);
    });
}
