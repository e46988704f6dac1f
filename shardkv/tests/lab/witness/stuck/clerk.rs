//! Explains why a clerk's Get or Put does not return, from the server that it has called last:
//!
//! | the clerk calls | broken rule |
//! |---|---|
//! | a group that does not own the key's shard, or none | a clerk finds the owner |
//! | the owner, which answers `WrongGroup` | a reachable owner serves its shard |
//! | the owner, with any other outcome | a call for a reachable owner returns |
//!
//! The `diagnose_` methods choose the rule and a hint for the student. The `with_` methods add the
//! events that led there to the report.

use std::time::Duration;

use kvapi::Error;
use shardkv::ShardId;
use tester::ServerName;
use tester::safety::Finding;

use super::{Diagnosis, StuckCall, is_recent};
use crate::witness::facts::{Facts, Move, Restart};
use crate::witness::keys::Observation;
use crate::witness::story::SNAPSHOT_HINT;

impl StuckCall<'_> {
    /// Blames the clerk, unless it calls a server of the shard's current owner.
    pub(super) fn diagnose_clerk(&self, shard: ShardId) -> Diagnosis {
        let config = self.facts.current_config().cloned().unwrap_or_default();
        let (owner, owner_servers) = config.group_of(shard).unwrap_or_default();
        let ownership = format!("G{owner} owns shard {shard} in configuration {}", config.num());

        if let Some(server) = self.traffic.last_server()
            && owner_servers.contains(&server.to_string())
        {
            return self.diagnose_owner(shard, server, ownership);
        }

        let is_informed = self.informed_at().is_some_and(is_recent);
        let hint = if is_informed {
            "does the clerk use the servers of the latest configuration?"
        } else {
            "does the clerk call query after ErrWrongGroup, when a group has no leader, and after \
             silence?"
        };
        let mut evidence = format!("{ownership}; {}", self.describe_last_store_reply());
        if self.traffic.store_replied_at.is_some_and(is_recent) && !is_informed {
            evidence += ", only after its last request to a group";
        }

        Diagnosis {
            rule: "a clerk finds the owner",
            evidence,
            // Without a configuration, no clerk could find the owner.
            hint: self.facts.current_config().is_some().then_some(hint),
        }
    }

    /// When the clerk read the configuration on which it acts. While it is calling a group, a query
    /// after its last request does not count, because it may make one only as its deadline passes.
    fn informed_at(&self) -> Option<Duration> {
        match self.traffic.request {
            Some(request) if is_recent(request.sent_at) => self.traffic.informed_at,
            _ => self.traffic.store_replied_at,
        }
    }

    /// Since when this clerk or others have asked for `shard` in vain, apart from during its moves.
    pub(super) fn unserved_since(&self, shard: ShardId) -> Duration {
        let facts = self.facts;
        let first_call = facts.unanswered_since.get(&shard);
        let asked_at = first_call.map_or(self.called_at, |&time| time.min(self.called_at));

        let Some(Move { num, .. }) = facts.moves(shard).pop() else { return asked_at };
        let moved_at = facts.published_at(num).or(facts.first_proposed_at(num));
        asked_at.max(moved_at.unwrap_or_default())
    }

    /// Diagnoses a clerk that calls `server`, which belongs to the right group. The evidence begins
    /// with `ownership`, the sentence that says so.
    fn diagnose_owner(&self, shard: ShardId, server: ServerName, ownership: String) -> Diagnosis {
        let history = OwnerHistory::collect(self.facts, shard, server);
        let mut evidence = ownership;
        if let Some(unfinished_move) = history.unfinished_move {
            evidence += &format!(", and {}", self.facts.describe_move(unfinished_move));
        }
        if let Some(restart) = history.restart {
            evidence += &format!("; {restart}");
        }

        if self.is_rejected_by(self.facts.gid_of(server)) {
            let hint = Some(history.hint_for_rejection());
            Diagnosis { rule: "a reachable owner serves its shard", evidence, hint }
        } else {
            // Without a rejection, the fault may as well be the clerk's.
            let has_stopped_asking =
                self.traffic.request.is_some_and(|last| !is_recent(last.sent_at))
                    && self.traffic.store_replied_at.is_some_and(is_recent);
            let hint = if has_stopped_asking {
                Some("does the clerk ask a group again that has refused it? A shard may return")
            } else {
                self.hint_for_one_server()
            };
            Diagnosis { rule: "a call for a reachable owner returns", evidence, hint }
        }
    }

    /// Whether the caller's last reply is a `WrongGroup` from this group.
    fn is_rejected_by(&self, gid: u64) -> bool {
        self.traffic.reply.is_some_and(|reply| {
            self.facts.gid_of(reply.server) == gid && reply.error == Some(Error::WrongGroup)
        })
    }

    /// Adds the steps that explain the state in which the clerk finds its shard.
    pub(super) fn with_shard_history(&self, finding: Finding, shard: ShardId) -> Finding {
        let facts = self.facts;
        let owner = facts.current_config().map(|config| config.gid_of(shard).get());
        let Some(server) = self.traffic.last_server().filter(|_| self.last_gid() == owner) else {
            return self.with_missed_move(finding, shard);
        };

        // One attempt stands for all. It shows the server's role, and whether it has used its log.
        let finding = finding.last_call(self.proxy.node(), server);
        let finding = OwnerHistory::collect(facts, shard, server).add_steps(facts, finding, server);
        if let Some(answer) = facts.served_since_last_move(shard) {
            let source = facts.describe_source(answer);
            let text = format!("{source} returns ok for shard {shard} for the last time");
            finding.step(answer.returned_at, answer.server, text)
        } else if let Some(last_move) = facts.moves(shard).pop() {
            facts.with_move_and_rpcs(finding, last_move)
        } else {
            finding
        }
    }

    /// Adds the move that the clerk has not noticed, and its last query if that was long ago.
    fn with_missed_move(&self, mut finding: Finding, shard: ShardId) -> Finding {
        let moves = self.facts.moves(shard);
        let departure = moves.iter().rfind(|shard_move| Some(shard_move.from) == self.last_gid());
        if let Some(&missed) = departure.or(moves.last()) {
            finding = self.facts.with_move(finding, missed);
        }

        if let Some(replied_at) = self.informed_at()
            && !is_recent(replied_at)
        {
            let clerk = self.proxy.node();
            let text = format!("{clerk} gets the reply from the store on which it still acts");
            finding = finding.step(replied_at, [&clerk], text);
        }
        finding
    }
}

/// The events that may explain why the owner of a shard does not serve it.
struct OwnerHistory {
    /// Whether any move of the shard has ever begun.
    has_moved: bool,
    /// A move of the shard whose configuration has not become current.
    unfinished_move: Option<Move>,
    /// Whether the owner has served the shard since its last move.
    has_served: bool,
    /// The owner's last restart from a snapshot, unless that was before the last move began.
    restart: Option<Restart>,
    /// When the server that the clerk calls restarted without a snapshot, unless the shard has
    /// begun to move or has been served since.
    restarted_from_log_at: Option<Duration>,
    /// If the owner has not served this shard, one that it got in the same change and has served.
    served_sibling: Option<(ShardId, Observation)>,
}

impl OwnerHistory {
    /// Collects the history of `shard` in the group of `server`.
    fn collect(facts: &Facts, shard: ShardId, server: ServerName) -> OwnerHistory {
        let last_move = facts.moves(shard).pop();
        let move_began_at = last_move.and_then(|last_move| facts.first_proposed_at(last_move.num));
        let served_at = facts.served_since_last_move(shard).map(|answer| answer.returned_at);
        let restarted_at = facts.restarts_from_log.get(&server).copied();
        let unserved_move = last_move.filter(|_| served_at.is_none());
        OwnerHistory {
            has_moved: last_move.is_some(),
            unfinished_move: last_move.filter(|last_move| !facts.is_published(last_move.num)),
            has_served: served_at.is_some(),
            restart: facts.restart_since(server, move_began_at.unwrap_or_default()),
            restarted_from_log_at: restarted_at
                .filter(|_| restarted_at >= served_at.or(move_began_at)),
            served_sibling: unserved_move
                .and_then(|last_move| find_served_sibling(facts, last_move)),
        }
    }

    /// Adds the events on which a hint relies, and which a shortened trace may lack.
    fn add_steps(&self, facts: &Facts, mut finding: Finding, server: ServerName) -> Finding {
        if let Some(time) = self.restarted_from_log_at {
            let text =
                format!("{server} starts with a new state machine, and has to replay its log");
            finding = finding.step(time, [server], text);
        }
        if let Some((sibling, answer)) = self.served_sibling {
            let source = facts.describe_source(answer);
            let text = format!("{source} serves shard {sibling}, which it got in the same change");
            finding = finding.step(answer.returned_at, answer.server, text);
        }
        finding
    }

    /// The most specific guess at why the owner answers `WrongGroup`.
    fn hint_for_rejection(&self) -> &'static str {
        // A restart explains a rejection only if the shard had arrived before it.
        let had_arrived = !self.has_moved || self.has_served;
        if self.restart.is_some() && had_arrived {
            SNAPSHOT_HINT
        } else if self.unfinished_move.is_some() {
            "the move has begun but never ended: why did its controller, or the next one, stop?"
        } else if self.restarted_from_log_at.is_some() {
            "a restarted server replays its log only once a new entry is committed: does a handler \
             answer ErrWrongGroup without `submit`? Does its state machine begin in the same \
             state as on its first start, with the same shards? If so, was the shard installed and \
             kept?"
        } else if self.has_served {
            "the group has served this shard, and no move of it has begun since: can a request for \
             another shard, or a late one, make the group reject it? Does the controller freeze a \
             shard that keeps its owner?"
        } else if self.served_sibling.is_some() {
            "another shard of this change has arrived: does the controller move every shard before \
             it publishes, and does the group keep a separate number for each?"
        } else if self.has_moved {
            "was the shard never installed before its configuration was published, or was it \
             frozen, deleted or forgotten in a restart afterwards, or moved by a change that \
             another one has overwritten? Or does a server that is behind answer ErrWrongGroup \
             without `submit`?"
        } else {
            "the shard has never moved: does group 1 begin with all shards?"
        }
    }
}

/// Another shard that has made the same move, with an answer of the new owner for it.
fn find_served_sibling(facts: &Facts, shard_move: Move) -> Option<(ShardId, Observation)> {
    ShardId::all()
        .filter(|&shard| facts.moves(shard).pop() == Some(Move { shard, ..shard_move }))
        .find_map(|shard| Some((shard, facts.served_since_last_move(shard)?)))
}
