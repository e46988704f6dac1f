//! The errors after which a server must not be restarted. They decide its exit code.

use crate::advice::Advice;

/// The data directory belongs to another server, cluster or build. Restarting does not help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unfit(pub String);

/// The server with this id is no longer a member. Restarting does not help.
#[derive(Debug, thiserror::Error)]
#[error(
    "server {0} was removed from this cluster, and its id is not used again. {advice}",
    advice = Advice::Retire
)]
pub struct Removed(pub u32);

/// Classifies an error at startup. It becomes [`Unfit`] if the data is undamaged but was written by
/// another build or service, or if this build has a type that it cannot store.
pub(crate) fn cannot_start(error: rsm::Error) -> anyhow::Error {
    use raft::Error;
    use raft::offline::CorruptState;
    match error {
        rsm::Error::Snapshot(_)
        | rsm::Error::InitialState(_)
        | rsm::Error::Type(_)
        | rsm::Error::Raft(
            Error::Unreadable(_)
            | Error::OtherServer { .. }
            | Error::Corrupt(CorruptState::OtherBuild { .. }),
        ) => Unfit(error.to_string()).into(),
        _ => error.into(),
    }
}
