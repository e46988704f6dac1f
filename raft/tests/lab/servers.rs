//! The service that the tests run on each Raft peer. It stores the applied commands and compares
//! them with those of the other peers.
//!
//! [`Peers::start`] starts a Raft and a task that reads its apply channel. That task fails the test
//! if an index is skipped, if two peers apply different commands at one index, or if a snapshot
//! takes the service back to an earlier state. In the tests of 3D it also takes snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use labrt::Persister;
use labrt::channel::Receiver;
use parking_lot::Mutex;
use raft::{ApplyMsg, Command, Index, Options, Proposed, Raft, Role};
use serde::{Deserialize, Serialize};
use tester::{
    Finding, Findings, Hosted, OnNode, ServerName, ServerSetup, ServiceChecks, hosted, run_time,
};

use crate::causes::{self, Applied};
use crate::history::History;

/// The commands of the tests.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Cmd {
    /// A number.
    Int(u64),
    /// A text, mostly for tests that need commands of a certain size.
    Text(String),
}

impl Cmd {
    /// The bytes that are proposed to Raft.
    pub fn encode(&self) -> Vec<u8> {
        labgob::encode(self).expect("a command can be encoded")
    }
}

/// The service takes a snapshot whenever the next index is a multiple of this.
pub const SNAPSHOT_INTERVAL: u64 = 10;

/// The content of a snapshot: its last index, and the commands from index 1 on.
#[derive(Serialize, Deserialize)]
struct Snapshot {
    last: u64,
    commands: Vec<Cmd>,
}

/// A snapshot that the service will pass to its Raft once it has released its own lock.
struct DueSnapshot {
    raft: OnNode<Raft>,
    last_index: u64,
    data: Vec<u8>,
}

/// The last index that a snapshot of these tests covers. 0 if the bytes are not such a snapshot.
pub fn snapshot_index(data: &[u8]) -> u64 {
    labgob::decode::<Snapshot>(data).map_or(0, |snapshot| snapshot.last)
}

/// One peer from the point of view of the tests. After a shutdown, a peer keeps its log here until
/// it is restarted.
#[derive(Default)]
struct Peer {
    /// `None` while the peer is shut down.
    raft: Option<OnNode<Raft>>,
    /// How often the peer has been started. This tells the current service from one of an earlier
    /// start, which may still be receiving the messages of its own Raft instance.
    incarnation: u64,
    /// All commands that the peer has applied, from index 1 on.
    log: Vec<Cmd>,
    last_applied: u64,
    /// The term with which index 1 was delivered.
    first_term: u64,
    /// The index and the term of the last snapshot that was delivered since the start.
    delivered_snapshot: Option<(u64, u64)>,
    /// The messages that the service has received since the start.
    deliveries: Vec<Delivery>,
    /// When the peer crashed right after a write, and when its previous incarnation did.
    crashed_at: Option<Duration>,
    previous_crash: Option<Duration>,
    /// Tells the tester's invariant checker what this service sees.
    checks: ServiceChecks,
    disk: Persister,
    /// The size of the snapshot on the disk when it was last measured, in bytes.
    snapshot_bytes: usize,
}

/// A command, or a snapshot that ends at `index`.
struct Delivery {
    index: u64,
    at: Duration,
}

impl Peer {
    /// The command that the peer has applied at this index.
    fn applied(&self, index: u64) -> Option<&Cmd> {
        self.log.get(usize::try_from(index).ok()?.checked_sub(1)?)
    }
}

/// All peers of a test.
pub struct Peers {
    /// No task switch happens while this is locked; otherwise a paused server would keep it locked.
    list: Mutex<Vec<Peer>>,
    /// The first thing that went wrong while applying.
    error: Mutex<Option<String>>,
    /// For each index, the command that was applied there first, with which the other peers'
    /// commands are compared. It stays empty if the invariant checker observes Raft's steps.
    first_applied: Mutex<BTreeMap<u64, Applied>>,
    /// Whether the services take and accept snapshots.
    snapshots: bool,
    /// For each peer, the number of commands that its service applies between taking a snapshot and
    /// passing it to Raft.
    late_by: Vec<u64>,
    /// The number of services that receive the messages of a Raft.
    receiving: AtomicUsize,
    pub history: History,
}

impl Peers {
    /// Prepares `n` peers, none of which is running yet.
    pub fn new(n: usize, snapshots: bool) -> Arc<Peers> {
        Peers::with_late_snapshots(vec![0; n], snapshots)
    }

    /// Peers whose snapshots are late by these numbers of commands.
    pub fn with_late_snapshots(late_by: Vec<u64>, snapshots: bool) -> Arc<Peers> {
        let list = late_by.iter().map(|_| Peer::default()).collect();
        Arc::new(Peers {
            list: Mutex::new(list),
            error: Mutex::default(),
            first_applied: Mutex::default(),
            snapshots,
            late_by,
            receiving: AtomicUsize::new(0),
            history: History::default(),
        })
    }

    /// The Raft instance of a running peer. Its methods run on that peer's node.
    pub fn raft(&self, server: usize) -> Option<OnNode<Raft>> {
        self.list.lock()[server].raft.clone()
    }

    /// Proposes a command at a peer. `None` if it is shut down or rejects the command.
    pub fn propose(&self, server: usize, command: &Cmd) -> Option<Proposed> {
        self.measure_snapshot(server);
        let raft = self.raft(server)?;
        let command = Command::from(command.encode());
        let proposed = raft.propose(command.clone()).ok()?;
        self.history.record_proposal(server, proposed, command);
        Some(proposed)
    }

    /// Tells the history if the snapshot on a peer's disk has shrunk. The next save may repair
    /// that, so this is called whenever the test or the service uses the peer.
    fn measure_snapshot(&self, server: usize) {
        if !self.snapshots {
            return;
        }
        let mut list = self.list.lock();
        let now = list[server].disk.snapshot_size();
        let before = std::mem::replace(&mut list[server].snapshot_bytes, now);
        if now < before && list[server].raft.is_some() {
            self.history.record_smaller_snapshot(server, before, now);
        }
    }

    /// Fails the test if applying went wrong anywhere.
    pub fn check_error(&self) {
        if let Some(error) = self.error.lock().clone() {
            panic!("{error}");
        }
    }

    /// The number of peers that have applied `index`, and the command. All of them must have the
    /// same one.
    pub fn committed(&self, index: u64) -> (usize, Option<Cmd>) {
        self.check_error();
        let list = self.list.lock();
        let mut count = 0;
        let mut command: Option<Cmd> = None;
        for peer in list.iter() {
            if let Some(applied) = peer.applied(index) {
                if let Some(other) = &command
                    && other != applied
                {
                    tester::violation!(
                        "committed values at index {index} do not match: {other:?}, {applied:?}"
                    );
                }
                count += 1;
                command = Some(applied.clone());
            }
        }
        (count, command)
    }

    /// The last index that each running peer has applied, as text for a report.
    pub fn applied_up_to(&self) -> String {
        let list = self.list.lock();
        let running = list.iter().enumerate().filter(|(_, peer)| peer.raft.is_some());
        let parts: Vec<String> = running
            .map(|(server, peer)| format!("S{server} up to {}", peer.last_applied))
            .collect();
        format!("applied: {}", parts.join(", "))
    }

    /// The last index that a peer has applied.
    pub fn last_applied(&self, server: usize) -> u64 {
        self.list.lock()[server].last_applied
    }

    /// When a peer received `index` since its last start, as a command or in a snapshot, for a step
    /// of a finding. If it has not, this is the present time.
    pub fn delivered_at(&self, server: usize, index: u64) -> Duration {
        let list = self.list.lock();
        let delivery = list[server].deliveries.iter().find(|delivery| delivery.index >= index);
        delivery.map_or_else(run_time, |delivery| delivery.at)
    }

    /// Records that a peer is crashing right after a write to its disk.
    pub fn record_crash(&self, server: usize) {
        self.list.lock()[server].crashed_at = Some(run_time());
    }

    /// If a peer's first message after such a crash is the wrong one, adds the crash to the report.
    fn explain_by_crash(&self, server: usize) {
        let peer = &self.list.lock()[server];
        let (Some(crashed_at), [first]) = (peer.previous_crash, &peer.deliveries[..]) else {
            return;
        };

        let nodes = [ServerName::new(0, server)];
        let delivers = format!(
            "S{server} delivers index {}, but its service has restored the state after {} commands",
            first.index, peer.last_applied
        );
        let finding = Finding::new(
            "a server restarts where its saved snapshot ends",
            format!("after a crash, {delivers}"),
        )
        .nodes(nodes)
        .caused_at(crashed_at)
        .step(crashed_at, nodes, format!("S{server} crashes right after a write to its disk"))
        .step(first.at, nodes, delivers);
        Findings::of_run().record(finding);
    }

    /// The term with which a peer has received index 1.
    pub fn first_term(&self, server: usize) -> u64 {
        self.list.lock()[server].first_term
    }

    /// The index and the term of the last snapshot that a peer has received since its start.
    pub fn delivered_snapshot(&self, server: usize) -> Option<(u64, u64)> {
        self.list.lock()[server].delivered_snapshot
    }

    /// The number of Rafts whose apply channel is open.
    pub fn open_channels(&self) -> usize {
        self.receiving.load(Ordering::SeqCst)
    }

    /// Starts peer `me`. The cluster calls this function to start each server.
    pub fn start(self: &Arc<Peers>, setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
        let ServerSetup { peers, me, persister, tuning, checks, .. } = setup;
        let mut peer = Peer { checks: checks.clone(), ..Peer::default() };
        peer.disk = persister.clone();

        // A service loads its saved snapshot itself, before it starts Raft.
        let saved = persister.read_snapshot();
        if self.snapshots && !saved.is_empty() {
            restore_snapshot(&mut peer, &saved, None)
                .unwrap_or_else(|error| panic!("server {me}: {error}"));
        }
        let options = Options { peers, me, persister, tuning };
        let (raft, applied) = Raft::start(options)
            .unwrap_or_else(|error| panic!("S{me} does not start, and reports \"{error}\""));
        peer.raft = Some(OnNode::new(raft.clone()));

        let incarnation = {
            let mut list = self.list.lock();
            peer.incarnation = list[me].incarnation + 1;
            peer.previous_crash = list[me].crashed_at;
            list[me] = peer;
            list[me].incarnation
        };
        checks.watch(&raft);
        checks.limit_repeated_requests();

        let peers = Arc::clone(self);
        self.receiving.fetch_add(1, Ordering::SeqCst);
        labrt::spawn_named("applier-of-test", move || {
            peers.apply_all(me, incarnation, &applied, &checks);
            peers.receiving.fetch_sub(1, Ordering::SeqCst);
        });

        let peers = Arc::clone(self);
        // A shutdown first drops the test's handle to the Raft, and then kills the Raft.
        vec![
            hosted([], move || drop(peers.list.lock()[me].raft.take())),
            hosted([raft.service()], move || raft.kill()),
        ]
    }

    /// Receives the messages of Raft until it closes the channel.
    fn apply_all(
        &self,
        me: usize,
        incarnation: u64,
        applied: &Receiver<ApplyMsg>,
        checks: &ServiceChecks,
    ) {
        for message in applied {
            self.record_delivery(me, incarnation, &message, checks);

            let result = match message {
                ApplyMsg::Snapshot { .. } if !self.snapshots => Ok(None),
                ApplyMsg::Snapshot { index, term, data } => {
                    let mut list = self.list.lock();
                    if list[me].incarnation != incarnation {
                        return;
                    }
                    list[me].delivered_snapshot = Some((index.get(), term.get()));
                    restore_snapshot(&mut list[me], &data, Some(index.get())).map(|()| None)
                }
                ApplyMsg::Command { index, command, .. } => {
                    self.apply_command(me, incarnation, index.get(), &command)
                }
            };

            match result {
                Ok(Some(snapshot)) => self.pass_snapshot_to_raft(me, snapshot),
                Ok(None) => {}
                Err(error) => {
                    self.explain_by_crash(me);
                    self.error.lock().get_or_insert_with(|| error.clone());
                    panic!("{error}");
                }
            }
        }
    }

    /// Shows a message to the history and to the tester's checks, before it is applied.
    fn record_delivery(
        &self,
        me: usize,
        incarnation: u64,
        message: &ApplyMsg,
        checks: &ServiceChecks,
    ) {
        self.history.record_delivery(me, message);
        if let Some(peer) = self.list.lock().get_mut(me)
            && peer.incarnation == incarnation
        {
            peer.deliveries.push(Delivery { index: message.index().get(), at: run_time() });
        }

        match message {
            ApplyMsg::Command { index, term, command } => {
                if index.get() == 1 {
                    self.list.lock()[me].first_term = term.get();
                }
                if let Some(server_term) = checks.watched_term() {
                    self.check_same_command(me, index.get(), command, term.get(), server_term);
                }
                checks.applied(index.get(), command);
            }
            ApplyMsg::Snapshot { index, .. } => checks.applied_snapshot(index.get()),
        }
    }

    /// Calls `Raft::snapshot`, and watches whether that makes the saved snapshot shrink.
    fn pass_snapshot_to_raft(&self, me: usize, snapshot: DueSnapshot) {
        let DueSnapshot { raft, last_index, data } = snapshot;
        // The report of a panic or of a wrong save shows this line.
        labrt::events::emit(|| labrt::events::Log {
            level: labrt::events::Level::Debug,
            target: "service".into(),
            text: format!("the service calls snapshot({last_index})"),
            fields: BTreeMap::new(),
        });

        self.measure_snapshot(me);
        raft.snapshot(Index::new(last_index), data);
        self.measure_snapshot(me);
    }

    /// Stops the run, with the likely cause, if a peer has applied another command at `index`.
    fn check_same_command(
        &self,
        server: usize,
        index: u64,
        command: &Command,
        entry_term: u64,
        server_term: u64,
    ) {
        let list = self.list.lock();
        let mut first = self.first_applied.lock();
        let is_same = first.get(&index).is_some_and(|earlier| earlier.command == *command);
        if command.is_empty() || is_same {
            return;
        }

        let copies = self.count_saved_copies(&list, command);
        let applied = Applied {
            server,
            at: run_time(),
            command: command.clone(),
            entry_term,
            server_term,
            copies,
        };
        let Some(earlier) = first.get(&index) else {
            first.insert(index, applied);
            return;
        };

        let detail = causes::describe_conflict(index, earlier, &applied, list.len());
        causes::record_conflict(index, earlier, &applied, &detail);
        drop((list, first));
        labrt::sim::broken(causes::SAFETY, &detail);
    }

    /// The number of disks that contain `command`, or `None` if a search cannot tell.
    fn count_saved_copies(&self, peers: &[Peer], command: &Command) -> Option<usize> {
        /// A search of longer logs would take longer than the test.
        const MAX_SEARCH_BYTES: usize = 2000;

        let is_long = |peer: &Peer| peer.disk.raft_state_size() >= MAX_SEARCH_BYTES;
        if self.snapshots || peers.iter().any(is_long) {
            return None;
        }
        let copies = peers.iter().filter(|peer| causes::has_saved(&peer.disk, command)).count();
        (copies > 0).then_some(copies)
    }

    /// Applies one command. Returns a snapshot for Raft if one is due.
    fn apply_command(
        &self,
        me: usize,
        incarnation: u64,
        index: u64,
        bytes: &[u8],
    ) -> Result<Option<DueSnapshot>, String> {
        if bytes.is_empty() {
            return Err(format!(
                "server {me} applied an empty command at index {index}\n\
                 hint: is it the placeholder before the first entry, or a no-op of a new leader \
                 (§8)? The labs allow no no-op"
            ));
        }
        let command: Cmd = labgob::decode(bytes)
            .map_err(|error| format!("server {me} applied garbage at index {index}: {error}"))?;

        let mut list = self.list.lock();
        if list[me].incarnation != incarnation {
            return Ok(None);
        }
        if self.snapshots && index != list[me].last_applied + 1 {
            return Err(describe_wrong_index(me, list[me].last_applied + 1, index));
        }

        // No other peer may have applied a different command at this index (Figure 3).
        for (other, peer) in list.iter().enumerate() {
            if let Some(applied) = peer.applied(index)
                && *applied != command
            {
                Findings::of_run().breaks_safety();
                return Err(format!(
                    "commit index={index} server={me} {command:?} != server={other} {applied:?}"
                ));
            }
        }

        // The command must leave no gap in the log.
        let peer = &mut list[me];
        match (index as usize).checked_sub(1) {
            Some(at) if at < peer.log.len() => peer.log[at] = command,
            Some(at) if at == peer.log.len() => peer.log.push(command),
            _ => {
                let next = peer.log.len() + 1;
                Findings::of_run().breaks_safety();
                return Err(format!("server {me} apply out of order {index}, expected {next}"));
            }
        }
        peer.last_applied = index;
        self.due_snapshot(me, peer)
    }

    /// Takes a snapshot if the command that `peer` has just applied calls for one.
    fn due_snapshot(&self, me: usize, peer: &Peer) -> Result<Option<DueSnapshot>, String> {
        let last = peer.last_applied.saturating_sub(self.late_by[me]);
        if !self.snapshots || last == 0 || !(last + 1).is_multiple_of(SNAPSHOT_INTERVAL) {
            return Ok(None);
        }

        let Some(raft) = peer.raft.clone() else { return Ok(None) };
        let commands = peer.log[..last as usize].to_vec();
        let snapshot = labgob::encode(&Snapshot { last, commands })
            .map_err(|error| format!("server {me}: {error}"))?;
        Ok(Some(DueSnapshot { raft, last_index: last, data: snapshot }))
    }

    /// Makes the service of a running peer take a snapshot now. Returns its last index.
    pub fn take_snapshot(&self, server: usize) -> u64 {
        let (raft, snapshot) = {
            let peer = &self.list.lock()[server];
            (peer.raft.clone(), Snapshot { last: peer.last_applied, commands: peer.log.clone() })
        };
        let bytes = labgob::encode(&snapshot).expect("a snapshot can be encoded");
        raft.expect("the peer is running").snapshot(Index::new(snapshot.last), bytes);
        snapshot.last
    }

    /// Whether a running peer is a candidate.
    pub fn is_candidate(&self, server: usize) -> bool {
        self.raft(server).is_some_and(|raft| raft.state().role == Role::Candidate)
    }

    /// The term of a peer, and whether it believes that it leads. `None` if it is shut down.
    pub fn state(&self, server: usize) -> Option<(u64, bool)> {
        self.measure_snapshot(server);
        let (raft, checks) = {
            let list = self.list.lock();
            (list[server].raft.clone()?, list[server].checks.clone())
        };
        let status = raft.state();
        if status.is_leader() {
            checks.leads(status.term.get());
        }
        Some((status.term.get(), status.is_leader()))
    }
}

/// The error for a peer that delivers `index` when its service needs `expected`.
fn describe_wrong_index(me: usize, expected: u64, index: u64) -> String {
    let hint = if expected == 1 {
        "\n\
         hint: no snapshot has the commands before it. Is the snapshot saved together with the \
         log, and read after a restart (§7)?"
    } else {
        "\n\
         hint: does the log begin where the snapshot ends, also on the disk after each write \
         (§7)?"
    };
    format!("server {me} apply error: expected index {expected}, got {index}{hint}")
}

/// Replaces a peer's state by a snapshot. `index` is the index with which Raft has delivered it, or
/// `None` if the service has read it from the disk.
fn restore_snapshot(peer: &mut Peer, bytes: &[u8], index: Option<u64>) -> Result<(), String> {
    let snapshot: Snapshot =
        labgob::decode(bytes).map_err(|error| format!("undecodable snapshot: {error}"))?;
    if let Some(index) = index
        && index != snapshot.last
    {
        return Err(format!(
            "snapshot delivered for index {index}, but it was taken at {}",
            snapshot.last
        ));
    }
    if snapshot.last < peer.last_applied {
        return Err(format!(
            "a snapshot up to {} sets the service back from {}\n\
             hint: is a snapshot ignored if it ends at or before the commit index? What the \
             server's own snapshot includes is committed, also after a restart (§7)",
            snapshot.last, peer.last_applied
        ));
    }

    peer.log = snapshot.commands;
    peer.last_applied = snapshot.last;
    Ok(())
}
