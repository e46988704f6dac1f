//! The part of Raft that blocks: RPCs, the clock, the disk and the service, around the pure
//! [`consensus`](crate::consensus).
//!
//! ```text
//!   propose()   snapshot()      RPC handlers       replies to our calls      ticker
//!       └───────────┴────────────────┴──────────────────────┴──────────────────┘
//!                                    │  Event
//!                                    ▼
//!                   one lock:  Node::step ──▶ Effects ──▶ apply_effects
//!                                                           │ 1. save      (Persister)
//!                                                           │ 2. messages  (the reply is an event)
//!                                                           │ 3. apply     (the apply channel)
//!                                                           ▼
//!                                                        the service
//! ```
//! If the disk writes without delay, the step writes to it while it holds the lock. Any other disk
//! is written by a separate task without the lock (`saving`). In both cases the state that a
//! message shows is saved before the message is sent. Entries are delivered in the order in which
//! they were committed. The apply channel has no capacity limit, so Raft never waits for the
//! service. The service may call every method from the task that receives from the channel.

mod apply_effects;
mod calls;
mod contradiction;
mod delivery;
mod directory;
mod handlers;
mod members;
mod methods;
mod own_snapshots;
mod parts;
mod peer;
mod persistence;
mod reads;
mod saving;
mod shared;
mod status;
mod stopped;
mod ticker;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use labrpc::{ClientEnd, Service};
use labrt::channel::{Receiver, RecvTimeoutError};
use labrt::{Condvar, Persister, Write, WriteError, oneshot};

use crate::apply_msg::ApplyMsg;
use crate::consensus::{
    Config, Event, Member, Members, Node, ProposeRejected, ReadError, Rules, Servers,
    TransferRejected,
};
use crate::events;
use crate::marks::{self, DiskMark};
use crate::observers::Observers;
use crate::status::Status;
use crate::timing::{Time, Timing};
use crate::types::{Command, Index, ServerId, Term};

use calls::{Calls, LastAppend};
use delivery::Delivery;
use directory::Known;
pub use directory::{Connect, Directory};
pub use members::{Change, ChangeError};
pub use methods::{
    AppendEntries, ChangeMembers, InstallSnapshot, ListMembers, RequestVote, TimeoutNow,
};
use persistence::Loaded;
pub use persistence::{CorruptState, SavedHeader, read_log, read_snapshot};
use reads::{Ended, Reads};
use saving::Saving;
use shared::{Contradictions, OwnSnapshots, Shared, State, rng};
use status::{AtomicStatus, status_of};
pub use stopped::{begin_era, begin_group, begin_group_with, is_settled, replace_members};

/// The parts of a Raft server.
#[derive(Debug)]
pub struct Options {
    /// Ends to all servers of the group, this one included, in the same order everywhere.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    pub persister: Persister,
    /// Intervals, rules and limits. All servers of the group need the same ones.
    pub tuning: Tuning,
}

/// The settings that may differ between groups: intervals, rules and limits.
///
/// With the default, an election starts after 300 to 600 ms without a message from the leader, and
/// the rules keep a group available while some of its servers are cut off or slow. The default
/// suits servers whose messages to each other take up to 250 ms. On longer links there is never a
/// leader: use [`for_links_of`](Tuning::for_links_of).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tuning {
    /// The intervals. [`Raft::start`] rejects intervals that do not fit together.
    pub timing: Timing,
    /// The rules in force that go beyond the paper.
    pub rules: Rules,
    /// A leader rejects proposals while this many of its entries are not committed…
    pub max_uncommitted_entries: usize,
    /// … or while its uncommitted commands have this many bytes. A single command is accepted
    /// whatever its size.
    pub max_uncommitted_bytes: usize,
}

impl Tuning {
    /// The rules of the paper's Figure 2 alone.
    pub fn paper() -> Tuning {
        Tuning { rules: Rules::PAPER, ..Tuning::default() }
    }

    /// Intervals for links on which a message takes up to `one_way`. A heartbeat and its answer
    /// need this time each, and a lost heartbeat must not start an election.
    ///
    /// `one_way` must be less than a second: the clerks of the services wait 2 s for one server,
    /// and a write takes two messages.
    pub fn for_links_of(one_way: Duration) -> Tuning {
        let millis = u64::try_from(one_way.as_millis()).unwrap_or(u64::MAX / 64);
        let standard = Timing::default();
        let round_trip = millis.saturating_mul(2);
        let election_min = standard.election_min.saturating_add(round_trip.saturating_mul(3));
        let timing = Timing {
            heartbeat: standard.heartbeat.max(millis),
            election_min,
            election_max: election_min.saturating_mul(2),
            resend: standard.resend.saturating_add(round_trip.saturating_mul(2)),
            resend_snapshot: standard.resend_snapshot.saturating_add(round_trip.saturating_mul(2)),
            ..standard
        };
        Tuning { timing, ..Tuning::default() }
    }

    fn config(self, id: ServerId, servers: u32) -> Config {
        let Tuning { timing, rules, max_uncommitted_entries, max_uncommitted_bytes } = self;
        Config {
            timing,
            rules,
            max_uncommitted_entries,
            max_uncommitted_bytes,
            delayed_saves: true,
            ..Config::new(id, servers)
        }
    }
}

impl Default for Tuning {
    fn default() -> Tuning {
        let Config { timing, rules, max_uncommitted_entries, max_uncommitted_bytes, .. } =
            Config::new(ServerId::new(0), 1);
        Tuning { timing, rules, max_uncommitted_entries, max_uncommitted_bytes }
    }
}

/// Why a server could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The disk does not contain the state of a Raft server, or not a state that this server can
    /// have saved. Nothing was overwritten.
    #[error("{0}")]
    Corrupt(#[from] CorruptState),
    /// The saved state is valid, but the disk cannot be written.
    #[error("cannot write to the disk: {0}")]
    Disk(#[from] WriteError),
    /// The saved state is valid, but the service cannot read the log.
    #[error("{0}")]
    Unreadable(String),
    /// `me` is not an index of `peers`.
    #[error("server {me} is not one of {peers} peers: count from 0")]
    NotAMember { me: usize, peers: usize },
}

/// The position of a proposal. Another command may be committed there instead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Proposed {
    /// The index of the command, if it is ever committed.
    pub index: Index,
    pub term: Term,
}

/// The reason why a proposal was rejected. The command was not added to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// This server is not the leader: ask another one.
    #[error("this server is not the leader: ask another one")]
    NotLeader,
    /// This server was killed: ask another one.
    #[error("this server was shut down: ask another one")]
    ShutDown,
    /// This leader has as many uncommitted entries as its limits allow
    /// ([`Config::max_uncommitted_entries`](crate::consensus::Config::max_uncommitted_entries)).
    /// Try again later, or ask another server: this one may have lost its majority.
    #[error("the leader has too many uncommitted entries: try again later")]
    Overloaded,
    /// This leader transfers its leadership. Ask another server, or this one again if the transfer
    /// fails.
    #[error("the leader is transferring its leadership: ask another server")]
    Transferring,
    /// The command begins like an entry that changes the members. No encoded value does.
    #[error("the command begins like a change of the members: it cannot be proposed")]
    Reserved,
}

/// Why leadership was not handed over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// Nothing was tried.
    #[error(transparent)]
    Rejected(#[from] TransferRejected),
    /// No other server has become leader in time. If this server still leads, it accepts proposals
    /// again.
    #[error("{0} did not take over in time")]
    TimedOut(ServerId),
}

/// One Raft server. Clones are handles to the same server.
#[derive(Clone)]
pub struct Raft {
    shared: Arc<Shared>,
}

impl Raft {
    /// Starts a server from the state on its disk. Returns quickly; the work is done by tasks of
    /// the caller's node.
    ///
    /// The receiver gets committed commands and installed snapshots, in the order of the log. It
    /// may be slow: Raft does not wait for it. It disconnects when the server is killed.
    ///
    /// After a restart, all entries from index 1 are delivered again. If there is a snapshot on the
    /// disk, the service loads it itself, and only the entries after it are delivered. If a power
    /// cut has interrupted the write of the last log record, the record is dropped: its write never
    /// returned.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the saved state is damaged. The server never starts with an empty
    /// state instead. The other variants of [`Error`] describe their own causes.
    pub fn start(options: Options) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        Raft::start_if(options, |_| Ok(()))
    }

    /// [`start`](Raft::start), if the service can read the commands in its log. `check` gets them
    /// in order, before anything is written.
    ///
    /// # Errors
    /// [`Error::Unreadable`] with the error of `check`, and those of [`start`](Raft::start).
    pub fn start_if(
        options: Options,
        check: impl FnOnce(&mut dyn Iterator<Item = &Command>) -> Result<(), String>,
    ) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        Raft::start_with(options, None, check)
    }

    /// [`start_if`](Raft::start_if) for a group whose members can change (§6). `me` is the id of
    /// this server, and `peers` stays empty: `directory` returns the client ends.
    ///
    /// Entries that change the members are not delivered, so the indexes on the apply channel have
    /// gaps.
    ///
    /// # Errors
    /// Those of [`start_if`](Raft::start_if).
    pub fn start_changing(
        options: Options,
        directory: Directory,
        check: impl FnOnce(&mut dyn Iterator<Item = &Command>) -> Result<(), String>,
    ) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        Raft::start_with(options, Some(directory), check)
    }

    fn start_with(
        options: Options,
        directory: Option<Directory>,
        check: impl FnOnce(&mut dyn Iterator<Item = &Command>) -> Result<(), String>,
    ) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        let mut check = Some(check);
        Raft::launch(options, directory, &mut |commands| {
            check.take().map_or(Ok(()), |check| check(commands))
        })
    }

    /// Compiled once for all services.
    fn launch(
        options: Options,
        directory: Option<Directory>,
        check: &mut dyn FnMut(&mut dyn Iterator<Item = &Command>) -> Result<(), String>,
    ) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        let Options { peers, me, persister, tuning } = options;
        let most = if directory.is_some() { Servers::MOST as usize } else { peers.len() };
        let id = match u32::try_from(me) {
            Ok(id) if me < most => ServerId::new(id),
            _ => return Err(Error::NotAMember { me, peers: most }),
        };
        marks::declare();
        let Loaded { saved, torn, records } = persistence::load(&persister)?;
        let commands = saved.entries.iter().map(|entry| &entry.command);
        let for_service =
            |command: &&Command| directory.is_none() || Member::decode(command).is_none();
        check(&mut commands.filter(for_service)).map_err(Error::Unreadable)?;
        let whole = saved.entries.len();
        let members = directory.as_ref().map(|directory| Members::of(&directory.first));
        let servers = members.map_or(peers.len(), |members| members.voters.len() as usize);
        let servers = u32::try_from(servers).unwrap_or(u32::MAX);
        let config = Config { members, ..tuning.config(id, servers) };
        let mut node =
            Node::restore(config, saved, Time::ZERO, &mut rng).map_err(CorruptState::from)?;
        if persister.release_snapshot() {
            drop(node.release_snapshot());
        }
        if torn {
            DiskMark::TornWrite.reach();
            events::dropped_torn_record(&labrt::Node::current(), id);
            persister.write(Write { keep_records: Some(whole), ..Write::default() })?;
        }
        let home = labrt::Node::current();
        let observers = Observers::of(&home, &node);
        let (delivery, applied) = Delivery::new();
        let status = AtomicStatus::new(status_of(&node));
        let mut state = State {
            node,
            killed: false,
            ticker_wakes: Time::ZERO,
            delivery: Some(delivery),
            on_new_term: None,
            reads: Reads::default(),
            handover: None,
            saving: Saving::default(),
            own_snapshots: OwnSnapshots::default(),
            lacks_room: false,
            contradictions: Contradictions::default(),
            peers: peers.into_iter().map(Some).collect(),
            known: directory.map(Known::new),
            calls: vec![Calls::default(); most],
            last_append: LastAppend::default(),
            failed_calls: Vec::new(),
            records,
            observers,
        };
        state.connect();
        let shared = Arc::new(Shared {
            me: id,
            home,
            servers: most,
            persister,
            state: labrt::Mutex::new(state),
            unsaved_log_bytes: AtomicUsize::new(0),
            saves_snapshot: AtomicBool::new(false),
            parts: Arc::default(),
            status,
            tick_earlier: Condvar::new(),
            to_save: Condvar::new(),
            snapshot_saved: Condvar::new(),
            started: labrt::now(),
        });
        let ticking = Arc::clone(&shared);
        labrt::spawn_named("raft-ticker", move || ticker::run(&ticking));
        let writing = Arc::clone(&shared);
        labrt::spawn_named("raft-disk", move || writing.run_writer());
        Ok((Raft { shared }, applied))
    }

    /// Proposes a command (§5.3). `Ok` means that the command is in this leader's log, and on its
    /// way to the disk and to the followers. It may still never be committed. Does not wait for the
    /// disk.
    ///
    /// # Errors
    /// - [`ProposeError::NotLeader`] if this server does not lead
    /// - [`ProposeError::ShutDown`] after [`kill`](Raft::kill)
    /// - [`ProposeError::Overloaded`] if a majority does not keep up
    /// - [`ProposeError::Transferring`] while this leader transfers its leadership
    pub fn propose(&self, command: impl Into<Command>) -> Result<Proposed, ProposeError> {
        let state = self.shared.state.lock();
        if state.killed {
            return Err(ProposeError::ShutDown);
        }
        if !state.node.is_leader() {
            return Err(ProposeError::NotLeader);
        }
        if state.saving.is_full() {
            return Err(ProposeError::Overloaded);
        }
        let outcome = self.shared.step(state, Event::Propose(command.into()));
        match (outcome.proposed, outcome.rejected) {
            (Some(at), _) => Ok(Proposed { index: at.index, term: at.term }),
            (None, Some(ProposeRejected::Overloaded)) => Err(ProposeError::Overloaded),
            (None, Some(ProposeRejected::Transferring)) => Err(ProposeError::Transferring),
            (None, Some(ProposeRejected::Reserved)) => Err(ProposeError::Reserved),
            (None, None) => Err(ProposeError::NotLeader),
        }
    }

    /// Prepares a read without a log entry (§8). Waits until a majority has confirmed that this
    /// server still leads, and returns an index. The service may answer the read once its state
    /// includes this index. The answer then shows everything that any server committed before this
    /// call.
    ///
    /// # Errors
    /// [`ReadError`] if this server cannot confirm that it leads. Ask another server, or send the
    /// read through the log.
    #[track_caller]
    pub fn read_index(&self, patience: Duration) -> Result<Index, ReadError> {
        let (reader, confirmed) = oneshot::channel();
        self.read_index_then(patience, reader, |reader, verdict| {
            let _ = reader.send(verdict); // it may have lost patience
        })
        .map_err(|(error, _)| error)?;
        match confirmed.recv_timeout(patience) {
            Ok(verdict) => verdict,
            Err(RecvTimeoutError::Disconnected) => Err(ReadError::ShutDown),
            Err(RecvTimeoutError::Timeout) => Err(ReadError::TimedOut),
        }
    }

    /// Like [`read_index`](Raft::read_index), but does not wait: `then` is called with `carried`
    /// and with the index or the error. It runs without a lock on the task that completes the read.
    /// It must not block, because other reads complete on the same task. The time limit is checked
    /// only at heartbeats.
    ///
    /// If this server crashes, or is dropped while reads wait, `then` is dropped without being
    /// called.
    ///
    /// # Errors
    /// If the read can be rejected at once, returns `carried` with the error and does not call
    /// `then`.
    pub fn read_index_then<T: Send + 'static>(
        &self,
        patience: Duration,
        carried: T,
        then: impl FnOnce(T, Result<Index, ReadError>) + Send + 'static,
    ) -> Result<(), (ReadError, T)> {
        let mut state = self.shared.state.lock();
        if state.killed {
            return Err((ReadError::ShutDown, carried));
        }
        let outcome = self.shared.step_locked(&mut state, Event::Read);
        let (rejected, ended) = match outcome.read {
            Some(Ok(id)) => {
                let until = self.shared.time() + reads::ticks(patience);
                state.reads.add(id, until, Box::new(move |verdict| then(carried, verdict)));
                // In a group of one, the step itself has confirmed the read.
                (None, state.reads.end(outcome.confirmed, true, Time::ZERO))
            }
            Some(Err(error)) => (Some((error, carried)), Ended::default()),
            None => (Some((ReadError::ShutDown, carried)), Ended::default()), // its disk failed
        };
        drop(state);
        outcome.ended.call();
        ended.call();
        rejected.map_or(Ok(()), Err)
    }

    /// The term and role of this server after its last step. Takes no lock and is no switch point,
    /// so a loop that waits for a leader must sleep.
    pub fn state(&self) -> Status {
        self.shared.status.get()
    }

    /// Registers a function that is called with every term that this server enters from now on.
    /// There is only one such function; a second call replaces it.
    ///
    /// `then` runs without a lock on the task that has taken the step. It must not block. Two calls
    /// may overlap, so an older term may come after a newer one.
    pub fn on_new_term(&self, then: impl Fn(Term) + Send + Sync + 'static) {
        self.shared.state.lock().on_new_term = Some(Arc::new(then));
    }

    /// Passes a snapshot of the service's state to Raft. `data` includes all commands up to and
    /// including `index` (§7). Raft saves the snapshot and discards the log up to this index. The
    /// call is ignored if `index` was not delivered yet, or if Raft has a newer snapshot.
    ///
    /// Does not wait for the disk. On a disk that takes time, the log is discarded later, when the
    /// snapshot is durable. If several snapshots arrive in the meantime, only the newest one is
    /// saved next.
    pub fn snapshot(&self, index: Index, data: impl Into<Arc<Vec<u8>>>) {
        self.shared.take_snapshot(index, data.into());
    }

    /// Whether a snapshot is on its way to the disk. Until it is there, the log stays, and a
    /// further snapshot would only take memory.
    pub fn saves_snapshot(&self) -> bool {
        self.shared.saves_snapshot.load(Ordering::Acquire)
    }

    /// Whether this follower has dropped the last entries or snapshot from its leader, because its
    /// disk has no room for them.
    pub fn lacks_room(&self) -> bool {
        let state = self.shared.state.lock();
        state.lacks_room && !state.node.is_leader()
    }

    /// Transfers leadership to `target`, or to the server with the most up-to-date log if there is
    /// no `target`, and waits until the new leader leads (Ongaro's dissertation §3.10). The leader
    /// first sends the entries that the target lacks; then the target starts an election. Meanwhile
    /// the leader rejects proposals. If no other server becomes leader within the longest election
    /// timeout, the transfer ends. This server then still leads, unless it was deposed.
    ///
    /// # Errors
    /// [`TransferError`] if leadership was not transferred.
    #[track_caller]
    pub fn transfer_leadership(&self, target: Option<ServerId>) -> Result<(), TransferError> {
        let mut state = self.shared.state.lock();
        if state.killed {
            return Err(TransferRejected::NotLeader.into());
        }
        let (caller, handed_over) = oneshot::channel();
        let outcome = self.shared.step_locked(&mut state, Event::TransferLeadership { to: target });
        let target = outcome.transfer.unwrap_or(Err(TransferRejected::NotLeader));
        if target.is_ok() {
            // An earlier caller's wait ends.
            state.handover = Some(caller);
        }
        let patience = state.node.config().timing.election_max.saturating_mul(2);
        drop(state);
        outcome.ended.call();
        let target = target?;
        match handed_over.recv_timeout(Duration::from_millis(patience)) {
            Ok(true) => Ok(()),
            _ => Err(TransferError::TimedOut(target)),
        }
    }

    /// Stops the server in an orderly way: a leader first transfers its leadership, which takes at
    /// most two election timeouts. [`kill`](Raft::kill) acts like a crash instead: the other
    /// servers notice it only after an election timeout.
    #[track_caller]
    pub fn shutdown(&self) {
        let _ = self.transfer_leadership(None); // it may not lead, or be the last one
        self.kill();
    }

    /// The size of the saved Raft state in bytes, including the entries that still wait for the
    /// disk, but without the snapshot.
    pub fn persist_bytes(&self) -> usize {
        let unsaved = self.shared.unsaved_log_bytes.load(Ordering::Relaxed);
        self.shared.persister.raft_state_size() + unsaved
    }

    /// The service `Raft` with the RPC handlers. Register it under the server's name.
    pub fn service(&self) -> Service {
        handlers::service(&self.shared)
    }

    /// Stops the server at once. It sends, saves and delivers nothing more.
    pub fn kill(&self) {
        let ended = self.shared.stop(&mut self.shared.state.lock());
        ended.call();
        self.shared.wake_stopped();
    }

    #[deprecated(note = "use `state().is_stopped()`")]
    pub fn is_killed(&self) -> bool {
        self.state().is_stopped()
    }

    /// Calls `look` with the state of the consensus core, for tests and reports.
    pub fn inspect<R>(&self, look: impl FnOnce(&Node) -> R) -> R {
        look(&self.shared.state.lock().node)
    }
}

impl fmt::Debug for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Raft({} of {})", self.shared.me, self.shared.servers)
    }
}
