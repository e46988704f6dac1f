//! The command `init`, which the operator runs once for each of a new cluster's first servers.
//!
//! It saves the service's initial state as the first snapshot, the way `restore` saves a backup.
//! So only servers with equal initial states bootstrap a cluster together, every later server gets
//! that state from the leader, and no later build can change it.
//!
//! An operator may also run the command out of habit, after replacing a disk. A filled directory
//! could then bootstrap a second cluster, so the command first looks for a running one, and leaves
//! the directory empty if it finds one.

use anyhow::{Context as _, anyhow, ensure};
use labgob::{Fingerprint, RoundTrip as _};
use labrt::Persister;
use rsm::{Rsm, Snapshot, StateMachine};

use super::running_cluster::find_running_cluster;
use crate::config::Config;
use crate::identity::{
    Content, Unfit, cannot_start, check_location, clear, data_dir, digest, fill, is_vacant,
};
use crate::server::resources::bind;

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

/// Saves `state` in the data directory in `config`, unless the cluster exists already. The result
/// of an earlier `init` is replaced if it has never served. Returns a sentence for the operator.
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
            "{} has data, so start its server without `init`. If that data comes from a mistake, \
             such as an `init` with wrong options, stop the servers that have it, move their data \
             directories aside, and repeat this command",
            dir.display()
        ))
    );
    check_location(dir)?;

    // A server that lists no other can find its cluster only by listening.
    if config.members.len() == 1 {
        bind(&config.listen).map_err(|problem| {
            anyhow!(
                "{problem:#}. Run `init` on the server's own machine, while the server is stopped"
            )
        })?;
    }
    let Some(cluster) = find_running_cluster(config)? else {
        fill(config, Content::of_initial_state(state.snapshot, state.digest), None)?;
        return Ok(format!("server {id} is ready to start a new cluster in {}", dir.display()));
    };

    clear(dir)?;
    ensure!(
        cluster.initial_state.is_none_or(|digest| digest == state.digest),
        Unfit(format!(
            "the cluster {:?} is running already, and began with another initial state. If server \
             {id} has the right build and settings, start it without `init`, and it receives the \
             data from the others",
            config.name
        ))
    );
    Ok(format!(
        "the cluster {:?} is running already, so server {id} needs no `init`: start it, and it \
         receives the data from the others",
        config.name
    ))
}
