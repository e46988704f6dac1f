//! The messages that describe a call of a clerk or a controller that does not return.

use std::time::Duration;

use kvapi::Error;
use shardkv::{Gid, ShardConfig, ShardId};
use tester::{Finding, run_time};

use super::facts::{Facts, Work, seconds};
use super::keys::Seen;
use crate::line::{Line, Reply, Trail, node_of};

/// Replies that are older than this are ignored.
const RECENT: Duration = Duration::from_secs(5);

impl Facts {
    /// Describes a call that began at `since` and has not returned after `waited`.
    pub fn stuck(&self, work: &Work, line: &Line, since: Duration, waited: Duration) -> Finding {
        let (trail, caller) = (line.trail(), node_of(line.number()));
        let asked = trail.asked.map(|(server, _)| server);
        let reply = trail.reply.filter(|reply| reply.at >= since && is_recent(reply.at));
        let trail = Trail { reply, ..trail };
        let (rule, state, hint) = match work {
            Work::Operation(_, key) => self.stuck_clerk(key, trail),
            Work::InitConfig | Work::InitController => self.stuck_controller(None, line, trail),
            Work::Change(num) => match self.configs.get(num).filter(|known| known.since < since) {
                Some(known) => {
                    let state = format!("the number was used at {}", seconds(known.since));
                    ("a change with a used number returns", state, None)
                }
                None => self.stuck_controller(Some(*num), line, trail),
            },
        };
        let (waited, last_call) = (waited.as_secs(), last_call(trail));
        let observed = format!("{work} has not returned for {waited} s; {last_call}; {state}");
        let finding = self.finding(rule, observed, hint).not_safety().nodes(asked).caused_at(since);
        let finding = match work {
            Work::Operation(_, key) => {
                self.with_shard(finding, ShardId::of_key(key), &caller, trail)
            }
            Work::Change(num) => {
                self.with_current(finding, *num, format!("configuration {num} becomes current"))
            }
            _ => finding,
        };
        let nodes = [caller.clone()].into_iter().chain(asked.map(|server| server.to_string()));
        let text = format!("{work} has still not returned; {last_call}");
        finding.step(since, [&caller], format!("{caller} calls {work}")).step(
            run_time(),
            nodes,
            text,
        )
    }

    /// The last successful answer for a shard, provided that it came from the current owner, and
    /// that its operation began after the shard's latest move, if any, was complete.
    fn served_since_move(&self, shard: ShardId) -> Option<Seen> {
        let (served, owner) = (*self.served.get(&shard)?, self.current()?.gid_of(shard).get());
        let moved = self.moves(shard).first().map(|(num, ..)| self.configs.get(num));
        let has_arrived = moved.is_none_or(|it| it.is_some_and(|it| it.since <= served.called));
        (has_arrived && self.author(served) == Some(owner)).then_some(served)
    }

    /// Adds the steps that explain the state in which the clerk `caller` finds a shard.
    fn with_shard(&self, finding: Finding, shard: ShardId, caller: &str, trail: Trail) -> Finding {
        let (moves, asked) =
            (self.moves(shard), trail.asked.map(|(server, _)| self.gid_of(server)));
        if self.current().map(|config| config.gid_of(shard).get()) != asked {
            let departure = moves.iter().find(|(_, from, _)| Some(*from) == asked);
            let moved = departure.or(moves.first()).into_iter();
            let finding = moved.fold(finding, |it, &moved| self.with_handover(it, shard, moved));
            let read = trail.read_store.filter(|at| !is_recent(*at)).into_iter();
            let text = format!("{caller} gets its last reply from the store");
            return read.fold(finding, |finding, at| finding.step(at, [caller], &text));
        }
        match (self.served_since_move(shard), moves.first()) {
            (Some(served), _) => {
                let group = self.group_of(served);
                let text = format!("{group} returns ok for shard {shard} for the last time");
                finding.step(served.returned, served.server, text)
            }
            (None, Some(&moved)) => self.with_move(finding, shard, moved),
            (None, None) => finding,
        }
    }

    fn stuck_clerk(&self, key: &str, trail: Trail) -> Diagnosis<'_> {
        let (shard, config) = (ShardId::of_key(key), self.current().cloned().unwrap_or_default());
        let ((gid, names), num) = (config.group_of(shard).unwrap_or_default(), config.num().get());
        let mut state = format!("G{gid} owns shard {shard} in configuration {num}");
        let asked = trail.asked.map(|(server, _)| server);
        if asked.is_none_or(|server| !names.contains(&server.to_string())) {
            let hint = if trail.read_store.is_some_and(is_recent) {
                "does the clerk use the servers of the latest configuration?"
            } else {
                "does the clerk call query after ErrWrongGroup, and after silence?"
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
        let reply = trail.reply.filter(|it| self.gid_of(it.server) == gid.get());
        let is_rejected = reply.is_some_and(|reply| reply.error == Some(Error::WrongGroup));
        let about_rejection = is_rejected.then_some(match last_move {
            Some((next, ..)) if next > num => {
                "the move has begun but never ended: why did its controller, or the next one, stop?"
            }
            _ if self.served_since_move(shard).is_some() => {
                "the group has served this shard, and no move of it has begun since: can a request \
                 for another shard, or a late one, make the group reject it? Does the controller \
                 freeze a shard that keeps its owner?"
            }
            Some(_) => {
                "was the shard never installed, or was it frozen, deleted or forgotten in a \
                 restart afterwards?"
            }
            None => "the shard has never moved: does group 1 begin with all shards?",
        });
        // A restart explains a rejection only if the shard had arrived before it.
        let arrived = last_move.and_then(|(num, ..)| self.began(num));
        let (restart, about_restart) = self.restart(asked, arrived.unwrap_or_default());
        let has_arrived = last_move.is_none() || self.served_since_move(shard).is_some();
        let hint = about_restart.filter(|_| is_rejected && has_arrived).or(about_rejection);
        // Without a rejection, the fault may as well be the clerk's.
        let rule = if is_rejected {
            "a reachable owner serves its shard"
        } else {
            "a call for a reachable owner returns"
        };
        (rule, state + &restart, hint)
    }

    /// `own` is the number of the controller's change, if it is known.
    fn stuck_controller(&self, own: Option<u64>, line: &Line, trail: Trail) -> Diagnosis<'_> {
        const GROUPS_ARE_UP: &str = "a controller returns when its groups are up";
        let Some(config) = self.current() else { return (GROUPS_ARE_UP, last_read(trail), None) };
        let num = config.num().get();
        let has = |config: &ShardConfig, gid| config.groups().contains_key(&Gid::new(gid));
        let left = trail.asked.map(|(server, _)| self.gid_of(server)).filter(|&gid| {
            !has(config, gid) && self.configs.values().any(|earlier| has(&earlier.config, gid))
        });
        let is_over = own.map_or(left.is_some(), |own| own <= num);
        // The controller may have made the configuration current itself.
        let by_other = self.publishers.get(&num).is_some_and(|it| it.client != line.number());
        let rule = match (is_over, by_other) {
            (true, true) => "an overtaken controller returns",
            (true, false) if left.is_some() => "a controller returns although a group has left",
            _ => GROUPS_ARE_UP,
        };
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
    if !is_recent(trail.asked_at) && trail.read_store.is_some_and(is_recent) {
        return format!("since {} it has called only the store", seconds(trail.asked_at));
    }
    let answer = match trail.reply {
        Some(reply) if reply.server.group != server.group => String::new(),
        Some(Reply { error: Some(error), .. }) => format!(", whose group answers {error}"),
        Some(_) => ", whose group replies".to_owned(),
        // A trail does not record such replies.
        None => ", and lately gets no answer, or only ErrWrongLeader".to_owned(),
    };
    format!("it last sent {method} to {server}{answer}")
}

fn last_read(trail: Trail) -> String {
    match trail.read_store {
        Some(at) => format!("its last reply from the store came at {}", seconds(at)),
        None => "it has never had a reply from the store".to_owned(),
    }
}
