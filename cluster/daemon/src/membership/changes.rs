//! Membership changes while the cluster is running (§6), for the command `member`.
//!
//! A change is a request to Raft's leader. Users name servers by their ids, and Raft by numbers
//! ([`Peer`]). Every change can be repeated, so an interrupted sequence of changes can be resumed.
//!
//! [`Cluster::change`] repeats three steps until a leader confirms the change: it asks the servers
//! for the members and the leader, translates the user's [`Wish`] into Raft's [`Change`], and
//! submits that. An address may lead to a server of another cluster, a *foreign* one, whose answers
//! are ignored.

mod foreign;
mod wish;

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::ensure;
use labrpc::ClientEnd;
use raft::consensus::ChangeRejected;
use raft::membership::{Change, ChangeError};
use raft::rpc::ChangeMembers;
use raft::{Raft, ServerId};

use crate::affinity::ClusterDigest;
use crate::config::for_clients;
use crate::membership::report::{
    Report, ask_all_with_retry, can_elect, fetch_members, keep_cluster,
};
use crate::peer::{Peer, changes};
pub(crate) use foreign::refuse_foreign;
pub use wish::{Problem, Wish};

/// The longest wait for a change to be committed on this server.
const CHANGE_TIMEOUT: Duration = Duration::from_millis(1500);

/// The longest search for a leader that accepts a change, while the [`Leadership`] stays the same.
///
/// The time of an election does not count. Over the longest supported links, a round trip outlasts
/// two of three election timeouts, so an election now and then needs dozens of attempts. Removing
/// the leader always causes one.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest search including elections, because even connected servers may never get a leader.
const SEARCH_TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// The pause before the servers are asked again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Connections to the members of a cluster, from one of the members or from a client.
pub struct Cluster {
    /// This server's Raft. `None` in a client.
    local: Option<Raft>,
    others: Vec<ClientEnd>,
    /// Keeps the connections of a client open. `None` on a server, which has its own.
    endpoint: Option<wire::Endpoint>,
    /// The id of the cluster that has answered first. Servers of any other one are ignored.
    id: OnceLock<ClusterDigest>,
}

/// The servers that have answered a request for their reports.
struct Answers {
    own_cluster: Vec<(ClientEnd, Report)>,
    /// The ids of those that belong to another cluster.
    foreign_ids: Vec<u32>,
}

/// What is needed to request a change.
struct Survey {
    /// The current and former members. Empty if no server has answered.
    peers: Vec<Peer>,
    /// The other servers that may be the leader.
    possible_leaders: Vec<ClientEnd>,
    leadership: Leadership,
}

/// What the servers' answers show about their leader.
#[derive(Clone, Copy, PartialEq)]
enum Leadership {
    /// A server leads in this term.
    Term(u64),
    /// No leader has answered, but the servers are able to elect one.
    Electing,
    /// Too few servers are able to take part in an election, or none has answered.
    Stalled,
}

/// The outcome of a request for a change that was not refused.
#[derive(PartialEq)]
enum Submission {
    Committed,
    /// No leader has confirmed the change, but it may be in the log.
    Unconfirmed,
}

impl Cluster {
    /// Reaches the cluster from one of its servers, through the connections of its Raft.
    pub fn of(raft: &Raft) -> Cluster {
        let others = raft.other_members().into_iter().map(|(_, end)| end).collect();
        Cluster { local: Some(raft.clone()), others, endpoint: None, id: OnceLock::new() }
    }

    /// Reaches the cluster from a client, by connecting to the servers in `options`.
    ///
    /// # Errors
    /// Those of [`wire::Endpoint::start`].
    pub fn at(options: wire::Options) -> Result<Cluster, wire::Error> {
        let endpoint = wire::Endpoint::for_operator(options)?;
        let others = endpoint.ends();
        Ok(Cluster { local: None, others, endpoint: Some(endpoint), id: OnceLock::new() })
    }

    /// Connections to other servers of the same cluster.
    pub(crate) fn reconnect(&self, options: wire::Options) -> Result<Cluster, wire::Error> {
        Ok(Cluster { id: self.id.clone(), ..Cluster::at(options)? })
    }
}

/// Asking for the members.
impl Cluster {
    /// The ids of the servers that answer for another cluster.
    pub(crate) fn foreign_servers(&self) -> Vec<u32> {
        self.collect_reports().foreign_ids
    }

    /// The reports of the other servers of this cluster that answer, by id.
    pub(crate) fn reports(&self) -> BTreeMap<u32, Report> {
        let answers = self.collect_reports().own_cluster.into_iter();
        answers.filter_map(|(end, report)| Some((end.server_id()?, report))).collect()
    }

    /// Asks all other servers. The first answers determine which cluster is this one.
    fn collect_reports(&self) -> Answers {
        let all = ask_all_with_retry(&self.others);
        let mut own = all.clone();
        keep_cluster(&mut own, self.id.get().copied());
        if let Some((_, report)) = own.first() {
            self.id.get_or_init(|| report.cluster_id);
        }

        // A server without an id may be new, or its directory may come from an earlier release.
        let is_foreign = |id: Option<u64>| id.is_some() && self.id.get() != Some(&id);
        let foreign = all.iter().filter(|(_, report)| is_foreign(report.cluster_id));
        let foreign_ids = foreign.filter_map(|(end, _)| end.server_id()).collect();
        Answers { own_cluster: own, foreign_ids }
    }

    /// The members and former members, as the leader knows them. Without a leader, the newest list
    /// of those that the servers know. Empty if no server answers.
    pub fn list(&self) -> Vec<Peer> {
        self.survey().peers
    }

    /// Like [`list`](Cluster::list), for a client's first contact with the cluster.
    ///
    /// # Errors
    /// If no server answers.
    pub(crate) fn first_list(&self) -> anyhow::Result<Vec<Peer>> {
        let peers = self.list();
        ensure!(!peers.is_empty(), "no server lists its members: {}", self.problem());
        Ok(peers)
    }

    /// Like [`list`](Cluster::list), but retries until a server answers, at most until `deadline`.
    fn list_until(&self, deadline: labrt::Instant) -> Vec<Peer> {
        loop {
            let peers = self.list();
            if !peers.is_empty() || labrt::now() >= deadline {
                return peers;
            }
            labrt::sleep(RETRY_INTERVAL);
        }
    }

    /// Finds the members and the leader.
    fn survey(&self) -> Survey {
        let own = self.local.as_ref().map(|raft| Peer::all(&raft.members()));
        if let Some(raft) = self.local.as_ref().filter(|raft| raft.state().is_leader()) {
            return Survey {
                peers: own.unwrap_or_default(),
                possible_leaders: self.others.clone(),
                leadership: Leadership::Term(raft.inspect(|node| node.term().get())),
            };
        }
        self.evaluate(self.collect_reports(), own)
    }

    /// Chooses among the lists in `answers` and this server's `own`. The leader's is preferred,
    /// because a follower may have a longer one, with a change that is about to be overwritten.
    fn evaluate(&self, answers: Answers, own: Option<Vec<Peer>>) -> Survey {
        let Answers { own_cluster: reports, foreign_ids } = answers;
        let leaders = reports.iter().filter_map(|(end, report)| Some((report.leads?, end, report)));
        if let Some((term, end, report)) = leaders.max_by_key(|(term, ..)| *term) {
            return Survey {
                peers: report.latest.clone(),
                possible_leaders: vec![end.clone()],
                leadership: Leadership::Term(term),
            };
        }

        // No leader has answered, so take the newest list, and try every server of this cluster.
        let leadership =
            if can_elect(&reports) { Leadership::Electing } else { Leadership::Stalled };
        let lists = own.into_iter().chain(reports.into_iter().map(|(_, report)| report.latest));
        let peers = lists.max_by_key(|peers| changes(peers)).unwrap_or_default();
        let mut possible_leaders = self.others.clone();
        possible_leaders.retain(|end| end.server_id().is_none_or(|id| !foreign_ids.contains(&id)));
        Survey { peers, possible_leaders, leadership }
    }

    /// The list of one server. `None` if it does not answer.
    pub(crate) fn list_of(&self, id: u32) -> Option<Vec<Peer>> {
        fetch_members(self.others.iter().find(|end| end.server_id() == Some(id))?)
    }

    /// Describes the connection to each server, to explain why none has listed the members.
    fn problem(&self) -> String {
        let observed = |wire::PeerStats { peer, connected, problem, .. }| {
            let state = if connected { "connected, but no list" } else { "still connecting" };
            format!("server {peer}: {}", problem.as_deref().unwrap_or(state))
        };
        let peers = self.endpoint.iter().flat_map(wire::Endpoint::peers);
        peers.map(observed).collect::<Vec<_>>().join("; ")
    }
}

/// Changing the members.
impl Cluster {
    /// Checks that no foreign server answers at the address that `wish` gives to a member. `peers`
    /// must come from this cluster, and `options` are those of the client.
    pub(crate) fn check_address(
        &self,
        wish: &Wish,
        options: &wire::Options,
        peers: &[Peer],
    ) -> anyhow::Result<()> {
        refuse_foreign(wish, for_clients, options, self.id.get().copied().flatten(), peers)
    }

    /// Asks the leader for a change, and waits until it is committed. Returns the new list.
    ///
    /// # Errors
    /// [`Problem`]. It is [`Unknown`](Problem::Unknown) after about 10 s without a confirmation, or
    /// after up to a minute if the servers are holding elections meanwhile.
    pub fn change(&self, wish: &Wish) -> Result<Vec<Peer>, Problem> {
        let began = labrt::now();
        let mut deadline = began + SEARCH_TIMEOUT;
        let mut last_leadership = Leadership::Stalled;
        let mut last_attempt = None;
        while labrt::now() < deadline {
            let Survey { peers, possible_leaders, leadership } = self.survey();
            if leadership == Leadership::Electing || leadership != last_leadership {
                deadline = (labrt::now() + SEARCH_TIMEOUT).min(began + SEARCH_TIMEOUT_MAX);
            }
            last_leadership = leadership;

            if peers.is_empty() {
                labrt::sleep(RETRY_INTERVAL);
                continue;
            }

            // If the members already show the last attempt, it is in the log, but may not be
            // committed. Submit the same change again, so that the leader confirms it.
            let change = match last_attempt.take() {
                Some(change) if wish.is_true(&peers) => change,
                _ => wish.to_change(&peers)?,
            };
            if self.submit(&change, &peers, &possible_leaders)? == Submission::Committed {
                return Ok(self.list_until(deadline));
            }
            last_attempt = Some(change);
            labrt::sleep(RETRY_INTERVAL);
        }
        Err(Problem::Unknown)
    }

    /// Sends the change to this server, and then to each of `others`, until the leader answers.
    fn submit(
        &self,
        change: &Change,
        peers: &[Peer],
        others: &[ClientEnd],
    ) -> Result<Submission, Problem> {
        // Both iterators are lazy, so no server is asked after the one that decides.
        let local = self.local.iter().map(|raft| raft.change_members(change, CHANGE_TIMEOUT));
        let remote = others.iter().filter_map(|end| end.call::<ChangeMembers>(change).ok());
        for outcome in local.chain(remote) {
            match outcome {
                Ok(()) => return Ok(Submission::Committed),
                Err(ChangeError::Rejected(rejection)) => {
                    if let Some(problem) = explain_rejection(rejection, peers) {
                        return Err(problem);
                    }
                }
                // Our servers never have fixed members, so this one's Raft has not started yet.
                Err(ChangeError::OlderBuild(number)) => {
                    return Err(Problem::Unreachable(id_of(peers, number)));
                }
                // A deposed leader judges by its own list, which may lag.
                Err(ChangeError::NoMember(_) | ChangeError::Exists(_)) => {}
                Err(_) => return Ok(Submission::Unconfirmed),
            }
        }
        Ok(Submission::Unconfirmed)
    }
}

/// The problem to show to the user. `None` if another server, or a later attempt, may succeed.
fn explain_rejection(rejection: ChangeRejected, peers: &[Peer]) -> Option<Problem> {
    match rejection {
        ChangeRejected::NotLeader
        | ChangeRejected::NothingCommitted
        | ChangeRejected::InProgress
        | ChangeRejected::Busy(_) => None,
        // The server to be removed has won an election during the call. At the next attempt, it
        // transfers its leadership.
        ChangeRejected::Leader => None,
        ChangeRejected::Unreachable(number) => Some(Problem::Unreachable(id_of(peers, number))),
        ChangeRejected::Behind { id: number, entries } => {
            Some(Problem::Behind { id: id_of(peers, number), entries })
        }
        ChangeRejected::NoMajority => Some(Problem::NoMajority),
        other => Some(Problem::Rejected(other)),
    }
}

/// The id of the server with this number in Raft, or 0 if there is none.
fn id_of(peers: &[Peer], number: ServerId) -> u32 {
    peers.iter().find(|peer| peer.number as usize == number.get()).map_or(0, |peer| peer.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The race behind this rejection is too narrow for a test of a whole cluster to aim at.
    #[test]
    fn removing_a_server_that_has_just_become_the_leader_is_tried_again() {
        assert_eq!(explain_rejection(ChangeRejected::Leader, &[]), None);

        let permanent = ChangeRejected::Fixed;
        assert_eq!(explain_rejection(permanent, &[]), Some(Problem::Rejected(permanent)));
    }
}
