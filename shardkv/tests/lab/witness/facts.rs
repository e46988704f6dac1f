//! The facts of a run, and the messages that describe a broken rule. The first line of a message
//! contains only observations. A guess about the cause goes into a hint, and only if the run
//! supports it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use shardkv::{Gid, ShardConfig, ShardId};
use tester::{Finding, ServerName, run_time};

use super::keys::Seen;
use crate::line::{STORE_SERVER, node_of};

/// A check that fails within this time after a controller's function has returned is attributed to
/// that function.
const JUST: Duration = Duration::from_millis(100);

/// The function in which a clerk or a controller waits.
#[derive(Clone)]
pub enum Work {
    /// `Get` or `Put`, and the key.
    Operation(&'static str, String),
    InitConfig,
    InitController,
    /// `change_config_to`, with the number of its configuration.
    Change(u64),
}

/// A key as it appears in a report, where white space and an empty key must be visible.
fn shown(key: &str) -> String {
    let is_word = !key.is_empty() && key.chars().all(|it| it.is_ascii_alphanumeric());
    if is_word { key.to_owned() } else { format!("{key:?}") }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Work::Operation(name, key) => write!(f, "{name}({})", shown(key)),
            Work::InitConfig => f.write_str("init_config"),
            Work::InitController => f.write_str("init_controller"),
            Work::Change(num) => write!(f, "change_config_to for configuration {num}"),
        }
    }
}

/// The move of a shard: the number of the configuration, the old owner and the new one.
type Move = (u64, u64, u64);

/// A call of a controller's function.
#[derive(Clone)]
pub struct Function {
    pub work: Work,
    /// The number of the controller's client.
    pub client: u64,
    pub called: Duration,
}

/// A configuration, and the time at which it was first seen.
pub struct Dated {
    pub config: ShardConfig,
    pub since: Duration,
}

#[derive(Default)]
pub struct Facts {
    /// The configurations that have been current, by number.
    pub configs: BTreeMap<u64, Dated>,
    /// For each configuration number, the calls of `change_config_to` that were made before it
    /// became current: the number of the controller's client, and the argument with the time.
    pub proposed: BTreeMap<u64, Vec<(u64, Dated)>>,
    /// For each configuration number, the controller function that was running when it became
    /// current, if there was only one.
    pub publishers: BTreeMap<u64, Function>,
    /// The function of a controller that has returned last, and the time of its return.
    pub returned: Option<(Function, Duration)>,
    /// For each shard, the last successful answer for one of its keys.
    pub served: BTreeMap<ShardId, Seen>,
    /// For each group, the server that has last started from a snapshot, and when.
    pub restored: BTreeMap<u64, (ServerName, Duration)>,
    /// What the test is doing. Reports do not present this as the cause, because most bugs show up
    /// in several situations.
    pub situation: Option<String>,
}

pub fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

impl Facts {
    pub fn current(&self) -> Option<&ShardConfig> {
        self.configs.values().next_back().map(|dated| &dated.config)
    }

    /// The number by which configurations know the group of this server.
    pub fn gid_of(&self, server: ServerName) -> u64 {
        let name = server.to_string();
        let mut groups = self.configs.values().rev().flat_map(|dated| dated.config.groups());
        groups.find(|(_, names)| names.contains(&name)).map_or(server.group, |(gid, _)| gid.get())
    }

    /// The first server of a group in configuration `num`.
    fn server_of(&self, num: u64, gid: u64) -> Option<ServerName> {
        self.configs.get(&num)?.config.groups().get(&Gid::new(gid))?.first()?.parse().ok()
    }

    /// The last call of `change_config_to` for configuration `num`, or `None` if rivals still
    /// compete for this number.
    fn proposal(&self, num: u64) -> Option<&(u64, Dated)> {
        let proposals = self.proposed.get(&num)?;
        match self.configs.get(&num) {
            Some(current) => proposals.iter().rfind(|(_, it)| it.config == current.config),
            None => proposals
                .last()
                .filter(|(_, last)| proposals.iter().all(|(_, it)| it.config == last.config)),
        }
    }

    /// The time of the first call of `change_config_to` with this number.
    pub fn began(&self, num: u64) -> Option<Duration> {
        Some(self.proposed.get(&num)?.first()?.1.since)
    }

    /// The moves of a shard, the latest first. A change that is not yet current counts, too.
    pub fn moves(&self, shard: ShardId) -> Vec<Move> {
        let next = self.current().and_then(|now| self.proposal(now.num().next().get()));
        let next = next.map(|(_, proposed)| proposed);
        let configs: Vec<_> = self.configs.values().chain(next).map(|it| &it.config).collect();
        let owner = |config: &ShardConfig| config.gid_of(shard).get();
        let moves = configs.windows(2).map(|it| (it[1].num().get(), owner(it[0]), owner(it[1])));
        moves.filter(|(_, from, to)| from != to).rev().collect()
    }

    pub fn describe_move(&self, shard: ShardId, (num, from, to): Move) -> String {
        let verb = if self.configs.contains_key(&num) { "moved" } else { "is moving" };
        format!("shard {shard} {verb} from G{from} to G{to} in configuration {num}")
    }

    /// A finding with the situation of the test as its scenario.
    pub fn finding(&self, rule: &'static str, observed: String, hint: Option<&str>) -> Finding {
        let mut finding = Finding::new(rule, observed);
        if let Some(situation) = &self.situation {
            finding = finding.scenario(situation);
        }
        hint.into_iter().fold(finding, Finding::hint)
    }

    /// Adds the step in which a controller begins the change to configuration `num`. `what`
    /// continues the sentence "the controller begins".
    fn with_beginning(&self, finding: Finding, num: u64, what: &str) -> Finding {
        let Some((client, proposed)) = self.proposal(num) else { return finding };
        let controller = node_of(*client);
        finding.step(proposed.since, [&controller], format!("{controller} begins {what}"))
    }

    /// Adds the call and the return of a controller's function, if it has just returned.
    pub fn with_function(&self, finding: Finding) -> Finding {
        let recent = self.returned.as_ref().filter(|(_, at)| *at + JUST >= run_time());
        let Some((Function { work, client, called }, returned)) = recent else { return finding };
        let controller = node_of(*client);
        let mut finding =
            finding.step(*called, [&controller], format!("{controller} calls {work}"));
        // This call may be about the unfinished change of another controller.
        let next = self.current().map_or(0, |config| config.num().next().get());
        if self.proposal(next).is_some_and(|(proposer, _)| proposer != client) {
            finding = self.with_change(finding, next);
        }
        if *returned >= run_time() {
            return finding; // the observation already says that the call has returned
        }
        finding.step(*returned, [&controller], format!("{controller} returns from {work}"))
    }

    /// Adds the steps in which the change to configuration `num` began and, if it has, completed.
    pub fn with_change(&self, finding: Finding, num: u64) -> Finding {
        let what = format!("the change to configuration {num}");
        let finding = self.with_beginning(finding, num, &what);
        self.with_current(finding, num, format!("configuration {num} becomes current"))
    }

    /// Adds a step at the time at which configuration `num` became current, if it has.
    pub fn with_current(&self, finding: Finding, num: u64, mut text: String) -> Finding {
        let Some(current) = self.configs.get(&num) else { return finding };
        let mut nodes = vec![STORE_SERVER.to_string()];
        // Usually the controller that has begun the change also ends it.
        let proposer = self.proposal(num).map(|(client, _)| *client);
        if let Some(other) = self.publishers.get(&num).filter(|it| Some(it.client) != proposer) {
            nodes.push(node_of(other.client));
            text += &format!("; only {} is at work, in {}", nodes[1], other.work);
        }
        finding.step(current.since, nodes, text)
    }

    /// Like [`with_change`](Facts::with_change), for the change in which a shard moves.
    pub fn with_handover(
        &self,
        finding: Finding,
        shard: ShardId,
        (num, from, to): Move,
    ) -> Finding {
        let what = format!("a change in which shard {shard} goes from G{from} to G{to}");
        let mut text = format!("configuration {num} becomes current: G{to} owns shard {shard}");
        // A group that returns with other servers keeps its number, but the names of those servers
        // contain a different number.
        if let Some(server) = self.server_of(num, to).filter(|it| it.group != to) {
            text += &format!(", and its servers are those named G{}", server.group);
        }
        self.with_current(self.with_beginning(finding, num, &what), num, text)
    }

    /// Like [`with_handover`](Facts::with_handover), but also shows the RPCs about the shard. The
    /// old and the new owner must each have received such an RPC by the time the move is complete.
    pub fn with_move(&self, finding: Finding, shard: ShardId, moved: Move) -> Finding {
        let (num, from, to) = moved;
        let mut finding = self.with_handover(finding.calls_with("shard", shard), shard, moved);
        if let Some(began) = self.began(num).filter(|_| self.configs.contains_key(&num)) {
            let owners = [self.server_of(num - 1, from), self.server_of(num, to)];
            for server in owners.into_iter().flatten() {
                finding = finding.expects_call(began, server);
            }
        }
        finding
    }

    /// Adds one step for these consecutive moves of a shard, the earliest first.
    fn with_route(&self, finding: Finding, shard: ShardId, moves: &[Move]) -> Finding {
        let Some(&(num, _, owner)) = moves.last() else { return finding };
        let route = self.describe_route(shard, moves);
        if self.configs.contains_key(&num) {
            self.with_current(finding, num, format!("G{owner} becomes the owner: {route}"))
        } else {
            self.began(num).into_iter().fold(finding, |it, at| it.step(at, [STORE_SERVER], &route))
        }
    }

    /// `shard 3 moved from G1 to G3 in configuration 2, and moved on to G2 in configuration 3`
    fn describe_route(&self, shard: ShardId, moves: &[Move]) -> String {
        let later = moves.iter().skip(1).map(|(num, _, to)| {
            let verb = if self.configs.contains_key(num) { "then" } else { "and is moving on" };
            format!(", {verb} to G{to} in configuration {num}")
        });
        moves.first().map(|it| self.describe_move(shard, *it)).into_iter().chain(later).collect()
    }

    /// The moves of a shard that were in progress at some time in this span, the earliest first.
    fn moves_during(&self, shard: ShardId, from: Duration, to: Duration) -> Vec<Move> {
        let overlaps = |(num, ..): &Move| {
            let ended = self.configs.get(num).map(|it| it.since);
            self.began(*num).or(ended).is_some_and(|began| began <= to)
                && ended.is_none_or(|ended| ended >= from)
        };
        self.moves(shard).into_iter().rev().filter(overlaps).collect()
    }

    /// The move by which a shard had left the group that gave an answer, if that move was complete
    /// before the call, and no move back had begun by its end.
    fn departure(&self, shard: ShardId, seen: Seen) -> Option<Move> {
        let gid = self.author(seen)?;
        let moves = self.moves_during(shard, Duration::ZERO, seen.returned);
        let last = moves.into_iter().rfind(|&(_, from, to)| from == gid || to == gid)?;
        let has_ended = self.configs.get(&last.0).is_some_and(|it| it.since <= seen.called);
        (last.1 == gid && has_ended).then_some(last)
    }

    /// The group that has given an answer, unless the clerk has made the answer up.
    pub fn author(&self, seen: Seen) -> Option<u64> {
        seen.server.filter(|_| seen.overruled.is_none()).map(|it| self.gid_of(it))
    }

    /// The name of the group, or else of the clerk, that has given an answer.
    pub fn group_of(&self, seen: Seen) -> String {
        match (seen.server.map(|it| self.gid_of(it)), seen.overruled) {
            (Some(gid), None) => format!("G{gid}"),
            (Some(gid), Some(error)) => format!("a clerk that has got {error} from G{gid}"),
            (None, _) => "a clerk that has got no reply, or only ErrWrongLeader,".to_owned(),
        }
    }

    /// Adds the step in which a clerk gets an answer.
    fn with_answer(&self, finding: Finding, key: &str, seen: Seen) -> Finding {
        let (group, key) = (self.group_of(seen), shown(key));
        let text = match seen.content.version {
            0 => format!("{group} answers that {key} does not exist"),
            version if seen.is_write => {
                format!("{group} accepts a Put of {key} as version {version}")
            }
            version => format!("{group} answers Get({key}) with version {version}"),
        };
        let nodes = seen.server.map(|it| it.to_string()).into_iter().chain([node_of(seen.client)]);
        finding.step(seen.returned, nodes, text)
    }

    /// If the group of `server` has restarted a server from a snapshot since the time `after`,
    /// returns a clause that says so, and a hint. Otherwise both are empty.
    pub fn restart(&self, server: Option<ServerName>, after: Duration) -> (String, Option<&str>) {
        let restored = server.and_then(|it| self.restored.get(&it.group).copied());
        match restored.filter(|(_, at)| *at >= after) {
            Some((server, at)) => (
                format!("; {server} restarted from a snapshot at {}", seconds(at)),
                Some(
                    "does the snapshot have the data, the state and the number of each shard, and \
                     does `restore` replace them all?",
                ),
            ),
            None => (String::new(), None),
        }
    }

    /// Names the rule that two answers for a key break.
    pub fn contradiction(&self, key: &str, before: Seen, now: Seen) -> Finding {
        let (shard, old, new) = (ShardId::of_key(key), before.content, now.content);
        let [first, second] = [before, now].map(|seen| self.group_of(seen));
        let answers = format!(
            "{} {} version {} of {} at {}, {} {}",
            first,
            if before.is_write { "accepted" } else { "returned" },
            old.version,
            shown(key),
            seconds(before.returned),
            second,
            match new.version {
                0 => "returns ErrNoKey".to_owned(),
                version if now.is_write => format!("accepts another Put as version {version}"),
                version if version < old.version => format!("returns version {version}"),
                version if version == old.version => "returns another value for it".to_owned(),
                version => format!("returns version {version} with a value of no such Put"),
            }
        );
        // Either answer may have come from a group that had given the shard away.
        let former =
            [before, now].into_iter().find_map(|it| Some((it, self.departure(shard, it)?)));
        let left_at = former.and_then(|(_, (num, ..))| Some(self.configs.get(&num)?.since));
        let since = left_at.map_or(before.called, |at| at.min(before.called));
        let moves = self.moves_during(shard, since, now.returned);
        let moved = former.map(|(_, moved)| moved).or(moves.last().copied());
        let began = moved.and_then(|(num, ..)| self.began(num));
        // A former owner may have forgotten in a restart that it had given up the shard, and the
        // present one may have lost the write in one.
        let (suspect, after) = match former {
            Some((seen, _)) => (seen, began.unwrap_or_default()),
            None => (now, before.returned),
        };
        let restored = suspect.server.and_then(|it| self.restored.get(&it.group).copied());
        let restored = restored.filter(|(_, at)| (after..=suspect.returned).contains(at));
        let (restart, about_restart) = self.restart(restored.map(|(server, _)| server), after);
        // Which rule is broken depends on the roles of the two groups in the moves.
        let [earlier, later] = [before, now].map(|seen| self.author(seen));
        let has_given = |gid: Option<u64>| moves.iter().any(|it| Some(it.1) == gid);
        let is_owner = |gid: Option<u64>| moves.last().is_some_and(|it| Some(it.2) == gid);
        let has_arrived = has_given(earlier) && is_owner(later);
        let has_stayed = earlier.is_some() && !has_given(earlier) && new.version <= old.version;
        // The old owner has answered after the new one, although the move may not be complete.
        let is_late =
            has_stayed && is_owner(earlier) && has_given(later) && before.returned <= now.called;
        let is_former = former.is_some() || is_late;
        let rule = if is_former {
            "a former owner accepts nothing"
        } else if has_arrived && restored.is_none() {
            "a shard arrives whole"
        } else if has_stayed && earlier == later {
            "a group keeps its writes"
        } else {
            "every history is linearizable"
        };
        let has_overlapped = before.is_write
            && has_arrived
            && moves
                .first()
                .and_then(|it| self.began(it.0))
                .is_some_and(|at| at <= before.returned);
        // A Put that overlapped the move would explain the loss of one version, but not of all.
        let is_all_lost = new.version == 0 && old.version > 1;
        let hint = if about_restart.is_some() && (former.is_some() || moved.is_none()) {
            about_restart
        } else if is_former {
            Some(
                "an old owner has served the shard: was the shard frozen there, in which states of \
                 a shard does `do_op` accept a request, and what can bring such a state back?",
            )
        } else if has_overlapped && !is_all_lost {
            Some(
                "the Put overlapped the move: does one operation in the log both freeze the shard \
                 and copy its data, and does `do_op` reject every later Put?",
            )
        } else if old.value == new.value && ![0, old.version].contains(&new.version) && has_arrived
        {
            Some("the value is there with another version: do versions move with the values?")
        } else {
            about_restart.map(|_| "did the move bring all keys, and does a snapshot keep them?")
        };
        let described = moved.map_or(String::new(), |_| self.describe_route(shard, &moves) + "; ");
        // The group may still have the write, if only one of its servers is out of date.
        let servers = match (before.server, now.server) {
            (Some(one), Some(other)) if moved.is_none() && first == second && one != other => {
                format!("; the first answer came from {one}, the second from {other}")
            }
            _ => String::new(),
        };
        let finding = self.finding(rule, format!("{described}{answers}{servers}{restart}"), hint);
        let mut finding = finding.calls_with("shard", shard);
        if let Some((server, at)) = restored {
            finding = finding.step(at, [server], format!("{server} restarts from a snapshot"));
        }
        // One move is told in full, and those before and after it get a step each.
        if let Some(at) = moves.iter().position(|it| Some(*it) == moved) {
            finding = self.with_route(finding, shard, &moves[..at]);
            finding = self.with_move(finding, shard, moves[at]);
            finding = self.with_route(finding, shard, &moves[at + 1..]);
        }
        [before, now]
            .into_iter()
            .fold(finding, |finding, seen| self.with_answer(finding, key, seen))
            .nodes([before.server, now.server].into_iter().flatten())
            .caused_at(before.called)
    }

    /// `put` has returned `ErrVersion`, and `seen` shows its value.
    pub fn rejected_put_shows(&self, key: &str, put: Seen, seen: Seen) -> Finding {
        let (version, shard) = (seen.content.version, ShardId::of_key(key));
        let moves = self.moves_during(shard, put.called, put.returned);
        let moved = moves.first().map(|_| self.describe_route(shard, &moves));
        let observed = format!(
            "Put({}, version {}) returned ErrVersion, but version {version} has its value{}",
            shown(key),
            version - 1,
            moved.as_ref().map_or(String::new(), |moved| format!("; {moved}"))
        );
        let hint = moved.map(|_| {
            "does the clerk remember each attempt that got no reply or ErrWrongLeader, \
             also at the next group?"
        });
        let mut finding =
            self.finding("a Put that returns ErrVersion has no effect", observed, hint);
        if let Some((&first, later)) = moves.split_first() {
            finding = self.with_route(self.with_move(finding, shard, first), shard, later);
        }
        let clerk = node_of(put.client);
        let call = format!("{clerk} calls Put({}, version {})", shown(key), version - 1);
        let reply = put.server.map(|it| format!(" after a reply from G{}", self.gid_of(it)));
        let rejection = format!("the Put returns ErrVersion{}", reply.unwrap_or_default());
        let finding =
            finding.step(put.called, [&clerk], call).step(put.returned, [&clerk], rejection);
        self.with_answer(finding, key, seen).nodes(seen.server)
    }
}
