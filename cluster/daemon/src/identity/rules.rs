//! Decides whether a server may take part, and whom it admits, in one pure function: [`decide`].
//!
//! ```text
//!   new ─┬─ the listed servers are new too: they bootstrap ────────┬─▶ belongs to one cluster,
//!        └─ a majority of a cluster's voters has data and answers ─┘   permanently
//! ```
//!
//! 1. **A directory holds the data of only one cluster.** Until it is assigned to one, its server
//!    admits nobody, so its Raft receives no messages. To bootstrap, the new server with the lowest
//!    id offers a set of [`Founders`], once it has heard from all listed servers, or from a
//!    majority after a wait. It saves nothing until another server has accepted the offer. An empty
//!    server that hears from a server with data never bootstraps. Restored directories count as
//!    new, and bootstrap a cluster with others that were restored from the same backup. If a
//!    bootstrap fails because the other founders have chosen another cluster, an unused directory
//!    becomes new again.
//! 2. **A server of a foreign cluster can make this server wait, but can never make it save
//!    anything.** So the clusters are compared first, and the rest of a foreign handshake is used
//!    only in messages. A server exits only if most of its voters belong to a foreign cluster.
//! 3. **Only committed memberships count.** Neither the file nor a handshake ever contains an
//!    uncommitted one.
//! 4. **Otherwise, only its own cluster can make a server exit**: because it was removed, its
//!    directory is stale, or it holds committed entries that the others have lost.
//! 5. **An empty server replaces a member only at that member's address.** Admitting it makes the
//!    member's old directory permanently stale. An id alone is not enough for that, because it may
//!    have been copied along with a configuration file. The same holds for a second process with
//!    the id of a connected member, which may run on a copy of that member's directory.
//!
//! Directories of earlier releases have no founders. Two of them belong to the same cluster if they
//! know a common directory ([`Stored::shares_a_directory_with`]).
//!
//! The test module `search` tries these rules in all orders of handshakes, crashes and mistakes.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::stored::{Disk, Founders, Roster, Stored};
use crate::advice::{Advice, History, IF_LOST, list};
use crate::config::Founding;
use crate::peer::changes;

/// What a server tells a peer about itself. Later builds may add fields, and earlier ones lack
/// some.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(super) struct Handshake {
    pub(super) stored: Stored,
    pub(super) has_data: bool,
    /// Where other servers can reach this one.
    pub(super) address: Option<String>,
    /// Why this server has just refused the receiver.
    pub(super) refusal: Option<String>,
    /// The index of the last log entry, for messages.
    #[serde(default)]
    pub(super) last: Option<u64>,
    /// Present if the sender is new and may bootstrap a cluster. Holds the founders that the sender
    /// proposes, and is empty until it makes such an offer.
    #[serde(default)]
    pub(super) offer: Option<Founders>,
    /// A random id of the sender's process. `None` from earlier releases.
    #[serde(default)]
    pub(super) process: Option<u64>,
    /// Set by the receiver if another server with the same id was connected when this arrived.
    #[serde(skip)]
    pub(super) is_duplicate: bool,
    /// Set by the receiver if, in addition, it has last admitted another process with that id.
    #[serde(skip)]
    pub(super) is_rival: bool,
}

/// The input of [`decide`].
#[derive(Clone, Copy)]
pub(super) struct Situation<'a> {
    pub(super) stored: &'a Stored,
    pub(super) disk: Disk,
    pub(super) founding: Founding,
    /// The latest handshake of each server that has recently called but was not admitted, by id.
    pub(super) pending: &'a BTreeMap<u32, Handshake>,
    /// Whether every running server has had time to call this one.
    pub(super) has_waited: bool,
    /// Whether this process has created the directory's identity. Otherwise, a directory without
    /// data may be a stale copy of one that has voted.
    pub(super) is_created_here: bool,
    /// Whether this server's Raft has already started, using the members in `stored`.
    pub(super) raft_runs: bool,
    /// Whether the program would act on [`Decision::starts_over`]. Otherwise it must exit instead.
    pub(super) can_start_over: bool,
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

pub(super) struct Decision {
    /// The next content of `identity.json`, which is usually unchanged.
    pub(super) save: Stored,
    /// The founders to offer in this server's next handshake.
    pub(super) offer: Founders,
    /// Whether this server should call the refused caller now, to see if it answers at its address.
    pub(super) calls_back: bool,
    /// Whether this server's bootstrap has failed. It must then close its connections, and make its
    /// directory new again as a restart would ([`Stored::begin`]).
    pub(super) starts_over: bool,
    /// `Ok` means that this server belongs to a cluster, and admits the caller if there is one.
    pub(super) ruling: Result<(), Objection>,
}

/// Why a server waits, refuses a peer, or exits.
#[derive(Clone, Debug)]
pub(crate) struct Objection {
    /// Whether the server that raises the objection must exit.
    pub(super) must_exit: bool,
    pub(super) finding: String,
    pub(crate) advice: Advice,
}

impl Objection {
    /// See [`Decision::starts_over`].
    pub(super) fn starting_over(id: u32) -> Objection {
        let finding = format!(
            "the others have bootstrapped a cluster without server {id}, which has not saved \
             anything yet and starts over"
        );
        Objection { must_exit: false, finding, advice: Advice::Wait }
    }

    /// The text for the operator: see [`Advice::give`].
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

fn refuse<T>(finding: String, advice: Advice) -> Result<T, Objection> {
    Err(Objection { must_exit: false, finding, advice })
}

fn exit<T>(finding: String, advice: Advice) -> Result<T, Objection> {
    Err(Objection { must_exit: true, finding, advice })
}

pub(super) fn majority(count: usize) -> usize {
    count / 2 + 1
}

/// Decides what a server saves, whether it admits the caller, and whether it must exit.
pub(super) fn decide(now: Situation<'_>, caller: Option<Caller>) -> Decision {
    let (mut save, mut offer) = (now.stored.clone(), Founders::new());
    let mut ruling = Ok(());
    if save.is_new {
        ruling = find_cluster(now, &mut save, &mut offer);
    }
    let mut calls_back = false;
    if let Some(caller) = caller.filter(|_| ruling.is_ok()) {
        ruling = admit(now, &mut save, caller, &mut calls_back);
    }
    // Only Raft's list of members cannot change without a restart, and only an empty directory
    // takes that list from another server.
    let keeps_members = save.roster.is_none() || now.disk.has_data;
    let starts_over = now.can_start_over
        && keeps_members
        && ruling.as_ref().is_err_and(|it| it.advice == Advice::Restart(save.id));
    if starts_over {
        ruling = Err(Objection::starting_over(save.id));
    }
    Decision { save, offer, calls_back, starts_over, ruling }
}

/// The handshake that a server sends. The caller adds the fields that describe its process.
pub(super) fn handshake(
    stored: &Stored,
    disk: Disk,
    founding: Founding,
    offer: &Founders,
) -> Handshake {
    let mut told = stored.clone();
    // A new directory sends no roster, because earlier releases exit if any roster says that they
    // were removed, even one from another cluster.
    told.roster.take_if(|_| stored.is_new);
    let offer = may_bootstrap(stored, disk, founding).then(|| offer.clone());
    let (has_data, last) = (disk.has_data, Some(disk.last));
    Handshake {
        stored: told,
        has_data,
        address: None,
        refusal: None,
        last,
        offer,
        process: None,
        is_duplicate: false,
        is_rival: false,
    }
}

/// An empty directory that has a roster got it from a running cluster, so it must not bootstrap.
fn may_bootstrap(stored: &Stored, disk: Disk, founding: Founding) -> bool {
    stored.is_new && (disk.has_data || founding != Founding::Never && stored.roster.is_none())
}

/// Whether two directories, neither of them new, belong to the same cluster. The flag with each one
/// says whether it has data.
fn in_same_cluster((one, one_has): (&Stored, bool), (other, other_has): (&Stored, bool)) -> bool {
    if !one.founders.is_empty() && !other.founders.is_empty() {
        return one.founders == other.founders;
    }
    // In earlier releases, a directory without data may join any cluster.
    let is_open = |stored: &Stored, has_data: bool| stored.founders.is_empty() && !has_data;
    one.shares_a_directory_with(other) || is_open(one, one_has) || is_open(other, other_has)
}

impl Handshake {
    fn dir(&self) -> (&Stored, bool) {
        (&self.stored, self.has_data)
    }

    /// The number of membership changes that the sender knows.
    fn changes(&self) -> usize {
        self.stored.roster.as_ref().map_or(0, |roster| changes(&roster.peers))
    }
}

impl<'a> Situation<'a> {
    /// The pending handshakes of servers that already belong to a cluster.
    fn cluster_members(self) -> impl Iterator<Item = &'a Handshake> {
        self.pending.values().filter(|peer| !peer.stored.is_new)
    }

    /// Refuses a server of a foreign cluster. If most voters are foreign, this server is the one
    /// that must exit.
    fn foreign_cluster<T>(self, me: &Stored, peer: &Handshake) -> Result<T, Objection> {
        let (id, from, voters) = (me.id, peer.stored.id, me.voters());
        let is_foreign = |peer: &&Handshake| {
            let is_related = !me.is_new && in_same_cluster((me, self.disk.has_data), peer.dir());
            // Do not count a retired machine that merely has the id of a connected member.
            voters.contains(&peer.stored.id) && !is_related && !peer.is_duplicate
        };
        let foreign: Vec<u32> =
            self.cluster_members().filter(is_foreign).map(|it| it.stored.id).collect();
        // Servers that start together can accept different bootstrap offers. If too few of this
        // server's founders are left for a majority, it must try again.
        let is_unused = !me.is_new && me.is_unused(self.disk);
        let left = me.founders.keys().filter(|founder| !foreign.contains(founder)).count();
        let lacks_majority = me.is_among(&me.founders) && left < majority(voters.len());
        let must_exit = foreign.len() >= majority(voters.len()) || is_unused && lacks_majority;
        let finding = format!(
            "the data directories of server {from} and server {id} belong to different clusters"
        );
        let own = History { server: id, last: Some(self.disk.last) };
        let other = History { server: from, last: peer.last };
        let advice = if must_exit {
            // An unused directory can become new again, in most cases without an exit.
            if is_unused { Advice::Restart(id) } else { Advice::Choose(own, other) }
        } else if me.is_new {
            Advice::Choose(own, other)
        } else {
            Advice::Choose(other, own)
        };
        Err(Objection { must_exit, finding, advice })
    }
}

/// Assigns a new directory to a cluster, or says what it is waiting for.
fn find_cluster(
    now: Situation<'_>,
    me: &mut Stored,
    offer: &mut Founders,
) -> Result<(), Objection> {
    let founded = || now.cluster_members().filter(|peer| me.is_among(&peer.stored.founders));
    // A founder joins without a majority, unless it may be a copy from before the bootstrap. Two
    // such copies would elect each other, and serve an empty store.
    let may_be_stale =
        !now.is_created_here && !now.disk.has_data && founded().any(|peer| peer.has_data);
    if let Some(peer) = founded().max_by_key(|peer| peer.changes()).filter(|_| !may_be_stale) {
        return join_cluster(now, me, peer);
    }
    if now.disk.has_data {
        if let Some(peer) = restored_earlier(now) {
            return join_cluster(now, me, peer);
        }
        let bootstrapped = bootstrap(now, me, offer);
        return match now.cluster_members().next() {
            Some(peer) if bootstrapped.is_err() && offer.is_empty() => {
                now.foreign_cluster(me, peer)
            }
            _ => bootstrapped,
        };
    }
    let with_data = || now.cluster_members().filter(|peer| peer.has_data);
    let (mut missing, mut unlisted) = (None, None);
    for peer in with_data() {
        let related = || with_data().filter(|other| in_same_cluster(peer.dir(), other.dir()));
        if related().any(|other| other.changes() > peer.changes()) {
            continue;
        }
        let voters = peer.stored.voters();
        let has_answered = |id: &u32| related().any(|other| other.stored.id == *id);
        if voters.iter().filter(|id| has_answered(id)).count() >= majority(voters.len()) {
            if peer.stored.members.contains(&me.id) {
                return join_cluster(now, me, peer);
            }
            unlisted = Some(peer); // its cluster may be foreign, so try the others first
            continue;
        }
        let others: Vec<u32> = voters.iter().copied().filter(|id| *id != me.id).collect();
        missing = Some(if others.len() >= majority(voters.len()) {
            Advice::Start(others.into_iter().filter(|id| !has_answered(id)).collect())
        } else {
            Advice::Restore
        });
    }
    if let Some(peer) = unlisted.filter(|_| missing.is_none()) {
        return join_cluster(now, me, peer); // refuses, and names the reason
    }
    if let Some(peer) = now.pending.values().find(|peer| peer.has_data) {
        let (id, from) = (me.id, peer.stored.id);
        let mut finding = format!(
            "server {id} has an empty data directory, and server {from} has data: server {id} \
             waits until a majority with data answers"
        );
        let advice = if now.has_waited { missing.unwrap_or(Advice::Restore) } else { Advice::Wait };
        if matches!(advice, Advice::Start(_)) {
            finding = format!("{finding}. {IF_LOST}");
        }
        return refuse(finding, advice);
    }
    // Earlier releases bootstrap a cluster without founders.
    match now.cluster_members().find(|peer| peer.stored.founders.is_empty()) {
        Some(peer) => join_cluster(now, me, peer),
        None => bootstrap(now, me, offer),
    }
}

/// A member of a cluster that has already bootstrapped from the same backup, without this server.
fn restored_earlier(now: Situation<'_>) -> Option<&Handshake> {
    let me = now.stored;
    let same_backup = || now.cluster_members().filter(|peer| peer.stored.origin() == me.origin());
    // If the cluster knows this server by another directory, the backup is stale by now.
    let knows_another = |peer: &Handshake| {
        let known = peer.stored.known.get(&me.id);
        peer.stored.founders.contains_key(&me.id)
            || known.is_some_and(|known| known.dir != me.epoch.dir)
    };
    let has_same_number = |peer: &&Handshake| {
        let is_changed = peer.stored.roster.is_some();
        peer.stored.number(me.id) == me.number(me.id)
            && (is_changed || peer.stored.members == me.members)
    };
    same_backup().find(has_same_number).filter(|_| !same_backup().any(knows_another))
}

/// Bootstraps a cluster with other new servers, or says which of them are missing.
fn bootstrap(now: Situation<'_>, me: &mut Stored, offer: &mut Founders) -> Result<(), Objection> {
    let id = me.id;
    if !may_bootstrap(me, now.disk, now.founding) {
        let others = me.voters().into_iter().filter(|other| *other != id).collect();
        return refuse(
            format!("server {id} has an empty data directory, and waits to join its cluster"),
            Advice::Start(others),
        );
    }
    let new = || now.pending.values().filter(|peer| peer.offer.is_some());
    let is_compatible = |peer: &&Handshake| {
        peer.stored.members == me.members
            && peer.has_data == now.disk.has_data
            && peer.stored.origin() == me.origin()
    };
    let is_enough = |founders: &Founders| match now.founding {
        Founding::All => founders.len() == me.members.len(),
        _ => founders.len() >= majority(me.members.len()),
    };
    let mut founders: Founders =
        new().filter(is_compatible).map(|peer| (peer.stored.id, peer.stored.epoch.dir)).collect();
    founders.insert(id, me.epoch.dir);
    let lowest = new().find(is_compatible).filter(|peer| peer.stored.id < id);
    let agreed = match lowest {
        Some(peer) => peer.offer.clone().filter(|it| me.is_among(it) && is_enough(it)),
        // An empty server that lists only itself may be the original member of a cluster that has
        // since grown. So it first waits to see whether other members call.
        None if me.members.len() == 1 => {
            Some(founders.clone()).filter(|_| now.has_waited || now.disk.has_data)
        }
        None => {
            if founders.len() == me.members.len() || now.has_waited && is_enough(&founders) {
                offer.clone_from(&founders);
            }
            None
        }
    };
    if let Some(agreed) = agreed {
        (me.founders, me.is_new) = (agreed, false);
        return Ok(());
    }
    if let Some(peer) = new().find(|peer| !is_compatible(peer)).filter(|_| offer.is_empty()) {
        let from = peer.stored.id;
        if peer.stored.members != me.members {
            return other_members(me, &peer.stored);
        }
        if peer.has_data {
            let finding = format!("server {from} and server {id} have different backups");
            let own = History { server: id, last: Some(now.disk.last) };
            return refuse(finding, Advice::Choose(own, History { server: from, last: peer.last }));
        }
    }
    let missing: Vec<u32> =
        me.members.iter().copied().filter(|other| !founders.contains_key(other)).collect();
    let is_late = now.has_waited && !is_enough(&founders);
    let advice = if is_late { Advice::Start(missing) } else { Advice::Wait };
    refuse(format!("server {id} is new, and waits for the others to bootstrap a cluster"), advice)
}

/// Assigns a new directory to the cluster of `peer`.
fn join_cluster(now: Situation<'_>, me: &mut Stored, peer: &Handshake) -> Result<(), Objection> {
    let (id, theirs) = (me.id, &peer.stored);
    // A new directory cannot be sure that this is its cluster, so its server does not exit.
    if theirs.has_removed(id) {
        let finding = format!("the cluster of server {} has removed server {id}", theirs.id);
        return refuse(finding, Advice::Retire);
    }
    // Only an empty directory adopts the peer's members, because a restored directory has its
    // members in its own log.
    if !now.disk.has_data {
        let is_joining = me.roster.is_some();
        match &theirs.roster {
            Some(roster) if theirs.number(id).is_some() => {
                me.roster = Some(Roster { first: 0, ..roster.clone() });
                me.members.clone_from(&theirs.members);
                me.moved.clone_from(&theirs.moved);
            }
            None if is_joining && theirs.number(id) == me.number(id) => {}
            None if !is_joining && theirs.members == me.members => {}
            None if !is_joining => return other_members(me, theirs),
            _ => return refuse(format!("server {id} is not a member yet"), Advice::Wait),
        }
        me.known.clone_from(&theirs.known);
        me.known.remove(&id);
        // This directory may receive data before each of these peers has admitted it. Its epoch
        // must then be later than any that they remember for this server.
        for other in now.cluster_members().filter(|other| in_same_cluster(peer.dir(), other.dir()))
        {
            me.epoch = me.epoch.after(other.stored.known.get(&id).copied(), false);
        }
    }
    (me.founders, me.is_new) = (theirs.founders.clone(), false);
    // Raft may already be running with the members from the options. If the cluster has more voters
    // than that, a few empty servers could mistake themselves for a majority. So if the list has
    // grown, or this server's number in Raft has changed, exit and restart with the members that
    // were just saved.
    let before = now.stored;
    let has_grown = before.roster.is_none() && me.voters().len() > before.members.len();
    if now.raft_runs && (me.number(id) != before.number(id) || has_grown) {
        let finding = format!(
            "server {id} has started with outdated members, and has now saved the current ones"
        );
        return exit(finding, Advice::Restart(id));
    }
    Ok(())
}

fn other_members(me: &Stored, theirs: &Stored) -> Result<(), Objection> {
    let (ours, others) = (list(&me.members), list(&theirs.members));
    let (id, from) = (me.id, theirs.id);
    let finding =
        format!("server {from} counts the members {others}, and server {id} counts {ours}");
    refuse(finding, Advice::EditOptions)
}

/// Decides whether to admit the caller. This server already belongs to a cluster.
fn admit(
    now: Situation<'_>,
    me: &mut Stored,
    caller: Caller,
    calls_back: &mut bool,
) -> Result<(), Objection> {
    let (id, from, has_data) = (me.id, caller.id, now.disk.has_data);
    let Some(peer) = now.pending.get(&from).filter(|peer| peer.stored.id == from) else {
        return refuse(
            format!("server {from} has the data directory of another server"),
            Advice::EditOptions,
        );
    };
    let theirs = &peer.stored;
    if theirs.is_new {
        let reason = peer.refusal.clone();
        let waits = format!("the data directory of server {from} does not belong to a cluster yet");
        return refuse(reason.unwrap_or(waits), Advice::Wait);
    }
    if !in_same_cluster((me, has_data), peer.dir()) {
        return now.foreign_cluster(me, peer);
    }
    // A start begins a new epoch, so admitting a copy would make an idle original stale. This comes
    // before anything else in the handshake is believed.
    if peer.is_rival && peer.has_data {
        *calls_back = true;
        let finding = format!(
            "a second process claims the id {from} while server {from} is connected, and is \
             admitted once it answers at the address of server {from}. If it runs on a copy of \
             that server's data directory, stop it, and open the copy with `restore`"
        );
        return refuse(finding, Advice::Wait);
    }
    let is_certain = !me.founders.is_empty() && me.founders == theirs.founders
        || me.shares_a_directory_with(theirs);
    if is_certain && theirs.has_removed(id) {
        me.roster.clone_from(&theirs.roster);
        return exit(format!("server {id} was removed from this cluster"), Advice::Retire);
    }
    if me.has_removed(from) {
        return refuse(format!("server {from} was removed from this cluster"), Advice::Retire);
    }
    compare_numbers(me, peer, is_certain)?;
    let remembered = theirs.known.get(&id).copied();
    if !me.is_up_to_date(has_data, remembered.as_ref()) {
        let finding = format!(
            "server {from} has seen a later state of server {id}: this data directory is stale, \
             or was replaced"
        );
        return Err(Objection { must_exit: is_certain, finding, advice: Advice::Refill(id) });
    }
    let known = me.known.get(&from).copied();
    if !theirs.is_up_to_date(peer.has_data, known.as_ref()) {
        // The handshake may merely have been delayed. If the caller's directory really is stale, it
        // finds that out itself, with the check above.
        let finding = format!(
            "server {from} reports an earlier state than server {id} remembers. If its data \
             directory is stale, it exits, and its log says what to do"
        );
        return refuse(finding, Advice::Wait);
    }
    if is_certain {
        compare_terms(me, now.disk, peer)?;
    }
    let is_replacement = !peer.has_data && known.is_some_and(|it| it.dir != theirs.epoch.dir);
    if is_replacement && caller.is_reached {
        // Record the new directory even if its server refuses this one, or two empty servers would
        // wait for each other.
        me.known.insert(from, theirs.epoch.after(known, peer.has_data));
    } else if is_replacement {
        *calls_back = true;
        let finding = format!(
            "a server with an empty data directory claims the id {from}, and is admitted once it \
             answers at the address of server {from}. If it is an additional machine, give it an \
             id of its own. If server {from} has moved, use the command `member move`"
        );
        return refuse(finding, Advice::Wait);
    }
    // This server may receive data before the other one calls back. By then, its epoch must be
    // later than the one that the other server remembers.
    if !has_data && is_certain {
        me.epoch = me.epoch.after(remembered, has_data);
        me.accepted = me.epoch;
    }
    if let Some(refusal) = &peer.refusal {
        return refuse(format!("refused by server {from}: {refusal}"), Advice::Wait);
    }
    // An earlier release drops the founders when it writes the file, so recover them from the peer.
    if me.founders.is_empty() && is_certain {
        me.founders.clone_from(&theirs.founders);
    }
    me.epoch = me.epoch.after(remembered, has_data);
    me.accepted = me.epoch;
    if !has_data {
        for (other, epoch) in theirs.known.iter().filter(|(other, _)| **other != id) {
            me.known.entry(*other).or_insert(*epoch);
        }
    }
    me.known.insert(from, theirs.epoch.after(known, peer.has_data));
    Ok(())
}

/// Checks that the committed entries of both servers can belong to one log.
fn compare_terms(me: &mut Stored, disk: Disk, peer: &Handshake) -> Result<(), Objection> {
    let (id, from, theirs) = (me.id, peer.stored.id, &peer.stored.terms);
    let own = History { server: id, last: Some(disk.last) };
    let advice = Advice::Choose(own, History { server: from, last: peer.last });
    if let Some(index) = me.terms.overwritten_by(theirs) {
        me.contradicted = Some(index);
        return exit(
            format!("server {from} and server {id} have committed different entries"),
            advice,
        );
    }
    // Neither history supersedes the other, so both servers keep running but refuse each other.
    if let Some(term) = me.terms.led_twice(theirs) {
        let finding = format!(
            "server {from} and server {id} have followed different leaders in term {term}, \
             probably because a server started from a stale data directory"
        );
        return refuse(finding, advice);
    }
    me.terms.learn_leaders(theirs);
    Ok(())
}

/// Checks that the two servers agree on each other's numbers in Raft. One of them may have missed
/// membership changes, and then does not know the other yet.
fn compare_numbers(me: &Stored, peer: &Handshake, is_certain: bool) -> Result<(), Objection> {
    let theirs = &peer.stored;
    if me.roster.is_none() && theirs.roster.is_none() {
        return if me.members == theirs.members { Ok(()) } else { other_members(me, theirs) };
    }
    let own_changes = me.roster.as_ref().map_or(0, |roster| changes(&roster.peers));
    // Trust the newer list of members. A list from the options is older than any from the log.
    let (newer, older) = if peer.changes() > own_changes { (theirs, me) } else { (me, theirs) };
    let is_wrong = newer.number(older.id) != older.number(older.id)
        || older.number(newer.id).is_some_and(|number| newer.number(newer.id) != Some(number));
    if !is_wrong {
        return Ok(());
    }
    let finding = format!(
        "the data directory of server {} does not match the cluster's current membership",
        older.id
    );
    let must_exit = is_certain && older.id == me.id && peer.changes() > own_changes;
    Err(Objection { must_exit, finding, advice: Advice::Refill(older.id) })
}
