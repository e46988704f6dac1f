//! Finds out who calls a server's address before that server has a data directory.

use labrt::{Mutex, Persister};
use wire::{Introduction, Verdict};

use super::disk::DiskSummary;
use super::rules::Handshake;
use super::stored::{Founders, Stored};
use crate::config::Config;

/// A running cluster that may have executed requests.
pub(crate) struct UsedCluster {
    /// The id of a member that is running.
    pub(crate) server: u32,
    /// The digest of the initial state, if the cluster began with `init`.
    pub(crate) initial_state: Option<u64>,
}

/// Refuses every server, as an empty data directory would, and notes one that has data.
pub(crate) struct Callers {
    own: Stored,
    with_data: Mutex<Option<Handshake>>,
}

impl Callers {
    /// Answers in the name of the server in `config`.
    pub(crate) fn new(config: &Config) -> Callers {
        let own = Stored::new(&config.name, config.id, config.members.keys(), None);
        Callers { own, with_data: Mutex::default() }
    }

    /// Whether a server with data has called, even one whose directory has only just been filled.
    pub(crate) fn has_one_with_data(&self) -> bool {
        self.with_data.lock().is_some()
    }

    /// The cluster of the first such server, if it may have executed requests.
    pub(crate) fn used_cluster(&self) -> Option<UsedCluster> {
        let caller = self.with_data.lock();
        let Handshake { stored, .. } =
            caller.as_ref().filter(|handshake| handshake.is_from_used_cluster())?;
        Some(UsedCluster { server: stored.id, initial_state: stored.initial_state() })
    }
}

impl Introduction for Callers {
    fn facts(&self, _peer: u32, refusal: Option<&str>) -> Vec<u8> {
        let empty_disk = DiskSummary::of(&Persister::new());
        let mut handshake = Handshake::new(&self.own, empty_disk, &Founders::new());
        handshake.refusal = refusal.map(str::to_owned);
        serde_json::to_vec(&handshake).unwrap_or_default()
    }

    fn judge(&self, _from: u32, handshake: &[u8], _is_connected: bool) -> Verdict {
        if let Ok(handshake) = serde_json::from_slice::<Handshake>(handshake)
            && handshake.has_data
        {
            self.with_data.lock().get_or_insert(handshake);
        }
        Verdict::Refused(format!("server {} has not started yet", self.own.id))
    }
}
