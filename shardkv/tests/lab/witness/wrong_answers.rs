//! The reports for answers that no correct service gives.
//!
//! Any two contradictory answers break linearizability, but that does not tell a student where to
//! look. So the report relates them to the moves of the key's shard, and names a narrower rule:
//!
//! | the answers came from | rule |
//! |---|---|
//! | at least one group that had already given the shard away | a former owner accepts nothing |
//! | the owner before a move, and then the owner after it | a shard arrives whole |
//! | one group that kept the shard | a group keeps its writes |
//!
//! For example, G1 accepts version 5 of a key, the shard moves to G2, and G2 returns version 4. The
//! write was lost on the way, so the rule is "a shard arrives whole".
//!
//! [`Contradiction::investigate`] picks the relevant moves and restarts from the [`Facts`] of the
//! run. These decide the rule and the hint, and become the timed steps of the report's *story*.

mod rejected_put;

use shardkv::ShardId;
use tester::safety::Finding;

use super::facts::{Facts, Move, Restart};
use super::keys::{Observation, Violation};
use super::story::{SNAPSHOT_HINT, describe_key, describe_time};
use rejected_put::explain_rejected_put;

const FORMER_OWNER_HINT: &str = "an old owner has served the shard: was the shard frozen there, in \
    which states of a shard does `do_op` accept a request, and what can bring such a state back?";
const OVERLAPPING_PUT_HINT: &str = "the Put overlapped the move: does one operation in the log \
    both freeze the shard and copy its data, and does `do_op` reject every later Put?";
const VERSION_HINT: &str =
    "the value is there with another version: do versions move with the values?";
const MOVE_OR_SNAPSHOT_HINT: &str = "did the move bring all keys, and does a snapshot keep them?";
const THAWED_HINT: &str = "the old owner restarted from a snapshot during the move, and then \
    accepted a Put: is a frozen shard still frozen after `restore`, and does `do_op` reject \
    its Puts?";
const MISSING_KEY_HINT: &str = "the key has not reached the new owner: does FreezeShard take its \
    data from `do_op`, does a repeated one still return all of it, and is the old copy deleted \
    only after the install?";
const SKIPPED_MOVE_HINT: &str = "the key has not reached the new owner: can a controller seek the \
    shard in a group that had it two configurations ago, or install it without the frozen data?";
const LOCAL_READ_HINT: &str =
    "does each Get go through the log, and read the state only when its entry is applied?";
const REINSTALL_HINT: &str = "can a repeated InstallShard overwrite later writes? Does the group \
    store the number of an install, and ignore an equal one?";
const REINSTALL_AFTER_RESTART_HINT: &str = "can a repeated InstallShard overwrite later writes? \
    The group has restarted since the move: does its snapshot keep the number of each shard?";

/// Names the rule that the answers for `key` break, and tells how they came about.
pub fn explain_violation(facts: &Facts, key: &str, violation: Violation) -> Finding {
    match violation {
        Violation::Contradiction { earlier, later } => {
            Contradiction::investigate(facts, key, earlier, later).to_finding()
        }
        Violation::RejectedPutIsVisible { put, read } => {
            explain_rejected_put(facts, key, put, read)
        }
    }
}

/// Two answers for a key that contradict each other, and the events that may explain them.
struct Contradiction<'a> {
    facts: &'a Facts,
    key: &'a str,
    earlier: Observation,
    later: Observation,
    /// The completed move by which one of the answering groups had already given the shard away.
    departure: Option<Move>,
    /// The shard's moves from the departure or the earlier call until the later answer, in order.
    moves: Vec<Move>,
    /// A restart from a snapshot in which the group at fault may have forgotten something.
    restart: Option<Restart>,
}

impl<'a> Contradiction<'a> {
    /// Collects the moves and the restart that concern the two answers.
    fn investigate(
        facts: &'a Facts,
        key: &'a str,
        earlier: Observation,
        later: Observation,
    ) -> Contradiction<'a> {
        // The later answer is the suspect, unless the earlier one came from a former owner.
        let shard = ShardId::of_key(key);
        let suspect =
            if facts.departure_before(shard, earlier).is_some() { earlier } else { later };
        let departure = facts.departure_before(shard, suspect);

        // Look back as far as the earlier call, or to the departure if that came first.
        let departed_at = departure.and_then(|departure| facts.published_at(departure.num));
        let start = departed_at.map_or(earlier.called_at, |time| time.min(earlier.called_at));
        let moves = facts.moves_during(shard, start, later.returned_at);

        let restart = find_suspect_restart(facts, suspect, departure, earlier);
        Contradiction { facts, key, earlier, later, departure, moves, restart }
    }

    /// The move that most probably went wrong. `None` if the shard has stayed in place.
    fn suspect_move(&self) -> Option<Move> {
        self.departure.or(self.moves.last().copied())
    }

    // ---- the roles of the two groups ----

    /// Whether the answer came from a group that gives the shard away in one of the moves.
    fn is_from_old_owner(&self, answer: Observation) -> bool {
        let gid = self.facts.answering_group(answer);
        self.moves.iter().any(|shard_move| Some(shard_move.from) == gid)
    }

    /// Whether the answer came from the group that gets the shard in the last of the moves.
    fn is_from_new_owner(&self, answer: Observation) -> bool {
        let gid = self.facts.answering_group(answer);
        self.moves.last().is_some_and(|last_move| Some(last_move.to) == gid)
    }

    /// Whether the shard went from the group of the earlier answer to that of the later one.
    fn spans_a_move(&self) -> bool {
        self.is_from_old_owner(self.earlier) && self.is_from_new_owner(self.later)
    }

    /// Whether the earlier answer came from a group that has kept the shard, and the later one
    /// shows no higher version. No move can then be blamed for the missing write.
    fn misses_write_of_owner(&self) -> bool {
        self.facts.answering_group(self.earlier).is_some()
            && !self.is_from_old_owner(self.earlier)
            && self.later.content.version <= self.earlier.content.version
    }

    /// Whether the group that has kept the shard misses its own write.
    fn is_within_one_group(&self) -> bool {
        self.facts.answering_group(self.earlier) == self.facts.answering_group(self.later)
            && self.misses_write_of_owner()
    }

    /// Whether the group of the earlier answer gave it after a restart from a snapshot in the move.
    fn has_old_owner_restarted(&self) -> bool {
        let began_at = self.moves.first().and_then(|first| self.facts.first_proposed_at(first.num));
        let (Some(server), Some(began_at)) = (self.earlier.server, began_at) else { return false };
        let restart = self.facts.restart_since(server, began_at);
        restart.is_some_and(|restart| restart.restarted_at <= self.earlier.returned_at)
    }

    /// Whether a group has answered after it had handed the shard over. A move need not be complete
    /// for that: it is enough that the old owner was asked after the new one had answered.
    fn has_former_owner_answered(&self) -> bool {
        let old_owner_answered_last = self.is_from_new_owner(self.earlier)
            && self.is_from_old_owner(self.later)
            && self.earlier.returned_at <= self.later.called_at;
        self.departure.is_some() || (old_owner_answered_last && self.misses_write_of_owner())
    }

    /// Whether the later answer came from the old owner after the move, to a call from before it.
    fn has_old_owner_answered_late(&self) -> bool {
        let gid = self.facts.answering_group(self.later);
        self.moves.last().is_some_and(|last_move| {
            Some(last_move.from) == gid && self.facts.is_published(last_move.num)
        })
    }

    /// Whether the old owner has accepted the lost Put after the move had begun.
    fn has_lost_overlapping_put(&self) -> bool {
        let began_at = self.moves.first().and_then(|first| self.facts.first_proposed_at(first.num));
        let overlaps = began_at.is_some_and(|time| time <= self.earlier.returned_at);
        // Such a Put would explain the loss of one version, but not of all.
        let is_all_lost = self.later.content.version == 0 && self.earlier.content.version > 1;
        self.spans_a_move() && self.earlier.is_write && overlaps && !is_all_lost
    }

    /// Whether the value has survived a move, but its version has not.
    fn has_lost_only_the_version(&self) -> bool {
        let old = self.earlier.content;
        let new = self.later.content;
        let has_other_version = new.version != 0 && new.version != old.version;
        self.spans_a_move() && new.value_hash == old.value_hash && has_other_version
    }

    // ---- the diagnosis ----

    /// The narrowest rule that is certainly broken.
    fn rule(&self) -> &'static str {
        if self.has_former_owner_answered() {
            "a former owner accepts nothing"
        } else if self.spans_a_move() && self.restart.is_none() {
            "a shard arrives whole"
        } else if self.is_within_one_group() {
            "a group keeps its writes"
        } else {
            "every history is linearizable"
        }
    }

    /// The most specific guess about the cause that the run supports.
    fn hint(&self) -> Option<&'static str> {
        let may_be_lost_in_move = self.departure.is_none() && !self.moves.is_empty();
        if self.restart.is_some() && !may_be_lost_in_move {
            Some(SNAPSHOT_HINT)
        } else if self.has_former_owner_answered() {
            Some(FORMER_OWNER_HINT)
        } else if self.has_lost_overlapping_put() {
            Some(if self.has_old_owner_restarted() { THAWED_HINT } else { OVERLAPPING_PUT_HINT })
        } else if self.has_lost_only_the_version() {
            Some(VERSION_HINT)
        } else if self.restart.is_some() {
            Some(MOVE_OR_SNAPSHOT_HINT)
        } else if self.spans_a_move() && self.later.content.version == 0 {
            Some(if self.moves.len() > 1 { SKIPPED_MOVE_HINT } else { MISSING_KEY_HINT })
        } else if self.is_within_one_group() {
            self.hint_within_one_group()
        } else if self.has_old_owner_answered_late() {
            Some(FORMER_OWNER_HINT)
        } else {
            None
        }
    }

    /// A guess at why a group that has kept the shard misses its own write.
    fn hint_within_one_group(&self) -> Option<&'static str> {
        if self.earlier.server != self.later.server && !self.later.is_write {
            return Some(LOCAL_READ_HINT);
        }

        // One server has gone back to older data, which the last move may have brought again.
        let arrival = self.facts.moves(ShardId::of_key(self.key)).pop()?;
        let began_at = self.facts.first_proposed_at(arrival.num)?;
        match self.facts.restart_since(self.later.server?, began_at) {
            Some(_) => Some(REINSTALL_AFTER_RESTART_HINT),
            None => Some(REINSTALL_HINT),
        }
    }

    // ---- the text of the report ----

    /// The whole report, whose story has the restart, the moves and the two answers.
    fn to_finding(&self) -> Finding {
        let Contradiction { facts, key, earlier, later, .. } = *self;
        let mut finding = facts
            .finding(self.rule(), self.describe(), self.hint())
            .calls_with("shard", ShardId::of_key(key));

        if let Some(Restart { server, restarted_at }) = self.restart {
            let text = format!("{server} restarts from a snapshot");
            finding = finding.step(restarted_at, [server], text);
        }

        finding = self.with_moves(finding);
        finding = facts.with_answer(finding, key, earlier);
        finding = facts.with_answer(finding, key, later);
        let servers = [earlier.server, later.server].into_iter().flatten();
        finding.nodes(servers).caused_at(earlier.called_at)
    }

    /// Adds the moves to the story. A story has room for only a few steps, so the suspect move is
    /// told in full, while those before it share one step, and so do those after it.
    fn with_moves(&self, finding: Finding) -> Finding {
        let Some(suspect) = self.suspect_move() else { return finding };
        let Some(position) = self.moves.iter().position(|&other| other == suspect) else {
            return finding;
        };
        let finding = self.facts.with_route(finding, &self.moves[..position]);
        let finding = self.facts.with_move_and_rpcs(finding, suspect);
        self.facts.with_route(finding, &self.moves[position + 1..])
    }

    /// The observations for the first line of the report.
    fn describe(&self) -> String {
        let mut clauses = Vec::new();
        if self.suspect_move().is_some() {
            clauses.push(self.facts.describe_route(&self.moves));
            clauses.push(self.describe_answers());
        } else {
            clauses.push(self.describe_answers());
            clauses.extend(self.describe_differing_servers());
        }
        if let Some(restart) = self.restart {
            clauses.push(restart.to_string());
        }
        clauses.join("; ")
    }

    /// Names the servers if two different ones of the same group have answered. That group may
    /// still have the write, with only one of its servers out of date.
    fn describe_differing_servers(&self) -> Option<String> {
        let first = self.earlier.server?;
        let second = self.later.server?;
        let is_same_source =
            self.facts.describe_source(self.earlier) == self.facts.describe_source(self.later);
        (is_same_source && first != second)
            .then(|| format!("the first answer came from {first}, the second from {second}"))
    }

    /// For example, `G1 accepted version 5 of k at 1.25 s, G2 returns version 4`.
    fn describe_answers(&self) -> String {
        let Contradiction { facts, key, earlier, later, .. } = *self;
        let old_version = earlier.content.version;
        let earlier_verb = if earlier.is_write { "accepted" } else { "returned" };
        let later_answer = match later.content.version {
            0 => "returns ErrNoKey".to_owned(),
            version if later.is_write => format!("accepts another Put as version {version}"),
            version if version < old_version => format!("returns version {version}"),
            version if version == old_version => "returns another value for it".to_owned(),
            version => format!("returns version {version} with a value of no such Put"),
        };
        format!(
            "{} {earlier_verb} version {old_version} of {} at {}, {} {later_answer}",
            facts.describe_source(earlier),
            describe_key(key),
            describe_time(earlier.returned_at),
            facts.describe_source(later),
        )
    }
}

/// Finds a restart from a snapshot that may explain the `suspect` answer. It must have happened
/// before that answer, but after the group had learnt what it now seems to have forgotten.
fn find_suspect_restart(
    facts: &Facts,
    suspect: Observation,
    departure: Option<Move>,
    earlier: Observation,
) -> Option<Restart> {
    let learnt_at = match departure {
        // A former owner has forgotten that it gave the shard away.
        Some(departure) => facts.first_proposed_at(departure.num).unwrap_or_default(),
        // The present owner has forgotten the write that the earlier answer showed.
        None => earlier.returned_at,
    };
    let restart = facts.restart_since(suspect.server?, learnt_at)?;
    (restart.restarted_at <= suspect.returned_at).then_some(restart)
}
