//! The changes that rival controllers make. A test names a kind of change in advance, and computes
//! the configuration when its turn has come, wherever the shard is by then.

use shardkv::ShardConfig;

use crate::extra::move_fixture::{Edit, GIDS, MOVING_SHARD, MoveFixture};

/// The kinds of changes that the controllers make.
#[derive(Clone, Copy)]
pub enum ChangeKind {
    /// The moving shard goes to the next group in the ring 1, 2, 3, 1, …
    Forward,
    /// It goes to the previous group in that ring.
    Backward,
    /// Two shards swap their groups. They must have different ones, so no other move may precede.
    Swap,
    /// Only the number of the configuration changes.
    Idle,
    /// This group joins or leaves without a shard.
    ToggleMember(u64),
    /// The seed chooses the members and the owners. The ring needs all of [`GIDS`] as members, so
    /// `Forward` and `Backward` cannot follow this kind.
    Random,
}

impl ChangeKind {
    /// The configuration that follows the current one by such a change.
    pub fn next_config(self, fixture: &MoveFixture) -> ShardConfig {
        let edit = match self {
            ChangeKind::Forward => move_along_ring(fixture, 1),
            ChangeKind::Backward => move_along_ring(fixture, GIDS.len() - 1),
            ChangeKind::Swap => return fixture.config_after_swap(),
            ChangeKind::Idle => move_along_ring(fixture, 0),
            ChangeKind::ToggleMember(gid) if fixture.has_group(gid) => Edit::leave(gid),
            ChangeKind::ToggleMember(gid) => Edit::join(gid),
            ChangeKind::Random => fixture.random_edit(),
        };
        fixture.next_config(&edit)
    }
}

/// Gives the moving shard to the group that comes `steps` places after its owner in [`GIDS`].
fn move_along_ring(fixture: &MoveFixture, steps: usize) -> Edit {
    // The groups are numbered from 1.
    let position = fixture.owner_of(MOVING_SHARD) as usize - 1;
    Edit::default().with_move(MOVING_SHARD, GIDS[(position + steps) % GIDS.len()])
}
