//! The sentences that several failure reports share. They are built from the [`Facts`] that the
//! witness, the checker that watches every lab test, has collected about the run.
//!
//! A report is a [`Finding`]. Its first line names a rule and contains only observations. A guess
//! about the cause goes into a hint, and only if the run supports it. Below that comes the *story*,
//! a list of *steps*, each with its time and the nodes involved.
//!
//! The `describe_` functions here return phrases. The `with_` functions add steps to a finding, and
//! leave it unchanged if the [`Facts`] do not show that the step has happened.
//!
//! For example, `with_move` and `with_answer` together add these steps:
//!
//! ```text
//! client-1 begins a change in which shard 3 goes from G1 to G2      the *proposal*
//! configuration 2 becomes current: G2 owns shard 3                  the *publication*
//! G1 answers Get(k) with version 4
//! ```
//! Throughout, `num` is the number of a configuration, and `G1` is group 1.

use std::fmt;
use std::time::Duration;

use tester::safety::Finding;
use tester::timeline::run_time;

use super::facts::{Facts, FinishedCall, Function, Move, Restart};
use super::keys::Observation;
use crate::proxy::{STORE_SERVER, client_node};

/// A check that fails within this time after a controller's function has returned is attributed to
/// that function.
const ATTRIBUTION_WINDOW: Duration = Duration::from_millis(100);

/// The hint for a group that misbehaves after a restart from a snapshot.
pub const SNAPSHOT_HINT: &str = "does the snapshot have the data, the state and the number of each \
                                 shard, and does `restore` replace them all?";

/// The hint for a former owner that still has the data of a shard.
pub const DELETION_HINT: &str = "is DeleteShard repeated until `submit` succeeds in the old group, \
    does `do_op` accept it with the number of the freeze, and does no other field keep a copy, \
    such as a saved reply?";

/// A time of the run as reports show it, such as `1.25 s`.
pub fn describe_time(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// A key as it appears in a report, where white space and an empty key must be visible.
pub fn describe_key(key: &str) -> String {
    let is_word = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_word { key.to_owned() } else { format!("{key:?}") }
}

impl fmt::Display for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Function::Clerk { method, key } => write!(f, "{method}({})", describe_key(key)),
            Function::InitConfig => f.write_str("init_config"),
            Function::InitController => f.write_str("init_controller"),
            Function::ChangeConfigTo { num } => {
                write!(f, "change_config_to for configuration {num}")
            }
        }
    }
}

impl fmt::Display for Restart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = describe_time(self.restarted_at);
        write!(f, "{} restarted from a snapshot at {time}", self.server)
    }
}

impl Facts {
    /// Begins a report: the broken rule, the observation, and what the test was doing at the time.
    pub fn finding(&self, rule: &'static str, observed: String, hint: Option<&str>) -> Finding {
        let mut finding = Finding::new(rule, observed);
        if let Some(situation) = &self.situation {
            finding = finding.scenario(situation);
        }
        if let Some(hint) = hint {
            finding = finding.hint(hint);
        }
        finding
    }

    // ---- controllers ----

    /// Adds the call and the return of a controller's function, if it has just returned.
    pub fn with_finished_call(&self, mut finding: Finding) -> Finding {
        let Some(FinishedCall { call, returned_at }) = &self.last_finished_call else {
            return finding;
        };
        let is_too_old = *returned_at + ATTRIBUTION_WINDOW < run_time();
        if is_too_old {
            return finding;
        }

        let controller = client_node(call.client);
        let text = format!("{controller} calls {}", call.function);
        finding = finding.step(call.called_at, [&controller], text);

        finding = self.with_unfinished_change_of_rival(finding, call.client);

        // If the call has returned this very moment, the first line already says so.
        if *returned_at < run_time() {
            let text = format!("{controller} returns from {}", call.function);
            finding = finding.step(*returned_at, [&controller], text);
        }
        finding
    }

    /// Adds the change in progress if a controller other than `client` has begun it, because the
    /// call of `client` may have been meant to finish it.
    fn with_unfinished_change_of_rival(&self, finding: Finding, client: u64) -> Finding {
        let next_num = self.current_config().map_or(0, |config| config.num().next().get());
        match self.winning_proposal(next_num) {
            Some(proposal) if proposal.client != client => self.with_change(finding, next_num),
            _ => finding,
        }
    }

    /// Adds the steps in which the change to configuration `num` began and, if it has, completed.
    pub fn with_change(&self, finding: Finding, num: u64) -> Finding {
        let change = format!("the change to configuration {num}");
        let finding = self.with_proposal(finding, num, &change);
        self.with_publication(finding, num, format!("configuration {num} becomes current"))
    }

    /// Adds the step in which a controller begins the change to configuration `num`. `change`
    /// continues the sentence "the controller begins".
    fn with_proposal(&self, finding: Finding, num: u64, change: &str) -> Finding {
        let Some(proposal) = self.winning_proposal(num) else { return finding };
        let controller = client_node(proposal.client);
        finding.step(proposal.proposed_at, [&controller], format!("{controller} begins {change}"))
    }

    /// Adds a step with this text at the time at which configuration `num` became current.
    pub fn with_publication(&self, finding: Finding, num: u64, mut text: String) -> Finding {
        let Some(published_at) = self.published_at(num) else { return finding };
        let mut nodes = vec![STORE_SERVER.to_string()];

        // Usually the controller that has begun the change also ends it, so name only another one.
        let proposer = self.winning_proposal(num).map(|proposal| proposal.client);
        if let Some(publisher) = self.publisher(num)
            && Some(publisher.client) != proposer
        {
            let controller = client_node(publisher.client);
            text += &format!("; only {controller} is at work, in {}", publisher.function);
            nodes.push(controller);
        }
        finding.step(published_at, nodes, text)
    }

    // ---- moves ----

    /// For example, `shard 3 moved from G1 to G3 in configuration 2`.
    pub fn describe_move(&self, Move { shard, num, from, to }: Move) -> String {
        let verb = if self.is_published(num) { "moved" } else { "is moving" };
        format!("shard {shard} {verb} from G{from} to G{to} in configuration {num}")
    }

    /// Describes consecutive moves of one shard, as in `shard 3 moved from G1 to G3 in
    /// configuration 2, then to G2 in configuration 3`.
    pub fn describe_route(&self, moves: &[Move]) -> String {
        let Some((&first, later)) = moves.split_first() else { return String::new() };
        let mut route = self.describe_move(first);
        for &Move { num, to, .. } in later {
            let link = if self.is_published(num) { "then" } else { "and is moving on" };
            route += &format!(", {link} to G{to} in configuration {num}");
        }
        route
    }

    /// Like [`with_change`](Facts::with_change), but says what the change means for one shard.
    pub fn with_move(&self, finding: Finding, Move { shard, num, from, to }: Move) -> Finding {
        let change = format!("a change in which shard {shard} goes from G{from} to G{to}");
        let finding = self.with_proposal(finding, num, &change);

        let mut text = format!("configuration {num} becomes current: G{to} owns shard {shard}");
        // A group that returns with other servers keeps its number, but the names of those servers
        // contain a different number.
        if let Some(server) = self.first_server_of(num, to)
            && server.group != to
        {
            text += &format!(", and its servers are those named G{}", server.group);
        }
        if self.first_server_of(num, from).is_none() {
            text += &format!("; G{from} is not in this configuration");
        }
        self.with_publication(finding, num, text)
    }

    /// Like [`with_move`](Facts::with_move), but also shows the RPCs about the shard. The story
    /// points it out if a move is complete although one of its two groups has got no such RPC.
    pub fn with_move_and_rpcs(&self, finding: Finding, shard_move: Move) -> Finding {
        let Move { shard, num, from, to } = shard_move;
        let mut finding = self.with_move(finding.calls_with("shard", shard), shard_move);

        if self.is_published(num)
            && let Some(began_at) = self.first_proposed_at(num)
        {
            let old_owner = self.first_server_of(num - 1, from);
            let new_owner = self.first_server_of(num, to);
            for server in [old_owner, new_owner].into_iter().flatten() {
                finding = finding.expects_call(began_at, server);
            }
        }
        finding
    }

    /// Sums up consecutive moves of one shard in a single step, at the time of the last one.
    pub fn with_route(&self, finding: Finding, moves: &[Move]) -> Finding {
        let Some(&Move { num, to, .. }) = moves.last() else { return finding };
        let route = self.describe_route(moves);
        if self.is_published(num) {
            self.with_publication(finding, num, format!("G{to} becomes the owner: {route}"))
        } else if let Some(began_at) = self.first_proposed_at(num) {
            finding.step(began_at, [STORE_SERVER], route)
        } else {
            finding
        }
    }

    // ---- answers ----

    /// The subject of a sentence about an answer. This is usually a group, such as `G1`. It is the
    /// clerk if no reply of a group supports what the clerk has returned.
    pub fn describe_source(&self, answer: Observation) -> String {
        let Some(server) = answer.server else {
            return "a clerk that has got no reply, or only ErrWrongLeader,".to_owned();
        };
        let gid = self.gid_of(server);
        match answer.ignored_error {
            None => format!("G{gid}"),
            Some(error) => format!("a clerk that has got {error} from G{gid}"),
        }
    }

    /// Adds the step in which a clerk gets an answer.
    pub fn with_answer(&self, finding: Finding, key: &str, answer: Observation) -> Finding {
        let source = self.describe_source(answer);
        let key = describe_key(key);
        let text = match answer.content.version {
            0 => format!("{source} answers that {key} does not exist"),
            version if answer.is_write => {
                format!("{source} has accepted a Put of {key} as version {version}")
            }
            version => format!("{source} answers Get({key}) with version {version}"),
        };

        let server = answer.server.map(|server| server.to_string());
        let nodes = server.into_iter().chain([client_node(answer.client)]);
        finding.step(answer.returned_at, nodes, text)
    }
}
