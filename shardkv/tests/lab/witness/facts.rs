//! What the witness, the checker that watches every lab test, has seen of a run: the
//! configurations, who asked for them, which shards were served, and which servers restarted. When
//! a rule is broken, the report is made from these facts.
//!
//! A configuration is *proposed* when a controller calls `change_config_to` with it, and
//! *published* once `query` returns it. The witness cannot decode a solution's RPCs, so it takes
//! these two moments as the beginning and the end of the moves in that configuration.
//!
//! All times are those of [`tester::timeline::run_time`]. `num` is always the number of a
//! configuration, and `gid` that of a group.

use std::collections::BTreeMap;
use std::time::Duration;

use shardkv::{Gid, ShardConfig, ShardId};
use tester::ServerName;

use super::keys::Observation;

/// A function of the solution that a test calls.
#[derive(Clone)]
pub enum Function {
    /// A clerk's `Get` or `Put`.
    Clerk {
        method: &'static str,
        key: String,
    },
    InitConfig,
    InitController,
    ChangeConfigTo {
        num: u64,
    },
}

/// A call of a controller's function.
#[derive(Clone)]
pub struct ControllerCall {
    pub function: Function,
    /// The number of the controller's client.
    pub client: u64,
    pub called_at: Duration,
}

/// A call of a controller's function that has returned.
#[derive(Clone)]
pub struct FinishedCall {
    pub call: ControllerCall,
    pub returned_at: Duration,
}

/// A call of `change_config_to` for a number that had not been published yet.
pub struct Proposal {
    pub config: ShardConfig,
    /// The number of the controller's client.
    pub client: u64,
    pub proposed_at: Duration,
    /// When the store next accepted a Put. The change cannot have been recorded earlier.
    pub first_put_at: Option<Duration>,
}

/// A configuration that is or has been current.
pub struct Publication {
    pub config: ShardConfig,
    /// When `query` first returned it.
    pub published_at: Duration,
    /// The controller function that was running at that time, if there was only one.
    pub publisher: Option<ControllerCall>,
}

/// The move of a shard from one group to another in configuration `num`.
#[derive(Clone, Copy, PartialEq)]
pub struct Move {
    pub shard: ShardId,
    pub num: u64,
    /// The gid of the old owner.
    pub from: u64,
    /// The gid of the new owner.
    pub to: u64,
}

/// The start of a server from a snapshot.
#[derive(Clone, Copy)]
pub struct Restart {
    pub server: ServerName,
    pub restarted_at: Duration,
}

/// The facts of one run. The witness adds to the fields, and the methods only draw conclusions.
#[derive(Default)]
pub struct Facts {
    /// The configurations that have been current, by number.
    pub publications: BTreeMap<u64, Publication>,
    /// The proposals for each configuration number, the earliest first.
    pub proposals: BTreeMap<u64, Vec<Proposal>>,
    /// The function of a controller that has returned last.
    pub last_finished_call: Option<FinishedCall>,
    /// The `init_controller` that has returned last.
    pub last_takeover: Option<FinishedCall>,
    /// When the store last rejected a Put.
    pub last_rejected_put_at: Option<Duration>,
    /// For each shard, the last successful answer for one of its keys.
    pub last_served: BTreeMap<ShardId, Observation>,
    /// For each shard, the first call of a clerk since the last answer for one of its keys.
    pub unanswered_since: BTreeMap<ShardId, Duration>,
    /// The last restart of each server that had a log but no snapshot.
    pub restarts_from_log: BTreeMap<ServerName, Duration>,
    /// The last restart from a snapshot in each group, by the number in its servers' names.
    pub last_restarts: BTreeMap<u64, Restart>,
    /// What the test is doing. Reports do not present this as the cause, because most bugs show up
    /// in several situations.
    pub situation: Option<String>,
    /// A shard whose keys the test has searched for in the states of all servers, in vain.
    pub lost_shard: Option<ShardId>,
}

impl Facts {
    // ---- configurations ----

    /// The published configuration with the highest number.
    pub fn current_config(&self) -> Option<&ShardConfig> {
        self.publications.values().next_back().map(|publication| &publication.config)
    }

    pub fn is_published(&self, num: u64) -> bool {
        self.publications.contains_key(&num)
    }

    /// When the change to configuration `num` ended, if it has.
    pub fn published_at(&self, num: u64) -> Option<Duration> {
        Some(self.publications.get(&num)?.published_at)
    }

    /// The call that has published configuration `num`, if that is certain.
    pub fn publisher(&self, num: u64) -> Option<&ControllerCall> {
        self.publications.get(&num)?.publisher.as_ref()
    }

    /// When the first change to a configuration with this number began.
    pub fn first_proposed_at(&self, num: u64) -> Option<Duration> {
        Some(self.proposals.get(&num)?.first()?.proposed_at)
    }

    /// The last proposal of the configuration that has got, or will get, the number `num`. `None`
    /// while different configurations still compete for it.
    pub fn winning_proposal(&self, num: u64) -> Option<&Proposal> {
        let proposals = self.proposals.get(&num)?;
        if let Some(publication) = self.publications.get(&num) {
            return proposals.iter().rfind(|proposal| proposal.config == publication.config);
        }

        let last = proposals.last()?;
        let is_unopposed = proposals.iter().all(|proposal| proposal.config == last.config);
        is_unopposed.then_some(last)
    }

    // ---- groups ----

    /// The number by which configurations know the group of this server. It differs from the number
    /// in the server's name if a group has rejoined with other servers.
    pub fn gid_of(&self, server: ServerName) -> u64 {
        let name = server.to_string();
        self.publications
            .values()
            .rev()
            .flat_map(|publication| publication.config.groups())
            .find(|(_, names)| names.contains(&name))
            .map_or(server.group, |(gid, _)| gid.get())
    }

    /// The first server of a group in configuration `num`.
    pub fn first_server_of(&self, num: u64, gid: u64) -> Option<ServerName> {
        let groups = self.publications.get(&num)?.config.groups();
        groups.get(&Gid::new(gid))?.first()?.parse().ok()
    }

    /// Whether the group was in an earlier configuration, but is not in the current one.
    pub fn has_left(&self, gid: u64) -> bool {
        let has_group = |config: &ShardConfig| config.groups().contains_key(&Gid::new(gid));
        !self.current_config().is_some_and(has_group)
            && self.publications.values().any(|publication| has_group(&publication.config))
    }

    /// The group that has given an answer. `None` if no server has replied, or if the clerk has
    /// returned something other than the server's error.
    pub fn answering_group(&self, answer: Observation) -> Option<u64> {
        if answer.ignored_error.is_some() {
            return None;
        }
        answer.server.map(|server| self.gid_of(server))
    }

    /// The last restart from a snapshot in the group of `server`, unless it was before `since`.
    pub fn restart_since(&self, server: ServerName, since: Duration) -> Option<Restart> {
        let restart = self.last_restarts.get(&server.group).copied();
        restart.filter(|restart| restart.restarted_at >= since)
    }

    // ---- shards ----

    /// The moves of a shard, the earliest first. A change that is not yet published counts, too.
    pub fn moves(&self, shard: ShardId) -> Vec<Move> {
        let mut configs: Vec<&ShardConfig> =
            self.publications.values().map(|publication| &publication.config).collect();
        if let Some(current) = self.current_config()
            && let Some(next) = self.winning_proposal(current.num().next().get())
        {
            configs.push(&next.config);
        }

        let changes = configs.iter().zip(configs.iter().skip(1));
        changes
            .map(|(old, new)| Move {
                shard,
                num: new.num().get(),
                from: old.gid_of(shard).get(),
                to: new.gid_of(shard).get(),
            })
            .filter(|candidate| candidate.from != candidate.to)
            .collect()
    }

    /// The moves of a shard that were in progress at some time in this span, the earliest first.
    pub fn moves_during(&self, shard: ShardId, start: Duration, end: Duration) -> Vec<Move> {
        let mut moves = self.moves(shard);
        moves.retain(|shard_move| {
            let ended_at = self.published_at(shard_move.num);
            // If no proposal was seen, the move counts as a single moment.
            let began_at = self.first_proposed_at(shard_move.num).or(ended_at);
            began_at.is_some_and(|time| time <= end) && ended_at.is_none_or(|time| time >= start)
        });
        moves
    }

    /// If `answer` came from a former owner of the shard, returns the move that took the shard
    /// away.
    ///
    /// That is certain only if the move was complete before the clerk's call, and no move back to
    /// the group had begun when the call returned.
    pub fn departure_before(&self, shard: ShardId, answer: Observation) -> Option<Move> {
        let gid = self.answering_group(answer)?;
        let last_move = self
            .moves_during(shard, Duration::ZERO, answer.returned_at)
            .into_iter()
            .rfind(|shard_move| shard_move.from == gid || shard_move.to == gid)?;

        let had_left = last_move.from == gid && self.was_complete_at(last_move, answer.called_at);
        had_left.then_some(last_move)
    }

    /// The last successful answer for a shard, provided that it came from the current owner, and
    /// that its operation began after the shard's latest move, if any, was complete.
    pub fn served_since_last_move(&self, shard: ShardId) -> Option<Observation> {
        let answer = *self.last_served.get(&shard)?;
        let owner = self.current_config()?.gid_of(shard).get();

        let last_move = self.moves(shard).pop();
        let had_arrived = last_move.is_none_or(|last| self.was_complete_at(last, answer.called_at));
        let is_from_owner = self.answering_group(answer) == Some(owner);
        (had_arrived && is_from_owner).then_some(answer)
    }

    fn was_complete_at(&self, shard_move: Move, time: Duration) -> bool {
        self.published_at(shard_move.num).is_some_and(|published_at| published_at <= time)
    }
}
