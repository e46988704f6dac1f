//! The command `kvd restore`.
//!
//! Clients outlive a restore, and remember revisions of writes that it has lost. If the new cluster
//! used these revisions again, a comparison with one could succeed against another value, and
//! `min_mod_revision` would miss writes. So the revision jumps.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use daemon::config::Config;
use daemon::identity::{self, Backup};
use labrt::Persister;
use raft::consensus::{Member, MemberKind};
use raft::{Directory, ServerId, offline};
use rsm::{Rsm, Snapshot as _, SubmitError};

use crate::backup;
use crate::store::{Store, Txn};

/// The revisions that a restore skips: those of 100,000 writes a second for four months. Revisions
/// stay below 2⁵³, the exact integers of JavaScript, for 8,000 restores.
pub const SKIPPED_REVISIONS: u64 = 1 << 40;

/// The longest wait for the election of a single server.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Fills the empty data folder in `config` from a backup file or from a copy of a data folder.
/// Returns a description of the backup.
///
/// # Errors
/// If the folder has data, or if the backup cannot be read or lacks data.
pub fn restore(config: &Config, from: &Path) -> anyhow::Result<String> {
    if labrt::files::open(from).is_ok() {
        let about = backup::check(from)?;
        identity::restore_with(config, from, |disk| after_the_jump(replay(disk)?))?;
        return Ok(about);
    }
    let (title, state) = backup::read(from)?;
    let mut store = Store::default();
    store.restore(&state)?;
    drop(state);
    identity::restore(config, Backup::State(after_the_jump(store)?))?;
    Ok(title)
}

/// The snapshot with which the new cluster begins.
fn after_the_jump(mut store: Store) -> anyhow::Result<Vec<u8>> {
    store.skip_revisions(SKIPPED_REVISIONS);
    let mut snapshot = Vec::new();
    labgob::encode_into(&store, labgob::NO_LIMIT, &mut snapshot)?;
    Ok(snapshot)
}

/// The store after all entries on a disk in memory. A server that is the only member executes them.
fn replay(persister: Persister) -> anyhow::Result<Store> {
    let only = Member { id: ServerId::new(0), kind: MemberKind::Voter, address: String::new() };
    let first = vec![only];
    offline::begin_group(&persister)?;
    offline::replace_members(&persister, &first)?;
    let tuning = raft::Tuning::default();
    let options =
        rsm::Options { peers: Vec::new(), me: 0, persister, max_raft_state: None, tuning };
    let directory = Directory { first, connect: Arc::new(|_| Vec::new()) };
    let rsm = Rsm::start_changing(options, directory, Store::default())?;
    let began = labrt::now();
    // An entry of the new term commits all earlier ones (§5.4.2). A new leader may refuse the first
    // one, until it has announced its release.
    let executed = loop {
        match rsm.submit(Txn::default()) {
            Err(SubmitError::WrongLeader) if began.elapsed() < ELECTION_TIMEOUT => {
                labrt::sleep(Duration::from_millis(10));
            }
            outcome => break outcome,
        }
    };
    let store = rsm.with_machine(Store::clone); // the copy shares the entries
    rsm.kill();
    executed.context("the log of the backup cannot be executed")??;
    Ok(store)
}
