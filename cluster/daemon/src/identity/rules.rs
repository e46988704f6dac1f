//! Decides whether a server may take part, and whom it admits, in one pure function: [`decide`].
//!
//! Two servers exchange a [`Handshake`] on every new connection. It contains the sender's
//! `identity.json` ([`Stored`]), which says to which cluster its data directory belongs. One that
//! is empty, or that `init` or `restore` has just filled, belongs to none yet, and is called *new*:
//!
//! ```text
//!   filled ─┬─ most listed servers have the same data: they bootstrap ─┬─▶ belongs to one
//!           └─ others have already bootstrapped with that data ────────┤   cluster, permanently
//!   empty ──── a majority of a cluster's voters has data and answers ──┘
//! ```
//!
//! The rules maintain five invariants:
//!
//! 1. **A directory holds the data of only one cluster.** Until it is assigned to one, its server
//!    admits nobody, so its Raft receives no messages. An empty server never bootstraps, and
//!    neither does one from `init` that has heard from a cluster in use. Only a directory that Raft
//!    has not used yet can become new again, if the servers with which it was to bootstrap have
//!    chosen another cluster.
//! 2. **A server of a foreign cluster can make this server wait, but can never make it save
//!    anything.** So the clusters are compared first, and the rest of a foreign handshake is used
//!    only in messages. A server exits only if most of its voters belong to a foreign cluster, or
//!    if most voters of a foreign cluster, and at least two, count it as their member. Such a claim
//!    is void if the server's own cluster has retired one of that cluster's voters.
//! 3. **Only committed memberships count.** Neither the file nor a handshake ever contains an
//!    uncommitted one.
//! 4. **Otherwise, only its own cluster can make a server exit**: because it was removed, its
//!    directory is stale, or it holds committed entries that the others have lost.
//! 5. **An empty server replaces a member only at that member's address.** Admitting it makes the
//!    member's old directory permanently stale. An id alone is not enough for that, because it may
//!    have been copied along with a configuration file. The same holds for a second process with
//!    the id of a connected member, which may run on a copy of that member's directory.
//!
//! A cluster is identified by its [`Founders`], the directories that bootstrapped it. Earlier
//! releases record none, so two of their directories belong to the same cluster if they know a
//! common directory ([`Stored::shares_a_directory_with`]).
//!
//! [`bootstrap`] and [`joining`] have the rules that assign a new directory to a cluster, and
//! [`admission`] and [`foreign`] those that a server applies to its peers. The test module `search`
//! tries them in all orders of handshakes, crashes and mistakes.

mod admission;
mod bootstrap;
mod foreign;
mod joining;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::disk::DiskSummary;
use super::stored::{Founders, Stored};
use crate::advice::{Advice, History, format_ids};
use foreign::refuse_foreign_cluster;

/// Decides what a server saves, whether it admits the caller, and whether it must exit. Without a
/// caller, it only checks whether a new directory can be assigned to a cluster by now.
pub(super) fn decide(situation: Situation<'_>, caller: Option<Caller>) -> Decision {
    let mut stored = situation.stored.clone();
    let mut offer = Founders::new();
    let ruling = join_and_admit(situation, caller, &mut stored, &mut offer);

    let objection = ruling.as_ref().err();
    let calls_back = objection.is_some_and(|objection| objection.calls_back);
    let needs_restart =
        objection.is_some_and(|objection| objection.advice == Advice::Restart(stored.id));

    // Starting over saves the operator a restart, unless Raft needs another list of members. Only
    // an empty directory takes that list from another server.
    let keeps_members = stored.roster.is_none() || situation.disk.has_data;
    let starts_over = needs_restart && situation.can_start_over && keeps_members;
    let ruling = if starts_over { Err(Objection::starting_over(stored.id)) } else { ruling };
    Decision { stored, offer, calls_back, starts_over, ruling }
}

/// Applies the rules until one objects. Their changes to `stored` and `offer` count even then.
fn join_and_admit(
    situation: Situation<'_>,
    caller: Option<Caller>,
    stored: &mut Stored,
    offer: &mut Founders,
) -> Ruling {
    if stored.is_new {
        joining::find_cluster(situation, stored, offer)?;
    }
    match caller {
        Some(caller) => admission::admit(situation, stored, caller),
        None => Ok(()),
    }
}

/// What a server tells a peer about itself. It travels as JSON, so later builds may add fields.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(super) struct Handshake {
    /// The sender's `identity.json`.
    pub(super) stored: Stored,
    /// Whether the sender's disk holds anything that other servers may rely on.
    pub(super) has_data: bool,
    /// Where other servers can reach this one.
    pub(super) address: Option<String>,
    /// Why this server has just refused the receiver.
    pub(super) refusal: Option<String>,
    /// The index of the last log entry, for messages.
    pub(super) last: u64,
    /// Present if the sender is new and may bootstrap a cluster. Holds the founders that the sender
    /// proposes, and is empty until it makes such an offer.
    pub(super) offer: Option<Founders>,
    /// A random id of the sender's process, which [`Handshake::new`] leaves to its caller.
    pub(super) process: Option<u64>,
    /// Set by the receiver if another server with the same id was connected when this arrived.
    #[serde(skip)]
    pub(super) is_duplicate: bool,
    /// Set by the receiver if, in addition, it has last admitted another process with that id.
    #[serde(skip)]
    pub(super) is_rival: bool,
}

impl Handshake {
    /// The handshake that a server sends. The caller adds the fields that describe its process.
    pub(super) fn new(stored: &Stored, disk: DiskSummary, offer: &Founders) -> Handshake {
        let mut sent = Stored { checkpoint: None, ..stored.clone() };
        // A new directory sends no roster, because it does not speak for any cluster yet.
        if stored.is_new {
            sent.roster = None;
        }

        Handshake {
            stored: sent,
            has_data: disk.has_data,
            address: None,
            refusal: None,
            last: disk.last,
            offer: (stored.is_new && disk.has_data).then(|| offer.clone()),
            process: None,
            is_duplicate: false,
            is_rival: false,
        }
    }

    /// Whether the sender belongs to the same cluster as the directory with the file `stored`.
    /// Neither of them may be new.
    fn is_in_cluster_of(&self, stored: &Stored, has_data: bool) -> bool {
        let theirs = &self.stored;
        if !stored.founders.is_empty() && !theirs.founders.is_empty() {
            return stored.founders == theirs.founders;
        }

        // A directory of an earlier release has no founders. Without data, it may join any cluster.
        let directory_may_join = stored.founders.is_empty() && !has_data;
        let sender_may_join = theirs.founders.is_empty() && !self.has_data;
        stored.shares_a_directory_with(theirs) || directory_may_join || sender_may_join
    }

    /// Whether the sender belongs to a cluster that may have executed requests.
    pub(super) fn is_from_used_cluster(&self) -> bool {
        !self.stored.is_new && !self.stored.is_first_index(self.last)
    }

    /// The sender's log, as advice describes it.
    fn history(&self) -> History {
        History { server: self.stored.id, last: Some(self.last) }
    }
}

/// The input of [`decide`].
#[derive(Clone, Copy)]
pub(super) struct Situation<'a> {
    /// This server's `identity.json` before the decision.
    pub(super) stored: &'a Stored,
    pub(super) disk: DiskSummary,
    /// The founders that this server has offered so far. Empty if it has made no offer.
    pub(super) offer: &'a Founders,
    /// The latest handshake of each server that has recently called but was not admitted, by id.
    pub(super) pending: &'a BTreeMap<u32, Handshake>,
    /// Whether every running server has had time to call this one. Only advice depends on this.
    pub(super) has_waited: bool,
    /// Whether this process has ever heard from a cluster that may have executed requests.
    pub(super) knows_used_cluster: bool,
    /// Whether this server's Raft has already started, using the members in `stored`.
    pub(super) raft_runs: bool,
    /// Whether the program would act on [`Decision::starts_over`]. Otherwise it must exit instead.
    pub(super) can_start_over: bool,
}

impl<'a> Situation<'a> {
    /// The pending handshakes of servers that already belong to a cluster.
    fn cluster_members(self) -> impl Iterator<Item = &'a Handshake> {
        self.pending.values().filter(|peer| !peer.stored.is_new)
    }

    /// Those of [`cluster_members`](Self::cluster_members) that are in the cluster of `peer`.
    fn cluster_of(self, peer: &'a Handshake) -> impl Iterator<Item = &'a Handshake> {
        self.cluster_members().filter(|other| other.is_in_cluster_of(&peer.stored, peer.has_data))
    }

    /// This server's log, as advice describes it.
    fn history(self) -> History {
        History { server: self.stored.id, last: Some(self.disk.last) }
    }
}

/// The server that asks to be admitted. Its handshake is in [`Situation::pending`].
#[derive(Clone, Copy)]
pub(super) struct Caller {
    pub(super) id: u32,
    /// Another connection of a server with this id is open.
    pub(super) is_connected: bool,
    /// This server has opened the connection, which proves that the other one listens at the
    /// address recorded for its id.
    pub(super) is_reached: bool,
}

/// The output of [`decide`], which the server must carry out.
pub(super) struct Decision {
    /// The next content of `identity.json`, which is usually unchanged.
    pub(super) stored: Stored,
    /// The founders to offer in this server's next handshake.
    pub(super) offer: Founders,
    /// Whether this server should call the refused caller now, to see if it answers at its address.
    pub(super) calls_back: bool,
    /// Whether this server's bootstrap has failed. It must then close its connections, and make its
    /// directory new again as a restart would ([`Stored::prepare_start`]).
    pub(super) starts_over: bool,
    /// `Ok` means that this server belongs to a cluster, and admits the caller if there is one.
    pub(super) ruling: Ruling,
}

/// The outcome of a rule.
pub(super) type Ruling = Result<(), Objection>;

/// Why a server waits, refuses a peer, or exits.
#[derive(Clone, Debug)]
pub(crate) struct Objection {
    /// Whether the server that raises the objection must exit.
    pub(super) must_exit: bool,
    /// Whether that server should call the refused peer, to verify its address.
    calls_back: bool,
    /// What is wrong, in a sentence for the operator.
    pub(super) finding: String,
    pub(crate) advice: Advice,
}

impl Objection {
    /// An objection that requires no further action from this server.
    pub(super) fn new(finding: String, advice: Advice) -> Objection {
        Objection { must_exit: false, calls_back: false, finding, advice }
    }

    /// The objection with which a server refuses all peers while it gives up a failed bootstrap.
    pub(super) fn starting_over(id: u32) -> Objection {
        let finding = format!(
            "the others have bootstrapped a cluster without server {id}, which has not saved \
             anything yet and starts over"
        );
        Objection::new(finding, Advice::Wait)
    }

    /// Returns the text for the operator, and notifies the test observer ([`Advice::give`]).
    pub(crate) fn give(&self) -> String {
        self.advice.give();
        self.to_string()
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.advice {
            Advice::Wait => f.write_str(&self.finding),
            _ => write!(f, "{}. {}", self.finding, self.advice),
        }
    }
}

/// An objection after which this server keeps running.
fn refuse(finding: String, advice: Advice) -> Ruling {
    Err(Objection::new(finding, advice))
}

/// An objection to a peer that must first prove that it listens at the address of its id.
fn refuse_and_call_back(finding: String) -> Ruling {
    Err(Objection { calls_back: true, ..Objection::new(finding, Advice::Wait) })
}

/// An objection after which this server must exit.
fn exit(finding: String, advice: Advice) -> Ruling {
    Err(Objection { must_exit: true, ..Objection::new(finding, advice) })
}

/// The size of the smallest majority of `count` servers.
pub(super) fn majority(count: usize) -> usize {
    count / 2 + 1
}

/// Refuses a server with another list of members, because the two could form majorities that do not
/// overlap.
fn refuse_other_members(ours: &Stored, theirs: &Stored) -> Ruling {
    let finding = format!(
        "server {} counts the members {}, and server {} counts {}",
        theirs.id,
        format_ids(&theirs.members),
        ours.id,
        format_ids(&ours.members)
    );
    refuse(finding, Advice::EditOptions)
}
