//! Keeps the requests of completed moves, so that a test can deliver them again much later.
//!
//! A network may do the same, and so may a controller that was cut off. A group must recognise such
//! a request by its configuration number. Otherwise a late Install overwrites newer values, and a
//! late Freeze or Delete takes away a shard that has come back in the meantime.
//!
//! The requests are kept as bytes, so this works for whichever RPCs a solution has defined.

use shardkv::ConfigNum;

use super::move_fixture::{MoveFixture, REQUEST_TIME, sample};
use crate::proxy::Call;

/// The requests that the fixture's controller has sent to groups, for each recorded move.
#[derive(Default)]
pub struct OldRequests {
    /// The earliest move comes first.
    moves: Vec<RecordedMove>,
}

struct RecordedMove {
    config_num: ConfigNum,
    calls: Vec<Call>,
}

/// Names a request relative to the latest move. After a further move, the same position therefore
/// means the corresponding request of the next move, which is then just as old.
#[derive(Clone, Copy)]
pub struct Position {
    /// 0 for the latest move.
    moves_ago: usize,
    /// The index among the requests of that move.
    index: usize,
}

impl OldRequests {
    /// Moves the shard back and forth `count` times, and keeps the requests.
    pub fn from_moves(fixture: &MoveFixture, count: usize) -> OldRequests {
        let mut requests = OldRequests::default();
        for _ in 0..count {
            requests.move_and_record(fixture);
        }
        requests
    }

    /// Moves the shard once more, and keeps the requests.
    pub fn move_and_record(&mut self, fixture: &MoveFixture) {
        fixture.move_shard();
        self.record_last_move(fixture);
    }

    /// Keeps the requests of the move that the fixture's controller has just completed.
    pub fn record_last_move(&mut self, fixture: &MoveFixture) {
        let mut calls = fixture.mover.proxy.counted_calls();
        calls.retain(Call::is_to_group);
        self.moves.push(RecordedMove { config_num: fixture.config().num(), calls });
    }

    /// Lists the requests of the last `count` moves, the latest move first, or a sample of them.
    pub fn of_last_moves(&self, count: usize) -> Vec<Position> {
        let mut positions = Vec::new();
        for (moves_ago, recorded) in self.moves.iter().rev().take(count).enumerate() {
            positions.extend((0..recorded.calls.len()).map(|index| Position { moves_ago, index }));
        }
        sample(positions)
    }

    /// Delivers a request again, to the present leader of its group.
    pub fn resend(&self, fixture: &MoveFixture, position: Position) {
        self.resend_as(fixture, position, "was sent again");
    }

    /// Like [`resend`](Self::resend). A report will say that the request came after `event`.
    pub fn resend_after(&self, fixture: &MoveFixture, position: Position, event: &str) {
        self.resend_as(fixture, position, &format!("was sent again after {event}"));
    }

    fn resend_as(&self, fixture: &MoveFixture, position: Position, description: &str) {
        let latest = self.moves.len() - 1;
        let RecordedMove { config_num, calls } = &self.moves[latest - position.moves_ago];
        // This move may have needed fewer requests than the one for which the position was listed.
        let Some(call) = calls.get(position.index) else { return };

        fixture.describe(format!("{call} of configuration {config_num} {description}"));
        fixture.deliver_copy(call, fixture.wait_for_leader(call.server.group), REQUEST_TIME);
    }
}
