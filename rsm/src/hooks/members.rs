//! Starts a server of a group whose membership can change (§6 of the Raft paper).

use super::Hooks;
use crate::{Error, Options, Rsm, StateMachine};

impl<M: StateMachine> Rsm<M> {
    /// Like [`start`](Rsm::start), for a group whose members can change: see
    /// [`Raft::start_changing`](raft::Raft::start_changing). Change them through
    /// [`raft`](Rsm::raft).
    ///
    /// # Errors
    /// The same as for [`start`](Rsm::start).
    pub fn start_changing(
        options: Options,
        directory: raft::membership::Directory,
        machine: M,
    ) -> Result<Rsm<M>, Error> {
        let hooks = Hooks::with_directory(&machine, &options, Some(directory))?;
        Rsm::launch(options, machine, hooks)
    }
}
