//! The report for a call of a clerk or a controller that does not return.
//!
//! The caller's [`Proxy`] knows whom it has called last, and the [`Facts`] know the configurations.
//! Together they usually show who is at fault. A clerk that calls a group other than the owner has
//! failed to follow the configuration, whereas an owner that rejects the clerk has lost the shard.
//! A controller that still waits after its change was published has failed to notice that.

use std::time::Duration;

use kvapi::Error;
use shardkv::ShardId;
use tester::{Finding, ServerName, run_time};

use super::facts::{Facts, Function};
use super::story::{SNAPSHOT_HINT, describe_time};
use crate::proxy::{Proxy, RecentCalls, Reply, SentRequest};

/// Older traffic than this says nothing about what a caller is doing now.
const RECENT: Duration = Duration::from_secs(5);

/// Describes a call of `function` through `proxy` that has not returned after `waited`.
pub fn explain_stuck_call(
    facts: &Facts,
    function: &Function,
    proxy: &Proxy,
    called_at: Duration,
    waited: Duration,
) -> Finding {
    let mut traffic = proxy.recent_calls();
    traffic.reply = traffic
        .reply
        .filter(|reply| reply.received_at >= called_at && is_recent(reply.received_at));
    StuckCall { facts, function, proxy, called_at, traffic }.to_finding(waited)
}

/// A call that has not returned, with all that is known about it.
struct StuckCall<'a> {
    facts: &'a Facts,
    function: &'a Function,
    proxy: &'a Proxy,
    called_at: Duration,
    /// The caller's latest RPCs. A group's reply is included only if it is recent and to this call.
    traffic: RecentCalls,
}

/// Why a call is stuck.
struct Diagnosis {
    rule: &'static str,
    /// The observations that point to this rule.
    evidence: String,
    /// A guess about the cause.
    hint: Option<&'static str>,
}

impl StuckCall<'_> {
    fn to_finding(&self, waited: Duration) -> Finding {
        let StuckCall { facts, function, called_at, .. } = *self;
        let Diagnosis { rule, evidence, hint } = self.diagnose();
        let last_server = self.traffic.last_server();
        let last_rpc = self.describe_last_rpc();

        let seconds = waited.as_secs();
        let observed =
            format!("{function} has not returned for {seconds} s; {last_rpc}; {evidence}");
        let finding = facts
            .finding(rule, observed, hint)
            .not_safety()
            .nodes(last_server)
            .caused_at(called_at);

        // The story tells what has happened to the shard or the change, and then shows the call.
        let finding = match function {
            Function::Clerk { key, .. } => self.with_shard_history(finding, ShardId::of_key(key)),
            Function::ChangeConfigTo { num } => facts.with_publication(
                finding,
                *num,
                format!("configuration {num} becomes current"),
            ),
            Function::InitConfig | Function::InitController => finding,
        };
        let caller = self.proxy.node();
        let finding = finding.step(called_at, [&caller], format!("{caller} calls {function}"));
        let nodes = [caller].into_iter().chain(last_server.map(|server| server.to_string()));
        finding.step(run_time(), nodes, format!("{function} has still not returned; {last_rpc}"))
    }

    fn diagnose(&self) -> Diagnosis {
        match self.function {
            Function::Clerk { key, .. } => self.diagnose_clerk(ShardId::of_key(key)),
            Function::InitConfig | Function::InitController => self.diagnose_controller(),
            Function::ChangeConfigTo { num } => match self.facts.published_at(*num) {
                Some(used_at) if used_at < self.called_at => Diagnosis {
                    rule: "a change with a used number returns",
                    evidence: format!("the number was used at {}", describe_time(used_at)),
                    hint: None,
                },
                _ => self.diagnose_controller(),
            },
        }
    }

    // ---- clerks ----

    /// Blames the clerk, unless it calls a server of the shard's current owner.
    fn diagnose_clerk(&self, shard: ShardId) -> Diagnosis {
        let config = self.facts.current_config().cloned().unwrap_or_default();
        let (owner, owner_servers) = config.group_of(shard).unwrap_or_default();
        let ownership = format!("G{owner} owns shard {shard} in configuration {}", config.num());

        if let Some(server) = self.traffic.last_server()
            && owner_servers.contains(&server.to_string())
        {
            return self.diagnose_owner(shard, server, ownership);
        }

        let hint = if self.traffic.store_replied_at.is_some_and(is_recent) {
            "does the clerk use the servers of the latest configuration?"
        } else {
            "does the clerk call query after ErrWrongGroup, and after silence?"
        };
        Diagnosis {
            rule: "a clerk finds the owner",
            evidence: format!("{ownership}; {}", self.describe_last_store_reply()),
            // Without a configuration, no clerk could find the owner.
            hint: self.facts.current_config().is_some().then_some(hint),
        }
    }

    /// Continues the `evidence` for a clerk that calls `server`, which belongs to the right group.
    fn diagnose_owner(
        &self,
        shard: ShardId,
        server: ServerName,
        mut evidence: String,
    ) -> Diagnosis {
        let facts = self.facts;
        let last_move = facts.moves(shard).pop();
        let unfinished_move = last_move.filter(|last_move| !facts.is_published(last_move.num));
        if let Some(unfinished_move) = unfinished_move {
            evidence += &format!(", and {}", facts.describe_move(unfinished_move));
        }

        let move_began_at = last_move.and_then(|last_move| facts.first_proposed_at(last_move.num));
        let restart = facts.restart_since(server, move_began_at.unwrap_or_default());
        if let Some(restart) = restart {
            evidence += &format!("; {restart}");
        }

        // Without a rejection, the fault may as well be the clerk's.
        if !self.is_rejected_by(facts.gid_of(server)) {
            return Diagnosis {
                rule: "a call for a reachable owner returns",
                evidence,
                hint: None,
            };
        }

        // A restart explains a rejection only if the shard had arrived before it.
        let has_served = facts.served_since_last_move(shard).is_some();
        let had_arrived = last_move.is_none() || has_served;
        let hint = if restart.is_some() && had_arrived {
            SNAPSHOT_HINT
        } else if unfinished_move.is_some() {
            "the move has begun but never ended: why did its controller, or the next one, stop?"
        } else if has_served {
            "the group has served this shard, and no move of it has begun since: can a request for \
             another shard, or a late one, make the group reject it? Does the controller freeze a \
             shard that keeps its owner?"
        } else if last_move.is_some() {
            "was the shard never installed, or was it frozen, deleted or forgotten in a restart \
             afterwards?"
        } else {
            "the shard has never moved: does group 1 begin with all shards?"
        };
        Diagnosis { rule: "a reachable owner serves its shard", evidence, hint: Some(hint) }
    }

    /// Adds the steps that explain the state in which the clerk finds its shard.
    fn with_shard_history(&self, finding: Finding, shard: ShardId) -> Finding {
        let facts = self.facts;
        let owner = facts.current_config().map(|config| config.gid_of(shard).get());
        if self.last_gid() != owner {
            self.with_missed_move(finding, shard)
        } else if let Some(answer) = facts.served_since_last_move(shard) {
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

        if let Some(replied_at) = self.traffic.store_replied_at
            && !is_recent(replied_at)
        {
            let clerk = self.proxy.node();
            let text = format!("{clerk} gets its last reply from the store");
            finding = finding.step(replied_at, [&clerk], text);
        }
        finding
    }

    // ---- controllers ----

    /// Distinguishes a controller whose change is already over from one that fails to finish it.
    fn diagnose_controller(&self) -> Diagnosis {
        const GENERAL_RULE: &str = "a controller returns when its groups are up";

        let last_store_reply = self.describe_last_store_reply();
        let Some(config) = self.facts.current_config() else {
            return Diagnosis { rule: GENERAL_RULE, evidence: last_store_reply, hint: None };
        };
        let current_num = config.num().get();

        // The other functions do not name their change, but it is over if its group has left.
        let departed_gid = self.last_gid().filter(|&gid| self.facts.has_left(gid));
        let is_change_over = match self.function {
            Function::ChangeConfigTo { num } => *num <= current_num,
            _ => departed_gid.is_some(),
        };

        // The controller may have made the configuration current itself.
        let publisher = self.facts.publisher(current_num);
        let is_overtaken =
            publisher.is_some_and(|call| call.client != self.proxy.client().number());
        let rule = if is_change_over && is_overtaken {
            "an overtaken controller returns"
        } else if is_change_over && departed_gid.is_some() {
            "a controller returns although a group has left"
        } else {
            GENERAL_RULE
        };

        let departure = departed_gid.map_or(String::new(), |gid| format!(", and G{gid} has left"));
        let evidence =
            format!("configuration {current_num} is current{departure}; {last_store_reply}");
        Diagnosis { rule, evidence, hint: None }
    }

    // ---- the caller's traffic ----

    /// The group that the caller has called last.
    fn last_gid(&self) -> Option<u64> {
        self.traffic.last_server().map(|server| self.facts.gid_of(server))
    }

    /// Whether the caller's last reply is a `WrongGroup` from this group.
    fn is_rejected_by(&self, gid: u64) -> bool {
        self.traffic.reply.is_some_and(|reply| {
            self.facts.gid_of(reply.server) == gid && reply.error == Some(Error::WrongGroup)
        })
    }

    /// For example, `it last sent Get to server-1-0, whose group answers ErrWrongGroup`.
    fn describe_last_rpc(&self) -> String {
        let Some(SentRequest { server, method, sent_at }) = self.traffic.request else {
            return "it has called no group".to_owned();
        };
        if !is_recent(sent_at) && self.traffic.store_replied_at.is_some_and(is_recent) {
            return format!("since {} it has called only the store", describe_time(sent_at));
        }

        let answer = match self.traffic.reply {
            Some(reply) if reply.server.group != server.group => String::new(),
            Some(Reply { error: Some(error), .. }) => format!(", whose group answers {error}"),
            Some(_) => ", whose group replies".to_owned(),
            // A proxy does not record `WrongLeader`, so it cannot tell that from silence.
            None => ", and lately gets no answer, or only ErrWrongLeader".to_owned(),
        };
        format!("it last sent {method} to {server}{answer}")
    }

    fn describe_last_store_reply(&self) -> String {
        match self.traffic.store_replied_at {
            Some(time) => format!("its last reply from the store came at {}", describe_time(time)),
            None => "it has never had a reply from the store".to_owned(),
        }
    }
}

fn is_recent(time: Duration) -> bool {
    time + RECENT >= run_time()
}
