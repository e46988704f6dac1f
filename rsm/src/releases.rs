//! Servers of different builds side by side, while a group is upgraded.
//!
//! An old server stops at an entry that it cannot read: if it skipped the entry, its state would
//! differ. So a new server writes entries and snapshots with the definitions that the group knows,
//! until every member knows the newer ones. Then one entry announces the new release to all servers:
//!
//! ```text
//!   servers   ooo → noo → nno → nnn          o: old build, n: new build
//!   log       old requests, in old definitions          │ A │ old and new requests
//!                                                         ▲ announced for the first new request
//! ```
//! At the announcement, every server resets new fields of the state to their defaults and calls
//! [`StateMachine::upgraded`]. So new behaviour begins at the same entry on all servers.
//!
//! The first entry of a new group announces its first release. Groups that were created before
//! releases existed have no announcement. There, the newest entry shows the definition of requests,
//! and the snapshot on the disk that of the state.

use std::any::type_name;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labgob::{Change, Decoder, Description, Fingerprint, NO_LIMIT, NewFields};
use labrpc::{CallError, ClientEnd, Method, Service};
use labrt::{Instant, Persister, oneshot};
use log::{info, warn};
use raft::{Command, Index, Raft};
use serde::{Deserialize, Serialize};

use crate::operation::Operation;
use crate::reader::guarded;
use crate::state_machine::RestoreError;
use crate::{Error, Rsm, StateMachine, SubmitError};

/// The pause between two attempts to announce a release that needs no new request.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest wait for one answer of a member.
const TRY: Duration = Duration::from_millis(200);

/// A version of a machine, and the definitions of its data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Release {
    /// [`StateMachine::VERSION`].
    version: u32,
    /// Of log entries.
    requests: Description,
    /// Of the values in a snapshot, in order.
    state: Vec<Description>,
}

impl Release {
    fn of<M: StateMachine>() -> Release {
        let requests = Description::of::<Operation<M::Request>>();
        Release { version: M::VERSION, requests, state: M::definitions() }
    }

    fn state(&self) -> Vec<Fingerprint> {
        self.state.iter().map(|description| description.fingerprint).collect()
    }

    fn is(&self, other: &Release) -> bool {
        self.version == other.version
            && self.requests.fingerprint == other.requests.fingerprint
            && self.state() == other.state()
    }

    /// Checks that a server of this release can execute another one.
    fn check(&self, other: &Release) -> Result<(), Obstacle> {
        if other.version > self.version {
            let (version, known) = (other.version, self.version);
            return Err(Obstacle::Newer(format!("version {version} is newer than {known}")));
        }
        let obstacle = |change: Change| match change {
            Change::Unknown { .. } => Obstacle::Newer(change.to_string()),
            change => Obstacle::Changed(change.to_string()),
        };
        self.requests.check(&other.requests).map_err(obstacle)?;
        let mut state = self.state.iter().zip(&other.state);
        state.try_for_each(|(now, then)| now.check(then)).map_err(obstacle)
    }
}

/// The reason why a server cannot execute the release of the data.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error(
        "a newer build has written the data ({0}). The data is sound: start the newer build, or \
         put back the part that was removed"
    )]
    Newer(String),
    #[error(
        "the data has another definition than this build ({0}). The data is sound: undo the \
         change, and add new parts only at the end"
    )]
    Changed(String),
}

/// The log entry from which on a group has a release.
#[derive(Serialize, Deserialize)]
struct Announcement {
    release: Release,
    /// The definitions of the state before this entry. Empty if no server has a snapshot with other
    /// ones. Then all servers have executed all requests since the first one with this release.
    before: Vec<Fingerprint>,
}

/// The RPC `Raft.CanExecute`: asks a member whether it can execute a release. The reply contains the
/// definitions of its state before the release, or names its version and the obstacle.
struct CanExecute;

impl Method for CanExecute {
    const SERVICE: &'static str = "Raft";
    const METHOD: &'static str = "CanExecute";
    type Args = Release;
    type Reply = Result<Vec<Fingerprint>, String>;
}

/// The releases of this server and of its group.
pub(crate) struct Releases {
    own: Release,
    /// Whether the group has the release of this server. Then nothing here is needed any more.
    is_current: AtomicBool,
    group: labrt::Mutex<Group>,
    /// Requests that wait for an announcement, in order. `None` if no task submits them.
    waiting: labrt::Mutex<Option<Vec<Waiting>>>,
    are_waiting: AtomicBool,
}

/// Submits a request, or ends it with the error of the announcement.
type Waiting = Box<dyn FnOnce(Result<(), SubmitError>) + Send>;

/// The largest number of requests that wait for an announcement.
const MAX_WAITING: usize = 10_000;

/// The form of a snapshot.
pub(crate) struct Form {
    /// The group's release, if there is one.
    front: Vec<u8>,
    /// The definitions of the values, if they differ from those of this build.
    older: Option<Vec<Fingerprint>>,
}

impl Form {
    pub(crate) fn snapshot<M: StateMachine>(self, machine: &M) -> Vec<u8> {
        let mut snapshot = match self.older {
            None => machine.snapshot(),
            Some(definitions) => machine.snapshot_as(&definitions),
        };
        snapshot.splice(0..0, self.front); // a second copy could be large
        snapshot
    }
}

/// What this server knows about its group.
#[derive(Default)]
struct Group {
    /// The last release that was announced, up to the last executed entry.
    release: Option<Release>,
    /// Without an announcement: the definitions in the last snapshot.
    state: Vec<Fingerprint>,
    /// The definition of the last request that was executed.
    requests: Option<Fingerprint>,
    next_attempt: Option<Instant>,
}

impl Group {
    /// The version that was announced. The first one is 0.
    fn version(&self) -> u32 {
        self.release.as_ref().map_or(0, |release| release.version)
    }

    fn state(&self) -> Vec<Fingerprint> {
        self.release.as_ref().map_or_else(|| self.state.clone(), Release::state)
    }
}

impl Releases {
    pub(crate) fn new<M: StateMachine>() -> Releases {
        let (own, group) = (Release::of::<M>(), labrt::Mutex::new(Group::default()));
        let (is_current, are_waiting) = (AtomicBool::new(false), AtomicBool::new(false));
        let waiting = labrt::Mutex::default();
        Releases { own, is_current, group, waiting, are_waiting }
    }

    /// Whether the group may have another release than this server, or requests wait for one.
    pub(crate) fn may_differ(&self) -> bool {
        !self.is_current() || self.are_waiting()
    }

    pub(crate) fn are_waiting(&self) -> bool {
        self.are_waiting.load(Ordering::Acquire)
    }

    /// Adds a request that waits. Returns whether the caller must start the task that submits them.
    fn wait(&self, request: Waiting) -> bool {
        let mut waiting = self.waiting.lock();
        match &mut *waiting {
            Some(others) if others.len() >= MAX_WAITING => {
                drop(waiting);
                request(Err(SubmitError::Overloaded));
                false
            }
            Some(others) => {
                others.push(request);
                false
            }
            None => {
                *waiting = Some(vec![request]);
                self.are_waiting.store(true, Ordering::Release);
                true
            }
        }
    }

    /// Ends the wait of all requests, in order.
    fn go_on(&self, announced: &Result<(), SubmitError>) {
        loop {
            let mut waiting = self.waiting.lock();
            let requests = waiting.as_mut().map(std::mem::take).unwrap_or_default();
            if requests.is_empty() {
                *waiting = None;
                self.are_waiting.store(false, Ordering::Release);
                return;
            }
            drop(waiting);
            requests.into_iter().for_each(|request| request(announced.clone()));
        }
    }

    pub(crate) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Relaxed)
    }

    /// Adds the RPC method with which other members ask this server.
    pub(crate) fn serve(self: &Arc<Releases>, service: Service) -> Service {
        let releases = Arc::clone(self);
        service.method::<CanExecute>(move |release| match releases.own.check(&release) {
            Ok(()) => Ok(releases.group.lock().state()),
            Err(Obstacle::Newer(what) | Obstacle::Changed(what)) => {
                Err(format!("its build has version {}: {what}", releases.own.version))
            }
        })
    }

    /// Restores the machine from a snapshot, which begins with the group's release, if there is one.
    pub(crate) fn restore<M: StateMachine>(
        &self,
        machine: &mut M,
        snapshot: &[u8],
    ) -> Result<(), RestoreError> {
        let mut decoder = Decoder::with_limit(snapshot, NO_LIMIT);
        let mut group = Group::default();
        if Fingerprint::of_value(snapshot) == Some(Fingerprint::of::<Release>()) {
            let release: Release = decoder.decode()?;
            let checked = self.own.check(&release);
            checked.map_err(|obstacle| RestoreError { reason: obstacle.to_string() })?;
            group.release = Some(release);
        }
        let state = &snapshot[decoder.position()..];
        let values = self.own.state.iter().map_while(|_| decoder.skip().ok());
        group.state = values.collect();
        machine.restore(state)?;
        let mut known = self.group.lock();
        self.note_current(&group);
        *known = group;
        Ok(())
    }

    /// The form of the machine's snapshot that all members can read: its front, and the definitions
    /// of its values.
    pub(crate) fn form(&self) -> Form {
        let group = self.group.lock();
        let mut front = Vec::new();
        if let Some(release) = &group.release {
            labgob::encode_into(release, NO_LIMIT, &mut front).expect("names can be encoded");
        }
        let state = group.state();
        let is_own = state.is_empty() || state == self.own.state();
        Form { front, older: (!is_own).then_some(state) }
    }

    fn note_current(&self, group: &Group) {
        let current = group.release.as_ref().is_some_and(|release| release.is(&self.own));
        self.is_current.store(current, Ordering::Relaxed);
    }

    /// Records the definition of a request that was executed.
    pub(crate) fn executed(&self, command: &[u8]) {
        if !self.is_current() {
            self.group.lock().requests = Fingerprint::of_value(command);
        }
    }

    /// Executes an entry that is no request: an announcement.
    pub(crate) fn announced<M: StateMachine>(
        &self,
        machine: &mut M,
        command: &[u8],
    ) -> Result<(), String> {
        let Announcement { release, before } =
            labgob::decode_with_limit(command, NO_LIMIT).map_err(|problem| problem.to_string())?;
        self.own.check(&release).map_err(|obstacle| obstacle.to_string())?;
        if !before.is_empty() && before != self.own.state() {
            // Servers have executed old requests with different builds, so the values of new fields
            // may differ.
            let old = machine.snapshot_as(&before);
            machine.restore(&old).map_err(|problem| problem.to_string())?;
        }
        let version = self.group.lock().version();
        if release.version > version {
            machine.upgraded(release.version);
        }
        info!(target: "rsm", "the group has version {} from this entry on", release.version);
        let mut group = self.group.lock();
        group.release = Some(release);
        self.note_current(&group);
        Ok(())
    }

    /// Checks the log of a server that is about to start. `unreadable` is the error of its snapshot.
    /// Announcements name a change best, so their errors come first.
    pub(crate) fn check_log<M: StateMachine>(
        &self,
        commands: &mut dyn Iterator<Item = &Command>,
        unreadable: Option<RestoreError>,
    ) -> Result<(), String> {
        self.check_commands(commands, unreadable, |definition, command| {
            if definition.is_readable_as::<Operation<M::Request>>() {
                return None;
            }
            let decoded = labgob::decode_with_limit::<Operation<M::Request>>(command, NO_LIMIT);
            let why = decoded.err().map(|error| error.to_string()).unwrap_or_default();
            let name = type_name::<M::Request>();
            Some(format!("this build cannot read requests in the log as {name}: {why}"))
        })
    }

    /// Compiled once for all machines. `problem_of` gets the first request of each definition.
    fn check_commands(
        &self,
        commands: &mut dyn Iterator<Item = &Command>,
        unreadable: Option<RestoreError>,
        problem_of: fn(Fingerprint, &[u8]) -> Option<String>,
    ) -> Result<(), String> {
        let announcement = Fingerprint::of::<Announcement>();
        let mut problem = unreadable.map(|error| Error::from(error).to_string());
        let mut known = BTreeSet::new();
        for command in commands {
            let Some(definition) = Fingerprint::of_value(command) else { continue };
            if definition == announcement {
                let Announcement { release, .. } = labgob::decode_with_limit(command, NO_LIMIT)
                    .map_err(|problem| problem.to_string())?;
                self.own.check(&release).map_err(|obstacle| obstacle.to_string())?;
            } else if problem.is_none() && known.insert(definition) {
                problem = problem_of(definition, command);
            }
        }
        problem.map_or(Ok(()), Err)
    }

    /// The definition in which requests are written, if the group shows one.
    fn definition_of_requests(&self, raft: &Raft) -> Option<Fingerprint> {
        let newest = raft.inspect(|node| {
            Some(node.entry(node.last_delivered(node.last().index))?.command.clone())
        });
        let group = self.group.lock();
        let announced = || group.release.as_ref().map(|release| release.requests.fingerprint);
        let newest = newest.and_then(|command| {
            match labgob::decode_with_limit::<Announcement>(&command, NO_LIMIT) {
                Ok(announcement) => Some(announcement.release.requests.fingerprint),
                Err(_) => Fingerprint::of_value(&command),
            }
        });
        newest.or(group.requests).or_else(announced)
    }
}

/// Checks that a server of `machine` can start from this disk of a stopped server: that the disk is
/// undamaged, and that this build can read the snapshot and the log. Takes the records of the disk,
/// and leaves the state of the snapshot in `machine`.
///
/// # Errors
/// Those of [`Rsm::start`].
pub fn check<M: StateMachine>(persister: &Persister, machine: &mut M) -> Result<(), Error> {
    let releases = Releases::new::<M>();
    let snapshot = raft::read_snapshot(persister).map_err(raft::Error::from)?;
    let unreadable = snapshot.and_then(|snapshot| {
        let restored = guarded(|| releases.restore(machine, &snapshot));
        restored.unwrap_or_else(|panic| Err(RestoreError { reason: panic })).err()
    });
    let log = raft::read_log(persister).map_err(raft::Error::from)?;
    let checked = releases.check_log::<M>(&mut log.iter(), unreadable);
    Ok(checked.map_err(raft::Error::Unreadable)?)
}

/// The last release that is announced in the log, whether the entry was executed or not.
fn last_announced(raft: &Raft) -> Option<Release> {
    let announcement = Some(Fingerprint::of::<Announcement>());
    raft.inspect(|node| {
        let indexes = (1..=node.last().index.get()).rev().map(Index::new);
        let mut entries = indexes.map_while(|index| node.entry(index));
        let entry = entries.find(|entry| Fingerprint::of_value(&entry.command) == announcement)?;
        let decoded = labgob::decode_with_limit::<Announcement>(&entry.command, NO_LIMIT);
        Some(decoded.ok()?.release)
    })
}

/// The answer of a member.
enum Member {
    /// It can execute the release. Contains the definitions of its state before.
    Ready(Vec<Fingerprint>),
    /// It cannot, for this reason.
    Older(String),
    Silent,
}

impl<M: StateMachine> Rsm<M> {
    /// Encodes an operation so that all members can read it. `None`: some member may not know such a
    /// request.
    pub(crate) fn encode_for_all(
        &self,
        releases: &Releases,
        operation: &Operation<M::Request>,
    ) -> Result<Option<Vec<u8>>, SubmitError> {
        let Some(definition) = releases.definition_of_requests(&self.shared.raft) else {
            return Ok(None);
        };
        if definition == releases.own.requests.fingerprint {
            self.upgrade_later(releases);
        }
        match labgob::encode_as(operation, definition, NewFields::Refuse, NO_LIMIT) {
            Ok(command) => Ok(Some(command)),
            Err(labgob::Error::New { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// [`submit_then`](Rsm::submit_then) for a request that some member may not know, or that comes
    /// after such a request.
    pub(crate) fn upgrade_and_submit(
        &self,
        releases: &Arc<Releases>,
        patience: Option<Duration>,
        operation: Operation<M::Request>,
        then: impl FnOnce(Result<M::Reply, SubmitError>) + Send + 'static,
    ) {
        let rsm = self.clone();
        let submit = move |announced: Result<(), SubmitError>| {
            let releases = rsm.shared.releases().ok_or(SubmitError::WrongLeader);
            if let Err(SubmitError::Overloaded) = announced {
                return then(Err(SubmitError::Overloaded));
            }
            match releases.and_then(|releases| rsm.encode_for_all(releases, &operation)) {
                // Also if a request before it was rejected.
                Ok(Some(command)) => rsm.propose_then(operation.id, patience, command, then),
                // Clients ask again.
                Ok(None) => then(Err(announced.err().unwrap_or(SubmitError::WrongLeader))),
                Err(error) => then(Err(error)),
            }
        };
        if releases.wait(Box::new(submit)) {
            let (rsm, releases) = (self.clone(), Arc::clone(releases));
            self.shared.node.spawn_detached("rsm-upgrade", move || {
                let begun = rsm.begin();
                let announced =
                    begun.and_then(|is_new| if is_new { Ok(()) } else { rsm.upgrade() });
                releases.go_on(&announced);
            });
        }
    }

    /// If the log does not show how requests are written, announces this server's release, and
    /// returns `true`. If a member is older, that member has to lead and to write the first request.
    ///
    /// The log of a new group is empty. That of an old group may be, just after a snapshot.
    fn begin(&self) -> Result<bool, SubmitError> {
        let Some(releases) = self.shared.releases() else { return Ok(false) };
        if releases.definition_of_requests(&self.shared.raft).is_some() {
            return Ok(false);
        }
        for (id, member) in self.shared.raft.other_members() {
            if let Member::Older(_) = self.ask(releases, &member, 2 * TRY) {
                let _ = self.transfer_leadership(Some(id)); // clients ask again in any case
                return Err(SubmitError::WrongLeader);
            }
        }
        // A member that does not answer must not stop the others.
        let before = releases.group.lock().state();
        if releases.own.version == 0 && !before.is_empty() && before == releases.own.state() {
            // An old group, just after a snapshot. The state has not changed since, so requests
            // hardly have. Without an announcement, the servers can return to the old build.
            releases.is_current.store(true, Ordering::Relaxed);
            return Ok(true);
        }
        self.announce(releases, before)?;
        Ok(true)
    }

    /// Starts the release of this build in the whole group: new requests are accepted from now on,
    /// and [`StateMachine::upgraded`] is called on all servers. An older build can then no longer
    /// take part. The first new request does the same, so few programs need this.
    ///
    /// # Errors
    /// [`SubmitError::NotYet`] if a member cannot execute this release, and those of
    /// [`submit`](Rsm::submit).
    #[track_caller]
    pub fn upgrade(&self) -> Result<(), SubmitError> {
        self.leads()?;
        let Some(releases) = self.shared.releases().filter(|it| !it.is_current()) else {
            return Ok(());
        };
        // Servers that have just started may not have executed the last announcement yet.
        let announced = last_announced(&self.shared.raft).map(|release| release.state());
        let mut before = match &announced {
            Some(state) => state.clone(),
            None => releases.group.lock().state(),
        };
        for (id, member) in self.shared.raft.other_members() {
            let why = match self.ask(releases, &member, self.shared.patience) {
                Member::Ready(state) => {
                    let is_open = before.is_empty() || before == releases.own.state();
                    if is_open && announced.is_none() {
                        before = state;
                    }
                    continue;
                }
                Member::Older(why) => why,
                Member::Silent => "it does not answer".to_owned(),
            };
            let server = member.server_id().map_or(id.get() + 1, |id| id as usize);
            return Err(SubmitError::NotYet { server, why });
        }
        let index = self.announce(releases, before)?;
        let (to, executed) = oneshot::channel();
        self.shared.when_executed(index, move |outcome| {
            let _ = to.send(outcome); // the wait may be over
        });
        match executed.recv_timeout(self.shared.patience) {
            Ok(Ok(())) if releases.is_current() => Ok(()),
            Ok(Err(raft::ReadError::ShutDown)) => Err(SubmitError::ShutDown),
            Ok(_) => Err(SubmitError::WrongLeader),
            Err(_) => Err(SubmitError::TimedOut),
        }
    }

    /// Asks a member whether it can execute this server's release, again if a message is lost.
    fn ask(&self, releases: &Releases, member: &ClientEnd, patience: Duration) -> Member {
        let until = labrt::now() + patience;
        loop {
            match member.call_within::<CanExecute>(TRY, &releases.own) {
                Ok(Ok(state)) => return Member::Ready(state),
                Ok(Err(why)) => return Member::Older(why),
                Err(CallError::NoReply) if labrt::now() < until => labrt::sleep(TRY / 10),
                Err(CallError::NoReply) => return Member::Silent,
                Err(_) => return Member::Older("its build is older".to_owned()),
            }
        }
    }

    /// Writes the announcement of this server's release to the log. Returns its index.
    fn announce(
        &self,
        releases: &Releases,
        before: Vec<Fingerprint>,
    ) -> Result<Index, SubmitError> {
        releases.group.lock().next_attempt = Some(labrt::now() + PAUSE);
        let announcement = Announcement { release: releases.own.clone(), before };
        let command = labgob::encode_with_limit(&announcement, NO_LIMIT)?;
        Ok(self.shared.raft.propose(command)?.index)
    }

    /// Announces a release that has no new requests, once all members can execute it.
    fn upgrade_later(&self, releases: &Releases) {
        let mut group = releases.group.lock();
        let (version, state) = (group.version(), group.state());
        if version == releases.own.version && (state.is_empty() || state == releases.own.state()) {
            // A group without announcements. Nothing has changed since its first build.
            return releases.is_current.store(true, Ordering::Relaxed);
        }
        let now = labrt::now();
        if group.next_attempt.is_some_and(|next| now < next) {
            return;
        }
        group.next_attempt = Some(now + PAUSE);
        drop(group);
        let rsm = self.clone();
        self.shared.node.spawn_detached("rsm-upgrade", move || {
            if let Err(reason) = rsm.upgrade() {
                warn!(target: "rsm", "the new release has to wait: {reason}");
            }
        });
    }
}
