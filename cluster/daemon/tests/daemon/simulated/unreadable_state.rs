//! A service whose state cannot be restored from a snapshot must keep working from its log.
//!
//! `cluster.add(ids, n)` sends the request `n` through these servers, and `assert_sums` sends one
//! more to a copy of each server's data.

use daemon::App;
use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

use super::fixture::{Program, TINY_LOG, arguments, assert_sums, simulate};

/// What a [`Stepper`] adds to its sum for each request, even for one that only means to read it.
const STEP: u64 = 5;

/// A sum. A request for N > 0 also pads the state to N bytes, and makes it unreadable in a way that
/// the check of its type misses.
#[derive(Serialize, Deserialize)]
struct Stepper(
    /// The sum.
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
const STEPPER: Stepper = Stepper(0, String::new(), Shape::Readable);

impl StateMachine for Stepper {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (bytes, _): (u64, String)) -> u64 {
        let Stepper(sum, padding, shape) = self;
        if bytes > 0 {
            *padding = "x".repeat(bytes as usize);
            *shape = Shape::Unreadable;
        }
        *sum += STEP;
        *sum
    }
}

impl Service for Stepper {
    const NAME: &'static str = "Sum";
}

/// A server reads only the first snapshot of a large state back to check it. The early snapshot of
/// the initial state must not use up that one check.
#[test]
fn a_large_unreadable_state_does_not_replace_the_log() {
    const LARGE_STATE_BYTES: u64 = 17 << 20;
    let program: Program = |line, process| App::plain(STEPPER).run(arguments(line), process);
    simulate(program, |cluster| {
        rsm::internal::allow_skipped_snapshots();
        cluster.start_with(&[1], TINY_LOG);
        cluster.add(&[1], LARGE_STATE_BYTES);
        for _ in 0..5 {
            cluster.add(&[1], 0);
        }
        // One request has enlarged the state, five have filled the log, and one reads the sum.
        assert_sums(cluster, &[1], 7 * STEP);
    });
}
