//! Executes a saved log before any leader has said how much of it is committed.
//!
//! A server that starts with a new build replays its log up to the
//! [checkpoint](crate::extensions::agreement) of the previous one, and refuses to start if its
//! results differ. It cannot leave that to its reader, because a leader's snapshot might replace
//! the log first.
//!
//! A server program's command `restore` replays a whole backup for the same comparison, and to turn
//! it into the first snapshot of a new group. `init` does that with an empty disk.

use std::sync::Arc;

use labrt::Persister;
use raft::consensus::{Member, MemberKind};
use raft::membership::Directory;
use raft::{Command, Index, Raft, ServerId, offline};

use crate::entry::Entry;
use crate::extensions::agreement::{Agreement, Checks};
use crate::extensions::monitoring::Holder;
use crate::extensions::stored::restoration::{Occasion, reset_unstored_fields};
use crate::extensions::upgrade::Format;
use crate::panics::guarded;
use crate::{Error, RestoreError, StateMachine};

/// Commands with their indexes, in the order of the log.
pub(crate) type Log<'a> = [(Index, &'a Command)];

/// Replays the `log` after the machine's snapshot up to the checkpoint, if another build has left
/// one there. Returns the index of the last entry that it has executed, or 0.
pub(crate) fn reach_checkpoint<M: StateMachine>(
    machine: &mut M,
    log: &Log,
    format: &Format<M>,
    agreement: &Agreement<M>,
) -> Result<Index, String> {
    let Some(last) = agreement.checkpoint_of_another_build() else { return Ok(Index::ZERO) };
    let Some(position) = log.iter().position(|(index, _)| *index == last) else {
        return Ok(Index::ZERO); // a snapshot has replaced that entry
    };

    log::info!(target: "rsm", "this build is new, so it first replays the log up to entry {last}");
    execute_all(machine, &log[..=position], format, agreement)?;
    agreement.record_change(Holder::Request, last);
    Ok(last)
}

/// Executes every entry of `log`, and compares the results with its receipts and the checkpoint.
fn execute_all<M: StateMachine>(
    machine: &mut M,
    log: &Log,
    format: &Format<M>,
    agreement: &Agreement<M>,
) -> Result<(), String> {
    for &(index, command) in log {
        let entry = Entry::of::<M>(command);
        if let Some(difference) = agreement.compare_receipt(entry) {
            agreement.tolerate(difference.describe::<M>(log))?;
        }

        guarded(|| entry.execute(machine, index, None, format, agreement).map(drop))
            .flatten()
            .map_err(|problem| {
                format!(
                    "this build cannot execute entry {index}: {problem}. The data is intact: run \
                     the build that wrote it"
                )
            })?;

        if let Some(difference) = agreement.compare_state(machine, index) {
            agreement.tolerate(difference.describe::<M>(log))?;
        }
    }
    Ok(())
}

/// A machine that has executed the whole log of a disk.
pub struct Replay<M: StateMachine> {
    format: Format<M>,
    machine: M,
}

impl<M: StateMachine> Replay<M> {
    /// Executes every entry on `disk`, committed or not, and compares the results as a server does.
    /// `disk` is modified, so pass a copy, and [`check`](crate::check) the original first. An empty
    /// disk yields the machine's initial state, with this build's release active.
    ///
    /// # Errors
    /// The same as for [`Rsm::start`]. It also fails if an entry cannot be executed, or if the
    /// results differ and `checks` does not allow that.
    pub fn run(disk: Persister, mut machine: M, checks: Checks) -> Result<Replay<M>, Error> {
        let format = Format::new();
        if disk.raft_state_size() == 0 {
            if let Some(announcement) = format.first_announcement().map_err(RestoreError::from)? {
                let activated = guarded(|| format.activate(&mut machine, &announcement));
                activated.flatten().map_err(raft::Error::Unreadable)?;
            }
            return Ok(Replay { format, machine });
        }

        match raft::read_snapshot(&disk)? {
            Some(snapshot) => format.restore(&mut machine, &snapshot, Occasion::AfterCheck)?,
            None => reset_unstored_fields(&mut machine).map_err(Error::InitialState)?,
        }
        let agreement = Agreement::new(checks);
        with_log(disk, |log| execute_all(&mut machine, log, &format, &agreement))?;
        Ok(Replay { format, machine })
    }

    /// Applies `change` to the machine, and returns the snapshot from which a new group can start.
    ///
    /// # Errors
    /// If that snapshot could not be read back, because the group will have nothing else.
    pub fn into_snapshot(mut self, change: impl FnOnce(&mut M)) -> Result<Vec<u8>, Error> {
        change(&mut self.machine);
        for value in self.machine.stored_values() {
            value.check_value(labgob::NO_LIMIT).map_err(RestoreError::from)?;
        }
        Ok(self.format.layout().snapshot(&self.machine).map_err(RestoreError::from)?)
    }
}

/// Calls `use_log` with the commands on a disk that its snapshot does not cover.
///
/// After a crash, the log on a disk may overlap its snapshot. Raft reconciles the two when it
/// starts, so this function starts a one-server group for a moment.
fn with_log(
    persister: Persister,
    use_log: impl FnOnce(&Log) -> Result<(), String>,
) -> Result<(), raft::Error> {
    let member = Member { id: ServerId::new(0), kind: MemberKind::Voter, address: String::new() };
    let directory = Directory { first: vec![member], connect: Arc::new(|_| Vec::new()) };
    offline::begin_group(&persister, offline::Basis::Disk)?;
    offline::replace_members(&persister, &directory.first)?;

    let options = raft::Options { peers: Vec::new(), me: 0, persister, tuning: Default::default() };
    let (raft, _applied) =
        Raft::start_changing(options, directory, |log| use_log(&Vec::from_iter(log)))?;
    raft.kill();
    Ok(())
}
