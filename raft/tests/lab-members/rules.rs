//! The rules of §6, checked at each start and after each step of every server. Only a simulation
//! shows the steps.
//!
//! Each server gets an observer, and all observers of a run share the [`Facts`] that they have
//! seen. A violation ends the run through `broken`, with the name of the rule and the details.

use std::collections::BTreeMap;
use std::sync::Arc;

use labrt::sim::broken;
use parking_lot::Mutex;
use raft::consensus::{Member, Members, Node, RoleKind};
use raft::observer::{self, Observer, Step};
use raft::{Command, Index, ServerId, Term};

/// The facts that any server of the run has shown.
#[derive(Default)]
struct Facts {
    /// The highest commit index.
    commit: Index,
    /// The committed entries that change the members.
    changes: BTreeMap<Index, Command>,
    /// The candidate, by term and voter.
    votes: BTreeMap<(Term, ServerId), ServerId>,
}

/// Watches one server from its start until it is killed.
struct ServerObserver {
    facts: Arc<Mutex<Facts>>,
    /// Its members after the last step.
    members: Members,
}

/// Checks all servers that start from now on.
pub fn check_run() {
    let facts = Arc::new(Mutex::new(Facts::default()));
    observer::register(move |start| {
        check_saved(start.node, &facts.lock(), "after a restart");
        Box::new(ServerObserver { facts: Arc::clone(&facts), members: start.node.members() })
    });
}

impl Observer for ServerObserver {
    fn step(&mut self, step: &Step<'_>) {
        let node = step.node;
        let facts = &mut *self.facts.lock();
        facts.record(node);

        check_saved(node, facts, "after a step");
        check_roles(node);
        match (step.before.role, node.role()) {
            (RoleKind::Leader, RoleKind::Leader) => check_change(node, self.members),
            (_, RoleKind::Leader) => check_election(node, facts),
            _ => {}
        }
        self.members = node.members();
    }
}

impl Facts {
    /// Adds the server's vote, and the changes that it is the first to commit.
    fn record(&mut self, node: &Node) {
        if let Some(candidate) = node.voted_for() {
            self.votes.insert((node.term(), node.id()), candidate);
        }

        while self.commit < node.commit() {
            self.commit = self.commit.next();
            if let Some(entry) = node.entry(self.commit)
                && node.is_change(self.commit)
            {
                self.changes.insert(self.commit, entry.command.clone());
            }
        }
    }
}

/// The members in an entry, or the first ones that this server knows.
fn members_in(node: &Node, entry: Option<&Command>) -> Members {
    let list = entry.and_then(|entry| Member::decode(entry));
    list.map_or(node.config().members.unwrap_or_default(), |list| Members::of(&list))
}

/// For example, "the voters [S0 S1] and the learners [S3]".
fn describe(members: Members) -> String {
    let [voters, learners] = [members.voters, members.learners]
        .map(|set| set.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(" "));
    format!("the voters [{voters}] and the learners [{learners}]")
}

/// A snapshot has the members that were committed at its index, and a server uses the latest
/// members in its snapshot and its log.
fn check_saved(node: &Node, facts: &Facts, when: &str) {
    let me = node.id();
    let base = node.base().index;
    let in_snapshot = node.snapshot().and_then(|snapshot| snapshot.members.as_ref());
    let committed = facts.changes.range(..=base).next_back().map(|(_, entry)| entry);
    if in_snapshot != committed {
        let actual = describe(members_in(node, in_snapshot));
        let expected = describe(members_in(node, committed));
        let detail =
            format!("{when}, that of {me} up to {base} has {actual}; the log had {expected} (§7)");
        broken("members of a snapshot", &detail);
    }

    let in_log = node.entries().map(|(_, entry)| &entry.command);
    let latest = in_log.filter(|entry| Member::decode(entry).is_some()).last();
    let saved = members_in(node, latest.or(in_snapshot));
    if node.members() != saved {
        let [uses, saved] = [node.members(), saved].map(describe);
        let detail = format!("{when}, {me} uses {uses}; its snapshot and log have {saved} (§6)");
        broken("members of a server", &detail);
    }
}

/// Only a voter runs for election, leads, or is the target of a transfer.
fn check_roles(node: &Node) {
    let me = node.id();
    let voters = node.members().voters;
    if node.role() != RoleKind::Follower && !voters.contains(me) {
        let detail = format!("{me} is no voter, and is a {:?} (dissertation §4.2)", node.role());
        broken("only a voter leads", &detail);
    }
    if let Some(target) = node.transfer_target().filter(|target| !voters.contains(*target)) {
        let detail = format!("{me} transfers its leadership to {target}, which is no voter");
        broken("only a voter leads", &detail);
    }
}

/// A leader changes the voters only when those `before` are committed.
fn check_change(node: &Node, before: Members) {
    let committed = members_in(node, node.members_entry(node.commit()));
    let voters = node.members().voters;
    let has_changed = voters != before.voters;
    let is_either_committed = committed.voters == before.voters || committed.voters == voters;
    if has_changed && !is_either_committed {
        let me = node.id();
        let before = describe(before);
        let detail = format!("{me} changes the voters, and {before} are not committed yet");
        broken("one change at a time", &detail);
    }
}

/// A new leader must have the votes of a majority of the latest voters in its own log.
fn check_election(node: &Node, facts: &Facts) {
    let me = node.id();
    let term = node.term();
    if !node.members().are_majority(|voter| facts.votes.get(&(term, voter)) == Some(&me)) {
        let members = describe(node.members());
        let detail = format!("{me} has {members}, and is elected in {term} by a minority (§6)");
        broken("a leader needs a majority of its latest voters", &detail);
    }
}
