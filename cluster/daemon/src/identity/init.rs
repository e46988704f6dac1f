//! The command `init`, which the operator runs once for each of a new cluster's first servers.
//!
//! It saves the service's initial state as the first snapshot, the way `restore` saves a backup.
//! So only servers with equal initial states bootstrap a cluster together, every later server gets
//! that state from the leader, and no later build can change it.
//!
//! An operator may also run the command out of habit, after replacing a disk. A filled directory
//! could then bootstrap a second cluster, so the command first looks for an existing one, and
//! leaves the directory empty if it finds one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use labgob::{Fingerprint, RoundTrip as _};
use labrt::Persister;
use rsm::{Rsm, Snapshot, StateMachine};
use wire::{Introduction, Verdict};

use super::directory::DataDir;
use super::disk::DiskSummary;
use super::filesystem::check_location;
use super::restore::{Content, data_dir, fill, is_vacant};
use super::rules::Handshake;
use super::stored::{Founders, Origin, Stored};
use super::{Unfit, cannot_start, digest};
use crate::config::{Config, for_servers};
use crate::membership::join::find_used_cluster;
use crate::server::lone_server;
use crate::server::resources::{bind, server_options};

/// How long the command listens for a cluster that it cannot ask. Running servers try to reach a
/// missing member at least once a second.
const LISTEN_TIME: Duration = Duration::from_millis(1500);

/// The command listens up to this long if a connection is open, as its handshake may be slow.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(5);

/// The state with which a new cluster begins.
#[derive(Debug)]
pub struct InitialState {
    snapshot: Vec<u8>,
    /// Equal for equal states of one release, whatever the order of their hash tables.
    digest: u64,
}

impl InitialState {
    /// The present state of `machine`.
    ///
    /// # Errors
    /// If the machine has a type or a value that cannot be stored.
    pub fn of<M: StateMachine>(machine: M) -> anyhow::Result<InitialState> {
        InitialState::wrapped_in::<M, M>(machine, |machine| {
            Rsm::replay(Persister::new(), machine, |_| ())
        })
    }

    /// The state of a `machine` that its servers replicate inside the wrapper `W`, whose snapshot
    /// `take_snapshot` returns.
    pub(crate) fn wrapped_in<W: StateMachine, M: Snapshot>(
        machine: M,
        take_snapshot: impl FnOnce(M) -> Result<Vec<u8>, rsm::Error>,
    ) -> anyhow::Result<InitialState> {
        let value_digests = digest_values(&machine);
        let snapshot = take_snapshot(machine).map_err(cannot_start)?;

        // The snapshot also records which release is active.
        let state_types: Vec<Fingerprint> =
            W::definitions().iter().map(|definition| definition.fingerprint).collect();
        let release = (W::VERSION, Fingerprint::of::<W::Request>(), state_types);
        let digest = value_digests.and_then(|values| (release, values).stored_digest());
        Ok(InitialState { snapshot, digest: digest.context("the state cannot be encoded")? })
    }
}

/// A digest of each value that the machine stores, or else one of the bytes of its snapshot. `None`
/// if the state cannot be encoded.
fn digest_values(machine: &impl Snapshot) -> Option<Vec<u64>> {
    let values = machine.stored_values();
    if values.is_empty() {
        return Some(vec![digest(&machine.try_snapshot(None).ok()?)]);
    }
    values.iter().map(|value| value.stored_digest()).collect()
}

/// Saves `state` in the empty data directory in `config`, unless the cluster exists already.
/// Returns a sentence for the operator.
///
/// # Errors
/// If the directory has data, is in use or cannot be written, or if the cluster exists and began
/// with another state.
pub(crate) fn init(config: &Config, state: InitialState) -> anyhow::Result<String> {
    let id = config.id;
    let dir = data_dir(config)?;
    ensure!(
        is_vacant(dir)?,
        Unfit(format!(
            "{} has data, or `init` has prepared it already: start the server. To create another \
             cluster, stop all servers and move their data directories aside first",
            dir.display()
        ))
    );
    check_location(dir)?;

    let existing = find_used_cluster(config)?;
    let existing_state = existing.as_ref().and_then(|report| report.initial_state);
    ensure!(
        existing_state.is_none_or(|digest| digest == state.digest),
        Unfit(format!(
            "the cluster {:?} is running already, and began with another initial state. If server \
             {id} has the right build and settings, start it without `init`, and it receives the \
             data from the others",
            config.name
        ))
    );
    if existing.is_some() || is_called_by_a_cluster(config)? {
        return Ok(format!(
            "the cluster {:?} is running already, so server {id} needs no `init`: start it, and it \
             receives the data from the others",
            config.name
        ));
    }

    // Asking has taken time, in which the server may have been started.
    ensure!(is_vacant(dir)?, "{} is no longer empty", dir.display());
    fill(config, Content::State(state.snapshot, Origin::InitialState(state.digest)), None)?;
    Ok(format!("server {id} is ready to start a new cluster in {}", dir.display()))
}

/// Whether Raft has saved nothing in this directory since `init`, so that it may yet bootstrap.
pub(crate) fn is_fresh_from_init(directory: &DataDir, disk: &Persister) -> anyhow::Result<bool> {
    let is_fresh =
        |stored: Stored| stored.began_with_init() && stored.is_unused(DiskSummary::of(disk));
    Ok(Stored::read_in(directory)?.is_some_and(is_fresh))
}

/// Whether members of a cluster call a server whose options list only itself. It may be the first
/// server of a cluster that has grown since, and then knows nobody to ask.
fn is_called_by_a_cluster(config: &Config) -> anyhow::Result<bool> {
    // If the system chooses the port, no other server can know the address.
    let has_fixed_port = config.members.values().all(|own| !for_servers(own).ends_with(":0"));
    if config.members.len() > 1 || !has_fixed_port {
        return Ok(false);
    }

    let listener = bind(&config.listen).map_err(|problem| {
        anyhow!("{problem:#}. Run `init` on the server's own machine, while the server is stopped")
    })?;
    let callers = Arc::new(Callers {
        own: Stored::new(&config.name, config.id, config.members.keys(), None),
        has_seen_cluster: AtomicBool::new(false),
    });

    let began = labrt::now();
    let has_seen_cluster = || callers.has_seen_cluster.load(Ordering::Relaxed);
    let introduction = Arc::clone(&callers) as _;
    lone_server::answer_handshakes(server_options(config), introduction, &listener, |endpoint| {
        let has_caller = endpoint.incoming_connections() > 0;
        let limit = if has_caller { LISTEN_TIME_MAX } else { LISTEN_TIME };
        Ok(has_seen_cluster() || began.elapsed() >= limit)
    })?;
    Ok(has_seen_cluster())
}

/// Refuses every server, as an empty data directory would, and notes whether one has a cluster.
struct Callers {
    own: Stored,
    has_seen_cluster: AtomicBool,
}

impl Introduction for Callers {
    fn facts(&self, _peer: u32, refusal: Option<&str>) -> Vec<u8> {
        let empty_disk = DiskSummary::of(&Persister::new());
        let mut handshake = Handshake::new(&self.own, empty_disk, &Founders::new());
        handshake.refusal = refusal.map(str::to_owned);
        serde_json::to_vec(&handshake).unwrap_or_default()
    }

    fn judge(&self, _from: u32, handshake: &[u8], _is_connected: bool) -> Verdict {
        let handshake = serde_json::from_slice::<Handshake>(handshake);
        if handshake.is_ok_and(|handshake| handshake.is_from_used_cluster()) {
            self.has_seen_cluster.store(true, Ordering::Relaxed);
        }
        Verdict::Refused(format!("server {} has not started yet", self.own.id))
    }
}
