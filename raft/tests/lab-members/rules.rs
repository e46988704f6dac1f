//! Checks the rules for membership changes (§6 of the Raft paper) at each start and after each step
//! of every server. Servers report their steps only in a simulation, and not on real threads.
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

/// What the observers of all servers have seen so far.
#[derive(Default)]
struct Facts {
    /// The highest commit index.
    commit: Index,
    /// The committed entries that change the members.
    changes: BTreeMap<Index, Command>,
    /// The candidate for which each server has voted in each term.
    votes: BTreeMap<(Term, ServerId), ServerId>,
}

/// Watches one server from its start until it is killed.
struct ServerObserver {
    facts: Arc<Mutex<Facts>>,
    /// Its members after the last step.
    members: Members,
}

/// Checks all servers that start from now on.
pub fn register_observers() {
    let facts = Arc::new(Mutex::new(Facts::default()));
    observer::register(move |start| {
        check_snapshot_members(start.node, &facts.lock(), "after a restart");
        check_members_in_use(start.node, "after a restart");
        Box::new(ServerObserver { facts: Arc::clone(&facts), members: start.node.members() })
    });
}

impl Observer for ServerObserver {
    fn step(&mut self, step: &Step<'_>) {
        let node = step.node;
        let facts = &mut *self.facts.lock();
        facts.record(node);

        check_snapshot_members(node, facts, "after a step");
        check_members_in_use(node, "after a step");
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

/// A snapshot must have the members that were committed at its last index. `when` begins the report
/// of a violation.
fn check_snapshot_members(node: &Node, facts: &Facts, when: &str) {
    let base = node.base().index;
    let in_snapshot = entry_in_snapshot(node);
    let committed = facts.changes.range(..=base).next_back().map(|(_, entry)| entry);
    if in_snapshot != committed {
        let me = node.id();
        let actual = describe(members_or_initial(node, in_snapshot));
        let expected = describe(members_or_initial(node, committed));
        let detail =
            format!("{when}, that of {me} up to {base} has {actual}; the log had {expected} (§7)");
        broken("members of a snapshot", &detail);
    }
}

/// A server must use the latest members in its log, committed or not, or else those in its
/// snapshot.
fn check_members_in_use(node: &Node, when: &str) {
    let commands = node.entries().map(|(_, entry)| &entry.command);
    let latest_in_log = commands.filter(|command| Member::decode(command).is_some()).last();
    let latest = members_or_initial(node, latest_in_log.or(entry_in_snapshot(node)));
    if node.members() != latest {
        let me = node.id();
        let used = describe(node.members());
        let saved = describe(latest);
        let detail = format!("{when}, {me} uses {used}; its snapshot and log have {saved} (§6)");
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

/// A leader may change the voters only once the previous ones, which it had `before` this step, are
/// committed. The new voters may be committed already too, if the leader alone is their majority.
fn check_change(node: &Node, before: Members) {
    let committed = members_or_initial(node, node.members_entry(node.commit()));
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

/// The membership entry in the server's snapshot, if the snapshot covers a change.
fn entry_in_snapshot(node: &Node) -> Option<&Command> {
    node.snapshot()?.members.as_ref()
}

/// Decodes a membership entry. Without one, returns the initial members in the server's
/// configuration.
fn members_or_initial(node: &Node, entry: Option<&Command>) -> Members {
    match entry.and_then(|entry| Member::decode(entry)) {
        Some(list) => Members::of(&list),
        None => node.config().members.unwrap_or_default(),
    }
}

/// For example, "the voters [S0 S1] and the learners [S3]".
fn describe(members: Members) -> String {
    let [voters, learners] = [members.voters, members.learners]
        .map(|set| set.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(" "));
    format!("the voters [{voters}] and the learners [{learners}]")
}
