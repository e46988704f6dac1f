//! Tells a shard that is lost from one that is merely not served.
//!
//! A clerk sees no difference, because it gets `ErrWrongGroup` for ever in both cases. But only the
//! loss of acknowledged writes violates safety, so the fixture searches the states of all servers
//! for the shard's main key before it reports such a clerk.

use kvapi::Error;
use shardkv::ShardId;

use super::{MOVING_SHARD, MoveFixture, main_key, staying_shard};
use crate::extra::marker::any_contains;
use crate::harness::FIRST_GID;
use crate::proxy::{Proxy, STORE_SERVER};

impl MoveFixture {
    /// Tells the witness if a group has rejected `caller`, and no server has the moving shard.
    pub(super) fn note_if_shard_is_lost(&self, caller: &Proxy) {
        let last_error = caller.recent_calls().reply.and_then(|reply| reply.error);
        if last_error != Some(Error::WrongGroup) {
            return;
        }
        let Some(states) = self.all_machine_states() else { return };

        // A solution may encode its keys beyond recognition, so look for one that stays, too.
        let are_keys_visible = any_contains(&states, &main_key(staying_shard(FIRST_GID)));
        let key = main_key(MOVING_SHARD);
        if are_keys_visible && !any_contains(&states, &key) {
            self.witness.record_lost_shard(ShardId::of_key(&key));
        }
    }

    /// A snapshot of every server of every group. `None` if one of them cannot be asked.
    fn all_machine_states(&self) -> Option<Vec<Vec<u8>>> {
        let mut states = Vec::new();
        for group in self.cluster().groups() {
            if group.gid() == STORE_SERVER.group {
                continue;
            }
            if !(0..group.n()).all(|server| group.is_responsive(server)) {
                return None;
            }
            states.extend(self.machine_states(group.gid()));
        }
        Some(states)
    }
}
