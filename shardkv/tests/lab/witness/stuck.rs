//! The report for a call of a clerk or a controller that does not return.
//!
//! The caller's [`Proxy`] knows whom it has called last, and the [`Facts`] know the configurations.
//! Together they usually show who is at fault. A clerk that calls a group other than the owner has
//! failed to follow the configuration, whereas an owner that rejects the clerk has lost the shard.
//! A controller that still waits after its change was published has failed to notice that.
//!
//! The report consists of a [`Diagnosis`], which names the broken rule, and a *story* of timed
//! steps, which the `with_` methods add. The *store* is the server that keeps the configuration.

mod clerk;

use std::time::Duration;

use shardkv::ShardId;
use tester::safety::Finding;
use tester::timeline::run_time;

use super::facts::{Facts, Function};
use super::story::describe_time;
use crate::proxy::{Proxy, RecentCalls, Reply, RequestCounts, SentRequest};

/// Older traffic than this says nothing about what a caller is doing now.
const RECENT: Duration = Duration::from_secs(5);

/// The rule that a stuck controller breaks, unless a more specific one applies.
const CONTROLLER_RULE: &str = "a controller returns when its groups are up";
const OVERTAKEN_RULE: &str = "an overtaken controller returns";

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
    /// The whole report for a call that has been waiting for this long.
    fn to_finding(&self, waited: Duration) -> Finding {
        let StuckCall { facts, function, called_at, .. } = *self;
        let Diagnosis { rule, evidence, hint } = self.diagnose();
        let last_server = self.traffic.last_server();
        let last_rpc = self.describe_last_rpc();

        let seconds = waited.as_secs();
        let observed =
            format!("{function} has not returned for {seconds} s; {last_rpc}; {evidence}");
        let finding = if self.waits_for_lost_shard() {
            let observed = format!("{observed}; no server has the shard's data any more");
            facts.finding(rule, observed, hint)
        } else {
            facts.finding(rule, observed, hint).not_safety()
        };
        let finding =
            finding.nodes(last_server).caused_at(called_at).stuck_since(self.stuck_since(waited));

        let finding = self.with_background(finding);
        self.with_call(finding, &last_rpc)
    }

    /// Whether this is the call of a clerk whose key is gone, together with its whole shard.
    fn waits_for_lost_shard(&self) -> bool {
        let Function::Clerk { key, .. } = self.function else { return false };
        self.facts.lost_shard == Some(ShardId::of_key(key))
    }

    /// The time after which nothing has happened that could explain why the call hangs.
    fn stuck_since(&self, waited: Duration) -> Duration {
        let last_event = match self.function {
            Function::Clerk { key, .. } => self.unserved_since(ShardId::of_key(key)),
            _ => {
                let publications = self.facts.publications.values();
                publications.map(|config| config.published_at).fold(self.called_at, Duration::max)
            }
        };

        // A wait that counts only from a later time was the test's own doing until then.
        let released_at = run_time().saturating_sub(waited);
        if released_at > self.called_at { last_event.max(released_at) } else { last_event }
    }

    /// Adds what has happened to the clerk's shard, or to the controller's change.
    fn with_background(&self, finding: Finding) -> Finding {
        match self.function {
            Function::Clerk { key, .. } => self.with_shard_history(finding, ShardId::of_key(key)),
            Function::ChangeConfigTo { num } => {
                let text = format!("configuration {num} becomes current");
                self.facts.with_publication(finding, *num, text)
            }
            Function::InitConfig | Function::InitController => finding,
        }
    }

    /// Adds the beginning of the call, what it is doing now, and a count in place of its retries.
    fn with_call(&self, finding: Finding, last_rpc: &str) -> Finding {
        let function = self.function;
        let caller = self.proxy.node();
        let last_server = self.traffic.last_server().map(|server| server.to_string());
        let nodes = [&caller].into_iter().chain(&last_server);

        let RequestCounts { since, to_groups, to_store } = self.traffic.counts;
        let retries = format!(
            "its requests since {}: {to_groups} to groups, {to_store} to the store",
            describe_time(since)
        );
        let last_step = format!("{function} has still not returned; {last_rpc}; {retries}");
        finding.step(self.called_at, [&caller], format!("{caller} calls {function}")).step(
            run_time(),
            nodes,
            last_step,
        )
    }

    // ---- the diagnosis ----

    fn diagnose(&self) -> Diagnosis {
        match self.function {
            Function::Clerk { key, .. } => self.diagnose_clerk(ShardId::of_key(key)),
            Function::InitConfig | Function::InitController => self.diagnose_controller(),
            Function::ChangeConfigTo { num } => match self.facts.published_at(*num) {
                // This change had lost before it began, so it had nothing to wait for.
                Some(used_at) if used_at < self.called_at => Diagnosis {
                    rule: "a change with a used number returns",
                    evidence: format!("the number was used at {}", describe_time(used_at)),
                    hint: None,
                },
                _ => self.diagnose_controller(),
            },
        }
    }

    /// Relates a stuck controller to the current configuration, and to the group that it calls.
    fn diagnose_controller(&self) -> Diagnosis {
        let last_store_reply = self.describe_last_store_reply();
        let Some(config) = self.facts.current_config() else {
            return Diagnosis { rule: CONTROLLER_RULE, evidence: last_store_reply, hint: None };
        };

        let current_num = config.num().get();
        let departure = match self.departed_gid() {
            Some(gid) => format!(", and G{gid} has left"),
            None => String::new(),
        };
        let evidence =
            format!("configuration {current_num} is current{departure}; {last_store_reply}");
        let rule = self.controller_rule(current_num);
        let hint = if rule == OVERTAKEN_RULE {
            Some(self.hint_for_overtaken_controller())
        } else {
            self.hint_for_working_controller()
        };
        Diagnosis { rule, evidence, hint }
    }

    /// A guess at why a controller does not get on, from who still answers it.
    fn hint_for_working_controller(&self) -> Option<&'static str> {
        let calls_groups = self.traffic.request.is_some_and(|request| is_recent(request.sent_at));
        if self.traffic.reply.is_some() {
            Some(
                "a group keeps replying: what does the controller do after ErrWrongLeader, and if \
                 this step or a later one of the same move has been made already?",
            )
        } else if !calls_groups && self.traffic.store_replied_at.is_some_and(is_recent) {
            Some(
                "the controller calls only the store: does it wait for another controller, which \
                 may have crashed, or repeat a Put that can no longer succeed?",
            )
        } else {
            self.hint_for_one_server()
        }
    }

    /// A hint for a caller that gets no answer, if it keeps asking the same server.
    fn hint_for_one_server(&self) -> Option<&'static str> {
        (self.traffic.reply.is_none() && self.proxy.stays_with_one_server()).then_some(
            "its latest requests all went to that server: does it try the other servers of the \
             group, after silence as well as after ErrWrongLeader?",
        )
    }

    fn hint_for_overtaken_controller(&self) -> &'static str {
        if self.traffic.store_replied_at.is_some_and(is_recent) {
            "the controller keeps calling the store: does it stop once the current number has \
             reached that of its change, even if its own Put was rejected?"
        } else {
            "does the controller read the store again when a group is silent, has no leader, or \
             rejects a request?"
        }
    }

    /// Distinguishes a controller whose change is already over from one that fails to finish it.
    fn controller_rule(&self, current_num: u64) -> &'static str {
        let calls_departed_group = self.departed_gid().is_some();
        let is_change_over = match self.function {
            Function::ChangeConfigTo { num } => *num <= current_num,
            // The other functions do not name their change, but it is over if its group has left.
            _ => calls_departed_group,
        };
        if !is_change_over {
            return CONTROLLER_RULE;
        }

        // The controller is overtaken only if another one has made the configuration current.
        let publisher = self.facts.publisher(current_num);
        if publisher.is_some_and(|call| call.client != self.proxy.client().number()) {
            OVERTAKEN_RULE
        } else if calls_departed_group {
            "a controller returns although a group has left"
        } else {
            CONTROLLER_RULE
        }
    }

    // ---- the caller's traffic ----

    /// The group that the caller has called last.
    fn last_gid(&self) -> Option<u64> {
        self.traffic.last_server().map(|server| self.facts.gid_of(server))
    }

    /// The group that the caller has called last, if it has left the configuration.
    fn departed_gid(&self) -> Option<u64> {
        self.last_gid().filter(|&gid| self.facts.has_left(gid))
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
