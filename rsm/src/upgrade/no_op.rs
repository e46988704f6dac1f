//! Log entries that change nothing, which a new leader needs in order to learn what is committed.
//!
//! The log has no special kind of entry for this, so the leader repeats something that every member
//! can read and that has no effect the second time: the *announcement* that activated the group's
//! release (see the [parent module](super)) or, if there is none, the last request.

use super::announce::{newest_command, propose_announcement};
use super::release::Announcement;
use crate::{Rsm, StateMachine, SubmitError};

/// When a no-op entry is wanted.
#[derive(PartialEq, Eq)]
enum Wanted {
    IfTermHasNoEntry,
    Always,
}

impl<M: StateMachine> Rsm<M> {
    /// Tries to append a no-op entry, unless the log already has an entry of this term. A new
    /// leader needs one to learn what is committed (§8). Returns immediately.
    ///
    /// The entry may be a repetition of the last request, so the machine must ignore duplicates, as
    /// those of [`exactly_once`](crate::exactly_once) do.
    ///
    /// Does nothing unless the machine sets [`ANNOUNCES`](StateMachine::ANNOUNCES), because the log
    /// of any other machine has no no-op entries. Submit a read instead, as
    /// [`serve_read`](Rsm::serve_read) does.
    pub fn write_first_entry_of_term(&self) {
        if M::ANNOUNCES {
            self.try_append_no_op(Wanted::IfTermHasNoEntry);
        }
    }

    /// Like [`write_first_entry_of_term`](Rsm::write_first_entry_of_term), even if the term already
    /// has entries.
    #[doc(hidden)]
    pub fn write_empty_entry(&self) {
        if M::ANNOUNCES {
            self.try_append_no_op(Wanted::Always);
        }
    }

    fn try_append_no_op(&self, wanted: Wanted) {
        let raft = self.raft();
        // If the lock is held, its holder is already appending an entry, which is all we need. Do
        // not wait for it: a proposal can run the callbacks of reads, so the holder may be this
        // very task.
        let Some(_proposing) = self.announcer().proposing.try_lock() else { return };
        let (term, last) = raft.inspect(|node| (node.term(), node.last()));
        if wanted == Wanted::IfTermHasNoEntry && last.term == term {
            return;
        }

        // An error can be ignored here, because the caller's client will retry.
        let Ok(release) = self.newest_release() else { return };
        if let Some(release) = release {
            let _ = propose_announcement(raft, term, &Announcement { release, before: Vec::new() });
        } else if let Some(command) = newest_command(raft) {
            // A member may run a build that cannot read announcements, so repeat the last command.
            let _ = raft.propose(command);
        } else {
            self.attempt_in_background(Rsm::announce_in_empty_log);
        }
    }

    /// Appends an announcement to a log that has nothing to repeat.
    fn announce_in_empty_log(&self) -> Result<(), SubmitError> {
        self.announce_first_release()?;
        // That writes nothing if the group's definitions are unchanged, but an entry is needed.
        if newest_command(self.raft()).is_none() { self.announce() } else { Ok(()) }
    }
}
