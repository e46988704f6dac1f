//! What a server needs from the wrappers that add sessions, or sessions and a clock, to a machine.

use crate::RestoreError;
use crate::extensions::agreement::NewReply;
use crate::extensions::stored::restoration::Restoration;
use crate::extensions::stored::user_types::UserTypes;

/// The functions of the wrapper `M`. A user's own machine has none.
pub struct Wrapper<M: ?Sized> {
    /// Restores a snapshot from the disk or from the leader. Sessions show whether a snapshot holds
    /// the initial state, which a server compares with the one that its program has passed.
    pub(crate) restore: fn(&mut M, &[u8], Restoration) -> Result<(), RestoreError>,
    /// What the servers compare of the last call of `do_op`. `None` after a duplicate.
    pub(crate) take_new_reply: fn(&mut M) -> Option<NewReply>,
    /// The user's own types, which an error message names instead of the wrapper.
    pub(crate) user_types: fn() -> UserTypes,
}
