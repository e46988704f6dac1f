//! The facts of a run, and the words for a broken rule. A first line contains only observations. A
//! guess becomes a hint, and only if its premise has held.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Error;
use shardkv::{Gid, ShardConfig, ShardId};
use tester::{Finding, ServerName, run_time};

use super::keys::Seen;
use crate::line::{Line, STORE_SERVER, Trail, node_of};

/// A report about a call that is stuck ignores replies that are older than this.
const RECENT: Duration = Duration::from_secs(5);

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

/// A configuration, and the time at which it was first seen.
pub struct Dated {
    pub config: ShardConfig,
    pub since: Duration,
}

#[derive(Default)]
pub struct Facts {
    /// The configurations that have been current, by number.
    pub configs: BTreeMap<u64, Dated>,
    /// The first argument of `change_config_to` for each number.
    pub proposed: BTreeMap<u64, Dated>,
    /// The last time at which a server of each group started from a snapshot.
    pub restored: BTreeMap<u64, Duration>,
    /// What the test is doing. It is not a cause: most bugs show in several situations.
    pub situation: Option<String>,
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

impl Facts {
    pub fn current(&self) -> Option<&ShardConfig> {
        self.configs.values().next_back().map(|dated| &dated.config)
    }

    /// The number by which configurations know the group of this server.
    fn gid_of(&self, server: ServerName) -> u64 {
        let name = server.to_string();
        let mut groups = self.configs.values().rev().flat_map(|dated| dated.config.groups());
        groups.find(|(_, names)| names.contains(&name)).map_or(server.group, |(gid, _)| gid.get())
    }

    /// The moves of a shard, the latest first: the number of the configuration, the old owner and
    /// the new one. A change that is not yet current counts, too.
    fn moves(&self, shard: ShardId) -> Vec<(u64, u64, u64)> {
        let next = self.current().and_then(|now| self.proposed.get(&now.num().next().get()));
        let configs: Vec<_> = self.configs.values().chain(next).map(|it| &it.config).collect();
        let owner = |config: &ShardConfig| config.gid_of(shard).get();
        let moves = configs.windows(2).map(|it| (it[1].num().get(), owner(it[0]), owner(it[1])));
        moves.filter(|(_, from, to)| from != to).rev().collect()
    }

    fn describe_move(&self, shard: ShardId, (num, from, to): (u64, u64, u64)) -> String {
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

    /// Adds the steps in which the change to configuration `num` began and, if it has, completed.
    pub fn with_change(&self, mut finding: Finding, num: u64) -> Finding {
        if let Some(proposed) = self.proposed.get(&num) {
            let text = format!("a controller begins the change to configuration {num}");
            finding = finding.step(proposed.since, [STORE_SERVER], text);
        }
        match self.configs.get(&num) {
            Some(current) => finding.step(
                current.since,
                [STORE_SERVER],
                format!("configuration {num} becomes current"),
            ),
            None => finding,
        }
    }

    /// Like [`with_change`](Facts::with_change), for the change in which a shard moves.
    fn with_move(
        &self,
        mut finding: Finding,
        shard: ShardId,
        (num, from, to): (u64, u64, u64),
    ) -> Finding {
        finding = finding.calls_with("shard", shard);
        if let Some(proposed) = self.proposed.get(&num) {
            let text = format!("a controller begins to move shard {shard} from G{from} to G{to}");
            finding = finding.step(proposed.since, [STORE_SERVER], text);
        }
        match self.configs.get(&num) {
            Some(current) => {
                let text = format!("configuration {num} becomes current: G{to} owns shard {shard}");
                finding.step(current.since, [STORE_SERVER], text)
            }
            None => finding,
        }
    }

    /// The name of the group that has given an answer.
    fn group_of(&self, seen: Seen) -> String {
        seen.server.map_or("a group".to_owned(), |it| format!("G{}", self.gid_of(it)))
    }

    /// Adds the step in which a clerk gets an answer.
    fn with_answer(&self, finding: Finding, key: &str, seen: Seen) -> Finding {
        let group = self.group_of(seen);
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

    /// A fact and a hint, if a server of the group has started from a snapshot after this time.
    fn restart(&self, server: Option<ServerName>, after: Duration) -> (String, Option<&str>) {
        let restored =
            server.and_then(|it| Some((self.gid_of(it), *self.restored.get(&it.group)?)));
        match restored.filter(|(_, at)| *at >= after) {
            Some((gid, at)) => (
                format!("; G{gid} restarted from a snapshot at {}", seconds(at)),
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
        let [first, second] = [before, now].map(|seen| seen.server.map(|it| self.gid_of(it)));
        let name = |gid: Option<u64>| gid.map_or("a group".to_owned(), |gid| format!("G{gid}"));
        let answers = format!(
            "{} {} version {} of {key} at {}, {} {}",
            name(first),
            if before.is_write { "accepted" } else { "returned" },
            old.version,
            seconds(before.returned),
            name(second),
            match new.version {
                0 => "returns ErrNoKey".to_owned(),
                version if now.is_write => format!("accepts another Put as version {version}"),
                version if version < old.version => format!("returns version {version}"),
                version if version == old.version => "returns another value for it".to_owned(),
                version => format!("returns version {version} with a value of no such Put"),
            }
        );
        let moves = self.moves(shard);
        let arrival = |gid| moves.iter().copied().find(|(_, _, to)| Some(*to) == gid);
        let departure = |gid| moves.iter().copied().find(|(_, from, _)| Some(*from) == gid);
        let is_current_at = |num, time| self.configs.get(&num).is_some_and(|it| it.since <= time);
        const FORMER: &str = "a former owner accepts nothing";
        const WHOLE: &str = "a shard arrives whole";
        let (rule, moved) = match arrival(second) {
            gained if first != second && gained < arrival(first) => (FORMER, departure(second)),
            Some(gained) if first != second => {
                let was_late = before.is_write && is_current_at(gained.0, before.called);
                (if was_late { FORMER } else { WHOLE }, Some(gained))
            }
            // The shard has left the group and has returned.
            Some(gained)
                if self.proposed.get(&gained.0).is_some_and(|it| it.since > before.returned)
                    && self.configs.contains_key(&gained.0) =>
            {
                (WHOLE, Some(gained))
            }
            _ => ("a group keeps its writes", None),
        };
        let began = moved.and_then(|(num, ..)| self.proposed.get(&num)).map(|it| it.since);
        let (restart, about_restart) = self.restart(now.server, before.returned);
        let has_overlapped = before.is_write && began.is_some_and(|began| began <= before.returned);
        // A late Put does not explain why the earlier versions of its key are gone as well.
        let is_all_lost = new.version == 0 && old.version > 1;
        let hint = if old.value == new.value && new.version > 0 {
            Some("the value is there with another version: do versions move with the values?")
        } else if rule == FORMER {
            Some(
                "the group has served a shard that it had given up: in which states of a shard \
                 does `do_op` accept a request, and what can bring such a state back?",
            )
        } else if about_restart.is_some() {
            about_restart
        } else if has_overlapped && !is_all_lost {
            Some("the Put overlapped the move: can it be executed after the data was handed over?")
        } else {
            None
        };
        let described = moved.map_or(String::new(), |it| self.describe_move(shard, it) + "; ");
        let finding = self.finding(rule, format!("{described}{answers}{restart}"), hint);
        let finding =
            moved.into_iter().fold(finding, |finding, it| self.with_move(finding, shard, it));
        [before, now]
            .into_iter()
            .fold(finding, |finding, seen| self.with_answer(finding, key, seen))
            .nodes([before.server, now.server].into_iter().flatten())
            .caused_at(before.called)
    }

    /// `put` has returned `ErrVersion`, and `seen` shows its value.
    pub fn rejected_put_shows(&self, key: &str, put: Seen, seen: Seen) -> Finding {
        let (version, shard) = (seen.content.version, ShardId::of_key(key));
        let moved = self.moves(shard).first().map(|it| self.describe_move(shard, *it));
        let observed = format!(
            "Put({key}, version {}) returned ErrVersion, but version {version} has its value{}",
            version - 1,
            moved.as_ref().map_or(String::new(), |moved| format!("; {moved}"))
        );
        let hint = moved.map(|_| {
            "does the clerk remember each attempt that got no reply or ErrWrongLeader, \
             also at the next group?"
        });
        let mut finding =
            self.finding("a Put that returns ErrVersion has no effect", observed, hint);
        if let Some(&last) = self.moves(shard).first() {
            finding = self.with_move(finding, shard, last);
        }
        let call = format!("a clerk calls Put({key}, version {})", version - 1);
        let clerk = node_of(put.client);
        let rejection =
            format!("{} rejects the Put, and it returns ErrVersion", self.group_of(put));
        let finding =
            finding.step(put.called, [&clerk], call).step(put.returned, [&clerk], rejection);
        self.with_answer(finding, key, seen).nodes(seen.server)
    }

    /// Describes a call that began at `since` and has not returned after `waited`.
    pub fn stuck(&self, work: &Work, line: &Line, since: Duration, waited: Duration) -> Finding {
        let (trail, caller) = (line.trail(), node_of(line.number()));
        let asked = trail.asked.map(|(server, _)| server);
        let reply = trail.reply.filter(|reply| {
            let is_of_group = asked.is_some_and(|asked| asked.group == reply.server.group);
            is_of_group && reply.at >= since && is_recent(reply.at)
        });
        let trail = Trail { reply, ..trail };
        let (function, (rule, state, hint)) = match work {
            Work::Operation(name, key) => (format!("{name}({key})"), self.stuck_clerk(key, trail)),
            Work::InitConfig => ("init_config".to_owned(), self.stuck_controller(None, trail)),
            Work::InitController => {
                ("init_controller".to_owned(), self.stuck_controller(None, trail))
            }
            Work::Change(num) => (
                format!("change_config_to for configuration {num}"),
                match self.configs.get(num).filter(|known| known.since < since) {
                    Some(known) => {
                        let state = format!("the number was used at {}", seconds(known.since));
                        ("a change with a used number returns Superseded", state, None)
                    }
                    None => self.stuck_controller(Some(*num), trail),
                },
            ),
        };
        let (waited, last_call) = (waited.as_secs(), last_call(trail));
        let observed = format!("{function} has not returned for {waited} s; {last_call}; {state}");
        let mut finding = self.finding(rule, observed, hint).nodes(asked).caused_at(since);
        if let Work::Operation(_, key) = work {
            let shard = ShardId::of_key(key);
            if let Some(&last) = self.moves(shard).first() {
                finding = self.with_move(finding, shard, last);
            }
        }
        let nodes = [caller.clone()].into_iter().chain(asked.map(|server| server.to_string()));
        finding.step(since, [caller], format!("{function} is called")).step(
            run_time(),
            nodes,
            format!("{function} has still not returned; {last_call}"),
        )
    }

    fn stuck_clerk(&self, key: &str, trail: Trail) -> Diagnosis<'_> {
        let (shard, config) = (ShardId::of_key(key), self.current().cloned().unwrap_or_default());
        let ((gid, names), num) = (config.group_of(shard).unwrap_or_default(), config.num().get());
        let mut state = format!("G{gid} owns shard {shard} in configuration {num}");
        let asked = trail.asked.map(|(server, _)| server);
        if asked.is_none_or(|server| !names.contains(&server.to_string())) {
            let hint = match trail.read_store.is_some_and(is_recent) {
                true => "does the clerk use the servers of the latest configuration?",
                false => "does the clerk call query after ErrWrongGroup, and after silence?",
            };
            return (
                "a clerk finds the owner",
                format!("{state}; {}", last_read(trail)),
                Some(hint),
            );
        }
        let last_move = self.moves(shard).first().copied();
        if let Some(last_move) = last_move.filter(|(next, ..)| *next > num) {
            state += &format!(", and {}", self.describe_move(shard, last_move));
        }
        let is_rejected = trail.reply.is_some_and(|reply| reply.error == Some(Error::WrongGroup));
        let about_rejection = is_rejected.then_some(match last_move {
            Some((next, ..)) if next > num => {
                "the move has begun but never ended: why did its controller, or the next one, stop?"
            }
            Some(_) => "was the shard never installed, or was it frozen or deleted afterwards?",
            None => "the shard has never moved: does group 1 begin with all shards?",
        });
        let (restart, _) = self.restart(asked, Duration::ZERO);
        // A restart explains a rejection only if the shard had arrived before it.
        let arrived = last_move.and_then(|(num, ..)| self.proposed.get(&num)).map(|it| it.since);
        let (_, since_arrival) = self.restart(asked, arrived.unwrap_or_default());
        let hint = since_arrival.or(about_rejection);
        ("a reachable owner serves its shard", state + &restart, hint)
    }

    /// `own` is the number of the controller's change, if it is known.
    fn stuck_controller(&self, own: Option<u64>, trail: Trail) -> Diagnosis<'_> {
        const GROUPS_ARE_UP: &str = "a controller returns when its groups are up";
        let Some(config) = self.current() else { return (GROUPS_ARE_UP, last_read(trail), None) };
        let num = config.num().get();
        let has = |config: &ShardConfig, gid| config.groups().contains_key(&Gid::new(gid));
        let left = trail.asked.map(|(server, _)| self.gid_of(server)).filter(|&gid| {
            !has(config, gid) && self.configs.values().any(|earlier| has(&earlier.config, gid))
        });
        let is_overtaken = own.map_or(left.is_some(), |own| own <= num);
        let rule = if is_overtaken { "an overtaken controller returns" } else { GROUPS_ARE_UP };
        let left = left.map_or(String::new(), |gid| format!(", and G{gid} has left"));
        (rule, format!("configuration {num} is current{left}; {}", last_read(trail)), None)
    }
}

/// A rule, the facts that concern it, and a hint.
type Diagnosis<'a> = (&'static str, String, Option<&'a str>);

fn is_recent(time: Duration) -> bool {
    time + RECENT >= run_time()
}

fn last_call(trail: Trail) -> String {
    let Some((server, method)) = trail.asked else { return "it has called no group".to_owned() };
    let answer = match trail.reply.map(|reply| reply.error) {
        Some(Some(error)) => format!("answers {error}"),
        Some(None) => "replies".to_owned(),
        None => "gives no answer".to_owned(),
    };
    format!("it last sent {method} to {server}, whose group {answer}")
}

fn last_read(trail: Trail) -> String {
    match trail.read_store {
        Some(at) => format!("it last read the store at {}", seconds(at)),
        None => "it has never read the store".to_owned(),
    }
}
