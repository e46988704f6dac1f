//! Notices that a server of a service with sessions reaches other results than clients have seen.
//!
//! Raft makes all servers execute the same requests, but cannot make them reach the same results. A
//! machine may read a clock, or a new build may have changed what a request does. So the leader
//! appends a *receipt* to each request, which sums up its latest replies:
//!
//! ```text
//!   entry          7                8                      9
//!   log        │ Add 2 │ Take 3, receipt for 7 │ Read, receipt for 8 │
//!   leader         2                2                      2
//!   edited build   2                0            differs: it withdraws
//! ```
//! Every server compares a receipt with its own replies before it executes that entry, also when it
//! replays its log. A reply such as `Done` shows nothing, though. So a server that stops cleanly
//! also leaves a *checkpoint* of its state, which the next build must reach in a
//! [replay](crate::extensions::replay) before it may start.
//!
//! A running server that differs *withdraws*: it executes nothing more, takes no snapshot, answers
//! no client, and hands leadership on. But it still votes and stores entries. If it stopped
//! instead, a nondeterministic machine would cost the leader both its followers, and it could never
//! save the only state that clients have seen. Nor does it ask for the leader's state, because the
//! leader may be the one that is wrong. Only if it lags behind the leader's log does Raft replace
//! its state by a snapshot, as for any follower.
//!
//! **A false alarm is worse than a missed difference**, so whatever may rightly differ is left out.
//! The order of a collection never counts, and floats and JSON count only roughly, in checkpoints.
//! The comparison is thus a safety net with holes, and gets no further rules.
//! docs/services/determinism.md lists the holes, and differences.md the repairs.
//!
//! | file | content |
//! |---|---|
//! | [`outline`] | the hash of a reply or a state |
//! | [`build`] | tells one build of a service from another |
//! | [`receipt`] | a receipt's format in the log, and when two contradict each other |
//! | [`ledger`] | the replies that a server has not compared yet |
//! | [`checkpoint`] | a checkpoint's format, and when a state contradicts it |
//! | [`difference`] | the text of the alarm |
//! | [`handover`] | how a withdrawn leader finds a successor |

mod build;
mod checkpoint;
mod difference;
mod handover;
mod ledger;
mod outline;
mod receipt;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use labrt::fine::AtomicBool;
use labrt::oneshot;
use log::error;
use raft::{Command, Index};

use crate::entry::{Entry, NO_OP};
use crate::exactly_once::Saved;
use crate::extensions::monitoring::Holder;
use crate::extensions::stored::user_types::UserTypes;
use crate::extensions::upgrade::Format;
use crate::service::panics::serialize_reply;
use crate::shared::Shared;
use crate::{MAX_REQUEST_BYTES, Rsm, StateMachine};
use build::BuildId;
pub use checkpoint::{Checkpoint, StateHasher};
pub(crate) use difference::Difference;
use ledger::Ledger;
use outline::Outline;
pub(crate) use receipt::ReplyType;
use receipt::{Receipt, ReplyView};

/// How often a server that stops checks whether its disk and its machine are ready for a
/// checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How long it waits for the disk. That allows for two very slow syncs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A larger request leaves the receipt to the next one, so that no entry exceeds the limit.
const MAX_CARRIER_BYTES: usize = MAX_REQUEST_BYTES - Receipt::BYTES;

/// The reply to a request that a machine has executed for the first time. Duplicates do not count,
/// because their replies may come from a snapshot that another build has written.
#[derive(Debug)]
pub struct NewReply {
    /// `None` if the reply cannot be serialized.
    outline: Option<Outline>,
}

impl NewReply {
    pub(crate) fn of(reply: &impl Saved) -> NewReply {
        NewReply { outline: serialize_reply(|| Outline::of(reply, ReplyView)).flatten() }
    }
}

/// What the server framework knows about a disk, and what to do if results differ.
#[derive(Default, Debug)]
pub struct Checks {
    /// What [`Rsm::checkpoint`] has last returned for this disk. The log must have this entry,
    /// and it must be committed.
    pub checkpoint: Option<Checkpoint>,
    /// Whether it goes on despite a difference.
    pub keeps_serving: bool,
    /// Whether the command `init` may have filled the disk.
    pub may_follow_init: bool,
}

/// Whether the results of one server agree with the receipts in its log, and with its checkpoint.
pub(crate) struct Agreement<M> {
    machine: PhantomData<fn(M)>,
    ledger: labrt::Mutex<Ledger>,
    /// Stays set until the server restarts.
    has_differed: AtomicBool,
    /// Set together with `has_differed`, unless the server only reports differences. The handler of
    /// the RPC in [`handover`] shares it.
    has_withdrawn: Arc<AtomicBool>,
    checks: Checks,
    /// The last entry or snapshot that has changed the machine, or 0 if there is none or that has
    /// failed. The machine's lock guards it.
    changed_at: AtomicU64,
    /// Set by a server that stops cleanly, whose machine must not change any more.
    is_checkpoint_due: AtomicBool,
}

impl<M: StateMachine> Agreement<M> {
    /// Only a service with sessions is compared. The methods test this constant, so that they cost
    /// other machines nothing.
    const HAS_RECEIPTS: bool = M::WRAPPER.is_some();

    pub(crate) fn new(checks: Checks) -> Agreement<M> {
        let build = if Self::HAS_RECEIPTS { BuildId::of::<M>() } else { BuildId(0) };
        Agreement {
            machine: PhantomData,
            ledger: labrt::Mutex::new(Ledger::new(build, UserTypes::of::<M>().reply_type)),
            has_differed: AtomicBool::new(false),
            has_withdrawn: Arc::default(),
            checks,
            changed_at: AtomicU64::new(0),
            is_checkpoint_due: AtomicBool::new(false),
        }
    }

    /// Whether this server must serve no clients, because its results differ.
    #[inline]
    pub(crate) fn has_withdrawn(&self) -> bool {
        Self::HAS_RECEIPTS && self.has_withdrawn.load(Relaxed)
    }

    /// Whether this server has found a difference since it started, even if it keeps serving.
    pub(crate) fn has_differed(&self) -> bool {
        self.has_differed.load(Relaxed)
    }

    /// Adds the RPC method with which a withdrawn leader asks whether this server could replace it.
    pub(crate) fn serve(&self, service: labrpc::Service) -> labrpc::Service {
        if !Self::HAS_RECEIPTS {
            return service;
        }
        handover::serve(service, Arc::clone(&self.has_withdrawn))
    }

    /// Keeps a hash of the reply to the entry at `index`, which `machine` has just executed.
    ///
    /// Until this build's release is active, its servers may disagree on new fields of the state,
    /// and so on new fields of a reply. It then only compares the reply with the receipts of the
    /// active build, and writes none for it.
    #[inline]
    pub(crate) fn record_reply(&self, machine: &mut M, index: Index, format: &Format<M>) {
        let Some(wrapper) = M::WRAPPER else { return };
        let Some(reply) = (wrapper.take_new_reply)(machine) else { return };
        let is_active = format.is_own_release_active();
        let index = index.get();
        let mut ledger = self.ledger.lock_briefly();
        let Some(outline) = reply.outline else { return ledger.write_no_receipt_through(index) };
        ledger.record(index, outline);
        if !is_active {
            ledger.write_no_receipt_through(index);
        }
    }

    /// Compares the receipt in a committed entry, if it has one. Returns only the first difference
    /// of this server, which the caller must report.
    #[inline]
    pub(crate) fn compare_receipt(&self, entry: Entry) -> Option<Difference> {
        if !Self::HAS_RECEIPTS {
            return None;
        }
        let receipt = Receipt::find_in(entry)?;
        let differs = self.ledger.lock_briefly().settle(&receipt);
        (differs && !self.has_differed.load(Relaxed))
            .then_some(Difference::Replies { first: receipt.first, last: receipt.last })
    }

    /// The index of the checkpoint, if another build has left it.
    pub(crate) fn checkpoint_of_another_build(&self) -> Option<Index> {
        let checkpoint = self.checks.checkpoint.as_ref().filter(|_| Self::HAS_RECEIPTS)?;
        (!checkpoint.is_of_build::<M>()).then(|| Index::new(checkpoint.index()))
    }

    /// Compares `machine`, which has just executed the entry at `index`, if that is the entry of
    /// the checkpoint.
    pub(crate) fn compare_state(&self, machine: &M, index: Index) -> Option<Difference> {
        let checkpoint = self.checks.checkpoint.as_ref()?;
        let differs = checkpoint.index() == index.get() && checkpoint.is_contradicted_by(machine);
        differs.then_some(Difference::State { last: index.get() })
    }

    /// Logs the `alarm` about a difference if this server may serve despite it, and otherwise
    /// returns it as the error.
    #[cold]
    pub(crate) fn tolerate(&self, alarm: String) -> Result<(), String> {
        if !self.checks.keeps_serving {
            return Err(alarm);
        }
        error!(target: "rsm", "{alarm}. It keeps serving, as it was told to");
        self.has_differed.store(true, Relaxed);
        Ok(())
    }

    /// Whether the server is stopping cleanly, and must execute nothing more.
    #[inline]
    pub(crate) fn is_checkpoint_due(&self) -> bool {
        Self::HAS_RECEIPTS && self.is_checkpoint_due.load(SeqCst)
    }

    /// Notes that the entry or the snapshot at `index` has changed the machine, under its lock.
    #[inline]
    pub(crate) fn record_change(&self, holder: Holder, index: Index) {
        if !Self::HAS_RECEIPTS {
            return;
        }
        self.changed_at.store(index.get(), Relaxed);

        let may_differ = self.has_differed.load(Relaxed) || self.checks.keeps_serving;
        if may_differ && matches!(holder, Holder::Restore) {
            error!(
                target: "rsm",
                "the leader's snapshot up to entry {index} has replaced this server's state, \
                 because it lagged behind. It no longer has its own results, so don't choose it as \
                 the server whose state you keep"
            );
        }
    }

    /// Notes that the machine is half changed, and so unfit for a checkpoint.
    pub(crate) fn note_failed_change(&self) {
        self.changed_at.store(0, Relaxed);
    }

    /// Forgets all replies, because a snapshot leaves a gap after them.
    pub(crate) fn forget_replies(&self) {
        self.ledger.lock_briefly().clear();
    }

    /// Appends a receipt to the leader's `command`, if there are replies that have none yet.
    /// Returns whether it has.
    #[inline]
    pub(crate) fn append_receipt(&self, command: &mut Vec<u8>) -> bool {
        if !Self::HAS_RECEIPTS || command.len() > MAX_CARRIER_BYTES {
            return false;
        }
        let Some(receipt) = self.ledger.lock_briefly().issue_receipt() else { return false };
        receipt.append_to(command);
        true
    }
}

impl<M: StateMachine> Shared<M> {
    /// Compares the receipt in a committed entry, if it has one, and withdraws if it differs.
    #[inline]
    pub(crate) fn compare_receipt(self: &Arc<Self>, entry: Entry) {
        if let Some(difference) = self.agreement.compare_receipt(entry) {
            self.withdraw(difference);
        }
    }

    /// Logs a difference, and gives up leadership. In a simulation, it fails the run instead.
    #[cold]
    fn withdraw(self: &Arc<Self>, difference: Difference) {
        let suspects: Vec<(Index, Command)> = self.raft.inspect(|node| {
            let entries = node.entries().filter(|(index, _)| difference.has_suspect(*index));
            entries.map(|(index, entry)| (index, entry.command.clone())).collect()
        });
        let log = Vec::from_iter(suspects.iter().map(|(index, command)| (*index, command)));
        let Err(alarm) = self.agreement.tolerate(difference.describe::<M>(&log)) else { return };
        if let Some(policy) = labrt::sim::local::<WithdrawalPolicy>() {
            assert!(policy.allows_withdrawals.load(Relaxed), "{alarm}");
        }

        // The log comes first, because an operator may stop the server as soon as it is not ready.
        error!(target: "rsm", "{alarm}. It has withdrawn: it still votes, but serves no clients");
        self.agreement.has_withdrawn.store(true, Relaxed);
        self.agreement.has_differed.store(true, Relaxed);
        handover::keep_handing_over(self);
    }

    /// Lets the reader execute nothing more, and waits until the disk has all that it may have
    /// executed. A busy server often executes an entry before it has saved it, but the next build
    /// must find the entry of the checkpoint in its log.
    pub(crate) fn prepare_checkpoint(&self) {
        if !Agreement::<M>::HAS_RECEIPTS {
            return;
        }
        self.agreement.is_checkpoint_due.store(true, SeqCst);

        let delivered = self.raft.inspect(|node| node.applied());
        let deadline = labrt::now() + SAVE_TIMEOUT;
        while self.raft.inspect(|node| node.durable_last() < delivered)
            && !self.raft.state().is_stopped()
            && labrt::now() < deadline
        {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// The checkpoint of a server that has stopped, or `None` if the previous one should stay.
    /// This visits the whole state. It waits for a busy machine at most for a request's timeout.
    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        if !Agreement::<M>::HAS_RECEIPTS {
            return None;
        }

        let deadline = labrt::now() + self.timeout();
        let machine = loop {
            match self.machine.try_lock() {
                Some(machine) => break machine,
                None if labrt::now() > deadline => return None,
                None => labrt::sleep(POLL_INTERVAL),
            }
        };

        let agreement = &self.agreement;
        let index = agreement.changed_at.load(Relaxed);
        let previous = agreement.checks.checkpoint.as_ref().map_or(0, Checkpoint::index);
        if index == 0 || index < previous || agreement.has_withdrawn() {
            return None;
        }

        // Snapshots lack the new fields of a release that is not active, so no replay could
        // reproduce them.
        if !self.format.is_own_release_active() {
            return None;
        }
        Checkpoint::of(&*machine, index)
    }

    /// Logs the receipt for a leader's last replies in a no-op, before it hands over.
    pub(crate) fn write_last_receipt(&self) {
        let status = self.raft.state();
        let may_vouch = status.is_leader() && !self.agreement.has_withdrawn();
        let mut command = NO_OP.to_vec();
        if !may_vouch || !self.agreement.append_receipt(&mut command) {
            return;
        }
        let Ok(index) = self.append_own_entry(status.term, command) else { return };

        // A handover replicates the entry. A server that is alone would stop before it is saved.
        if self.raft.other_members().is_empty() {
            let (sender, executed) = oneshot::channel();
            self.when_executed(index, move |_| _ = sender.send(()));
            let _ = executed.recv_timeout(self.timeout());
        }
    }
}

impl<M: StateMachine> Rsm<M> {
    /// Whether this server has [withdrawn](crate::exactly_once#servers-that-differ), because its
    /// results differ. It then executes nothing until it restarts, but if it lags behind, the
    /// leader's snapshot still replaces its state. Only a service with sessions ever withdraws.
    pub fn has_withdrawn(&self) -> bool {
        self.shared.agreement.has_withdrawn()
    }
}

/// Lets the servers of the current simulation withdraw as real ones do, instead of failing the run.
/// It is for tests of that behaviour.
pub fn allow_withdrawals() {
    if let Some(policy) = labrt::sim::local::<WithdrawalPolicy>() {
        policy.allows_withdrawals.store(true, Relaxed);
    }
}

/// How one simulation treats a difference. By default, it fails the run.
#[derive(Default)]
struct WithdrawalPolicy {
    allows_withdrawals: AtomicBool,
}
