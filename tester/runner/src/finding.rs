//! Findings and hints: the parts of a report that a test collects while it runs.
//!
//! A mistake often shows long before a check fails. A *finding* records that moment: a rule, and
//! the observation that breaks it. If the run fails, the first finding leads its report. If the run
//! passes, the finding is a warning. So a finding changes neither the verdict nor the kind of
//! failure, on which grades depend.
//!
//! A *violation* is a finding with which a run fails even if all its checks pass. A mere
//! [`Warning`] is the opposite: it is no sign of a coming failure, so in a report it comes last.
//!
//! A *hint* is a guess at the cause. It has a line of its own, which begins with `hint:`.
//!
//! The methods of [`Finding`] add details for the *story*, the numbered steps that a report prints,
//! and for the *page*, an HTML timeline of the run with a lane for each node.

mod notes;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use view::explain::Topic;
use view::text::one_line;

pub(crate) use self::notes::Notes;
use crate::facts::Facts;
use crate::wording::broken_rule;

/// The beginning of a line with a guess.
pub(crate) const HINT: &str = "hint: ";

/// Whether a line of this report is a hint.
pub(crate) fn contains_hint(report: &str) -> bool {
    report.lines().any(|line| line.starts_with(HINT))
}

/// A broken rule, and the observation that shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "a finding has no effect until it is recorded"]
pub struct Finding {
    pub(crate) rule: &'static str,
    pub(crate) observed: String,
    pub(crate) facts: Facts,
    /// The time of the earlier event that the observation contradicts.
    pub(crate) caused_at: Option<Duration>,
    /// The time at which progress stopped, if the finding is about a call that hangs.
    pub(crate) stuck_since: Option<Duration>,
    /// The time at which it was recorded.
    pub(crate) seen_at: Duration,
    pub(crate) hint: Option<String>,
    scenario: Option<String>,
    is_safety: bool,
}

impl Finding {
    /// `rule` states the rule in a few words: "a shard arrives whole". `observed` is one line of
    /// facts, without a guess: servers, keys, versions, times. The report begins with `observed`,
    /// so that line must make sense without the rule.
    pub fn new(rule: &'static str, observed: impl Into<String>) -> Finding {
        Finding {
            rule,
            observed: one_line(&observed.into()),
            facts: Facts::default(),
            caused_at: None,
            stuck_since: None,
            seen_at: Duration::ZERO,
            hint: None,
            scenario: None,
            is_safety: true,
        }
    }

    /// Says that the rule is about progress, timing, sizes or a detail of an interface: breaking it
    /// loses no data and gives nobody a wrong value. A run that fails with such a finding costs
    /// only the points of its test, whereas a broken safety rule costs more.
    pub fn not_safety(mut self) -> Finding {
        self.is_safety = false;
        self
    }

    /// Whether the rule concerns safety, which it does unless it [says
    /// otherwise](Finding::not_safety).
    pub fn is_safety(&self) -> bool {
        self.is_safety
    }

    /// Adds the nodes that are involved, by name. The page opens with their lanes.
    pub fn nodes(mut self, nodes: impl IntoIterator<Item = impl fmt::Display>) -> Finding {
        self.facts = self.facts.nodes(nodes);
        self
    }

    /// Sets the [time](run_time) of the earlier event that the observation contradicts. The page
    /// initially shows the time from that event to the observation.
    pub fn caused_at(mut self, time: Duration) -> Finding {
        self.caused_at = Some(time);
        self
    }

    /// Says that only futile retries have followed this [time](run_time). If the report cannot
    /// trace the whole run, it traces the events that lead up to that time.
    #[doc(hidden)]
    pub fn stuck_since(mut self, time: Duration) -> Finding {
        self.stuck_since = Some(time);
        self
    }

    /// Adds a piece of evidence: at this [time](run_time), these nodes did what `text` says, such
    /// as "G1 accepts version 9 of k". The report numbers the steps in the order of time, and the
    /// page marks each on the lane of its first node. Where `text` has the name of one of these
    /// nodes, such as `client-3`, the report writes its role or short name, such as `controller`.
    ///
    /// A story has at most six steps, or ten if it follows a shard. If there is room, the report
    /// adds the restarts of the finding's [`nodes`](Finding::nodes()), the snapshots that they have
    /// installed, the entries that they have overwritten, and the last requests of clients to which
    /// the test has given a role, such as `controller`.
    pub fn step(
        mut self,
        time: Duration,
        nodes: impl IntoIterator<Item = impl fmt::Display>,
        text: impl Into<String>,
    ) -> Finding {
        self.facts = self.facts.step(time, nodes, text);
        self
    }

    fn about(mut self, topic: Topic) -> Finding {
        self.facts = self.facts.about(topic);
        self
    }

    /// Adds RPCs to the [steps](Finding::step), if there is room: the last answered call of each
    /// method whose request has this field with this value, such as `shard: 5`. Only clients with a
    /// role count, such as a controller.
    #[doc(hidden)]
    pub fn calls_with(self, field: &str, value: impl fmt::Display) -> Finding {
        self.about(Topic::Calls(format!("{field}: {value}")))
    }

    /// Expects that the group of `server` has received a request that matches
    /// [`calls_with`](Finding::calls_with) since this [time](run_time). If not, a step says so.
    #[doc(hidden)]
    pub fn expects_call(self, time: Duration, server: impl fmt::Display) -> Finding {
        self.about(Topic::ExpectedCall { since: nanos(time), server: server.to_string() })
    }

    /// Adds the writes of controllers to the node `store`, and the reads that they were based on.
    /// The story may then have up to 14 steps.
    #[doc(hidden)]
    pub fn race_at(self, store: impl fmt::Display) -> Finding {
        self.about(Topic::RaceAt(store.to_string()))
    }

    /// Adds a step with the first request that `from` has sent at or after this [time](run_time).
    #[doc(hidden)]
    pub fn next_call(mut self, time: Duration, from: impl fmt::Display) -> Finding {
        self.facts = self.facts.next_call(time, from);
        self
    }

    /// Adds a step with the last request of `from` that `to` has handled, and its reply.
    #[doc(hidden)]
    pub fn last_call(mut self, from: impl fmt::Display, to: impl fmt::Display) -> Finding {
        self.facts = self.facts.last_call(from, to);
        self
    }

    /// Says what the test was doing at the time. It gets a line of its own, because the same bug
    /// may also show in other scenarios.
    pub fn scenario(mut self, scenario: impl Into<String>) -> Finding {
        self.scenario = Some(scenario.into());
        self
    }

    /// Makes the report list where the tasks of the finding's [`nodes`](Finding::nodes()) are
    /// blocked. Use it for a server that has stopped making progress, in a finding that ends the
    /// run.
    pub fn with_tasks(self) -> Finding {
        self.about(Topic::Tasks)
    }

    /// Sets a guess at the cause. Give a hint only if this run has shown evidence for it.
    pub fn hint(mut self, hint: impl Into<String>) -> Finding {
        self.hint = Some(hint.into());
        self
    }

    /// The rule that is broken.
    pub fn rule(&self) -> &'static str {
        self.rule
    }

    /// The observation.
    pub fn observed(&self) -> &str {
        &self.observed
    }
}

/// The observation, and the rule that it breaks.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&broken_rule(&self.observed, self.rule))
    }
}

/// A broken rule that has not failed its run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Warning {
    /// The rule. Warnings about the same rule are of one kind.
    pub rule: String,
    /// The line that is printed, which begins with `warning:`.
    pub line: String,
}

impl Warning {
    pub fn of(finding: &Finding) -> Warning {
        Warning { rule: finding.rule.to_owned(), line: one_line(&format!("warning: {finding}")) }
    }
}

/// The time of the run, as its log and its page show it. Unlike [`labrt::now`], it is the same on
/// all nodes, whatever their clocks show.
pub fn run_time() -> Duration {
    labrt::sim::virtual_time().unwrap_or_else(|| Duration::from_nanos(labrt::now().as_nanos()))
}

/// A time of the run in nanoseconds, as traces have it.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
