//! Asks the members of a group whether they can execute the leader's *release*, which is the
//! version of its machine together with the definitions of its types.
//!
//! The leader does so before it announces the release in the log, because a member with an older
//! build would have to stop at that entry.

use std::time::Duration;

use labgob::Fingerprint;
use labrpc::{CallError, ClientEnd};
use raft::{Raft, ServerId};

use super::group::Releases;
use super::release::{CanExecute, Release};
use crate::SubmitError;

/// The timeout of the first `CanExecute` RPC. Retries get longer, for distant members.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);

/// The pause before an unanswered `CanExecute` RPC is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Whether a member can execute a release.
pub(super) enum Readiness {
    /// It can. Contains the definitions that its state has before the upgrade.
    Ready(Vec<Fingerprint>),
    /// It cannot, for this reason.
    Older(String),
    /// It has not answered in time.
    Silent,
}

impl Releases {
    /// Checks that all members can execute this server's release. `previous` is the newest release
    /// that has been announced so far, if any.
    ///
    /// Returns the definitions of the state before the upgrade. The announcement carries them, so
    /// that every server can tell which fields are new, and reset those.
    pub(super) fn poll_members(
        &self,
        raft: &Raft,
        previous: Option<&Release>,
        timeout: Duration,
    ) -> Result<Vec<Fingerprint>, SubmitError> {
        if previous.is_some_and(|release| release.is_same_as(&self.own)) {
            // An announcement with an empty list resets no fields, so it is safe to repeat.
            return Ok(Vec::new());
        }

        let mut old_fingerprints = match previous {
            Some(release) => release.state_fingerprints(),
            None => self.lock_group().state_fingerprints(),
        };
        for (id, member) in raft.other_members() {
            let not_yet = |why| SubmitError::NotYet { server: server_number(id, &member), why };
            let member_fingerprints = match self.ask_readiness(raft, &member, timeout) {
                Readiness::Ready(fingerprints) => fingerprints,
                Readiness::Older(why) => return Err(not_yet(why)),
                Readiness::Silent if raft.state().is_stopped() => {
                    return Err(SubmitError::ShutDown);
                }
                Readiness::Silent => return Err(not_yet("it does not answer".to_owned())),
            };

            // Without a previous announcement, only the members' snapshots reveal older definitions
            // of the state. The first ones that differ from this build's apply.
            if previous.is_none() && !self.differs_from_own_state(&old_fingerprints) {
                old_fingerprints = member_fingerprints;
            }
        }
        Ok(old_fingerprints)
    }

    /// Asks a member whether it can execute this server's release. Retries for up to `timeout`,
    /// and only while `raft` runs.
    pub(super) fn ask_readiness(
        &self,
        raft: &Raft,
        member: &ClientEnd,
        timeout: Duration,
    ) -> Readiness {
        let began = labrt::now();
        let deadline = labrt::now() + timeout;
        while !raft.state().is_stopped() {
            match member.call_within::<CanExecute>(ANSWER_TIMEOUT + began.elapsed(), &self.own) {
                Ok(Ok(fingerprints)) => return Readiness::Ready(fingerprints),
                Ok(Err(why)) => return Readiness::Older(why),
                Err(CallError::NoReply) if labrt::now() < deadline => {
                    labrt::sleep(RETRY_PAUSE);
                }
                Err(CallError::NoReply) => return Readiness::Silent,
                Err(_) => return Readiness::Older("its build is older".to_owned()),
            }
        }
        Readiness::Silent
    }
}

/// The number by which an operator knows a member. If the transport has no ids, it counts from 1.
fn server_number(id: ServerId, member: &ClientEnd) -> usize {
    member.server_id().map_or(id.get() + 1, |id| id as usize)
}
