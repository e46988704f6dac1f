//! A release of a service, and the two messages that carry one during a rolling upgrade: the leader
//! asks each member [`CanExecute`], and then appends an [`Announcement`] to the log.
//!
//! A [`Description`] spells out the definition of a type, and its [`Fingerprint`] identifies that
//! definition in stored logs and snapshots. Names are part of it, so don't rename these types or
//! their fields.

use labgob::{Change, Description, Fingerprint, NO_LIMIT};
use labrpc::Method;
use serde::{Deserialize, Serialize};

use crate::StateMachine;
use crate::entry::Operation;

/// A version of a machine, and the definitions of its data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Release {
    /// [`StateMachine::VERSION`].
    pub(super) version: u32,
    /// The definition of log entries.
    pub(super) requests: Description,
    /// The definitions of the values in a snapshot, in order.
    pub(super) state: Vec<Description>,
}

impl Release {
    /// The release of this build of the machine `M`.
    pub(super) fn of<M: StateMachine>() -> Release {
        let requests = Description::of::<Operation<M::Request>>();
        Release { version: M::VERSION, requests, state: M::definitions() }
    }

    /// The fingerprints of the values in a snapshot, in order.
    pub(super) fn state_fingerprints(&self) -> Vec<Fingerprint> {
        self.state.iter().map(|description| description.fingerprint).collect()
    }

    /// Whether both releases have the same version and the same definitions.
    pub(super) fn is_same_as(&self, other: &Release) -> bool {
        self.version == other.version
            && self.requests.fingerprint == other.requests.fingerprint
            && self.state_fingerprints() == other.state_fingerprints()
    }

    /// Checks that a server built for this release can execute the release `other`.
    pub(super) fn check(&self, other: &Release) -> Result<(), Incompatible> {
        if other.version > self.version {
            let reason = format!("version {} is newer than {}", other.version, self.version);
            return Err(Incompatible::Newer(reason));
        }

        self.requests.check(&other.requests)?;
        for (own_value, other_value) in self.state.iter().zip(&other.state) {
            own_value.check(other_value)?;
        }
        Ok(())
    }
}

/// The reason why a server cannot execute the release that wrote the data.
#[derive(Debug, thiserror::Error)]
pub(super) enum Incompatible {
    #[error(
        "the data was written by a newer build ({0}). The data is intact: start the newer build, \
         or restore the field or variant that was removed"
    )]
    Newer(String),
    #[error(
        "a type has changed incompatibly since the data was written ({0}). The data is intact: \
         undo the change, and add new fields and variants only at the end"
    )]
    Changed(String),
}

impl From<Change> for Incompatible {
    fn from(change: Change) -> Incompatible {
        match change {
            Change::Unknown { .. } => Incompatible::Newer(change.to_string()),
            _ => Incompatible::Changed(without_envelopes(change.to_string())),
        }
    }
}

/// Rewords a change of a field in which one of our types holds the user's request or reply.
fn without_envelopes(change: String) -> String {
    const REWORDINGS: [(&str, &str); 5] = [
        ("`request` of Operation was Numbered and is Stamped", "the service has gained a clock"),
        ("`request` of Operation was Stamped and is Numbered", "the service has lost its clock"),
        ("`request` of Operation was", "the type of a request was"),
        ("`request` of Numbered was", "the type of a request was"),
        ("`reply` of Last was", "the type of a reply was"),
    ];
    REWORDINGS.iter().fold(change, |change, (ours, users)| change.replace(ours, users))
}

/// The log entry that activates a release for the whole group.
#[derive(Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(super) release: Release,
    /// The definitions of the state before this entry. Every server resets the fields that they
    /// lack. The list is empty, and nothing is reset, if no server has a snapshot with other
    /// definitions, or if the entry repeats the group's release.
    pub(super) before: Vec<Fingerprint>,
}

impl Announcement {
    pub(super) fn decode(command: &[u8]) -> Result<Announcement, String> {
        labgob::decode_with_limit(command, NO_LIMIT).map_err(|problem| problem.to_string())
    }
}

/// The RPC `Raft.CanExecute` asks a member whether it can execute a release. If it can, it replies
/// with the current definitions of its state. Otherwise it replies with its version and the reason.
pub(super) struct CanExecute;

impl Method for CanExecute {
    const SERVICE: &'static str = "Raft";
    const METHOD: &'static str = "CanExecute";
    type Args = Release;
    type Reply = Result<Vec<Fingerprint>, String>;
}
