//! Explains why a group makes no progress, from the elections that its [`Activity`] has recorded.
//!
//! The explanation ends the message of a test that has waited in vain. In this example, `S2` is
//! server 2 and `T2` is term 2:
//!
//! ```text
//! S2 leads in T2, but is cut off; 2 elections since; the last commit was at 1.50 s
//! ```
//!
//! If the failed elections follow the pattern of a common mistake, the report also gets a *hint*,
//! a question that points the reader to the likely cause. `names` lists the group's servers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Activity, Election, Leader, Rejection, TermAt, now};

/// Elections of one term that start within this time of each other count as simultaneous.
const SIMULTANEOUS_WITHIN: Duration = Duration::from_millis(20);

/// A candidate that starts no new election within this time is considered stuck.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// The latest events of a whole group.
#[derive(Default)]
struct Summary {
    /// The last end of a leadership, and the server that had led.
    stepped_down: Option<(TermAt, usize)>,
    /// The last vote that any server has refused.
    rejected: Option<Rejection>,
    /// The time of the last commit.
    committed: Option<Duration>,
    /// An election whose candidate has waited for at least [`STUCK_AFTER`].
    stuck_election: Option<Election>,
    highest_term: u64,
}

impl Summary {
    fn describe_stuck_election(&self) -> Option<String> {
        let &Election { server, term, at } = self.stuck_election.as_ref()?;
        Some(format!(
            "S{server} has been a candidate in T{term} for {} and starts no election in a new \
             term (§5.2)",
            seconds(now() - at)
        ))
    }

    fn describe_rejection(&self) -> Option<String> {
        let Rejection { at, why } = self.rejected.as_ref()?;
        Some(format!("at {} {why}", seconds(*at)))
    }
}

/// A description of failed elections, with a guess at the cause if they follow a pattern.
struct Diagnosis {
    text: String,
    hint: Option<&'static str>,
}

impl Activity {
    /// Explains, for a failure message, why a group makes no progress: the present or last leader,
    /// the elections since, the reason for a rejected vote, and the time of the last commit. A
    /// leader that is not `connected` cannot serve.
    ///
    /// With `may_hint`, this also adds a hint to the run's report. Pass false if the test has
    /// faulty links, because these may be why the elections fail.
    pub(crate) fn situation(&self, names: &[String], connected: &[bool], may_hint: bool) -> String {
        let summary = self.summarize(names);
        let leader = self.leading(names);
        let has_connected_leader =
            leader.is_some_and(|leader| connected.get(leader.server).copied().unwrap_or(true));

        let leadership = match (leader, summary.stepped_down) {
            (Some(_), _) if has_connected_leader => self.describe_leader(names),
            (Some(Leader { term, server }), _) => {
                format!("S{server} leads in T{term}, but is cut off")
            }
            (None, Some((TermAt { at, term }, server))) => {
                format!("no leader since {}, when S{server} led T{term}", seconds(at))
            }
            (None, None) => "no leader was ever elected".to_owned(),
        };
        let mut parts = vec![leadership];

        if !has_connected_leader {
            let diagnosis = self.diagnose(names, leader, &summary);
            parts.push(diagnosis.text);
            if may_hint && let Some(hint) = diagnosis.hint {
                runner::current().hint(hint.to_owned());
            }
            parts.extend(summary.describe_stuck_election());
            parts.extend(summary.describe_rejection());
        }

        if let Some(at) = summary.committed {
            parts.push(format!("the last commit was at {}", seconds(at)));
        }
        // A channel that nobody reads can also bring a server to a halt.
        parts.extend(labrt::sim::unread_channel());
        parts.join("; ")
    }

    /// Merges the records of the servers, keeping the latest event of each kind.
    fn summarize(&self, names: &[String]) -> Summary {
        let servers = self.servers.lock();
        let mut summary = Summary::default();
        for (i, name) in names.iter().enumerate() {
            let Some(server) = servers.get(name) else { continue };
            summary.stepped_down =
                summary.stepped_down.max(server.stepped_down.map(|end| (end, i)));
            summary.rejected = summary.rejected.max(server.rejected.clone());
            summary.committed = summary.committed.max(server.committed);
            summary.highest_term = summary.highest_term.max(server.term);

            if let Some(TermAt { at, term }) = server.candidacy
                && now() >= at + STUCK_AFTER
            {
                summary.stuck_election.get_or_insert(Election { server: i, term, at });
            }
        }
        summary
    }

    /// Describes the elections that have failed to replace the last leader, which has either
    /// stepped down or is `cut_off`.
    fn diagnose(&self, names: &[String], cut_off: Option<Leader>, summary: &Summary) -> Diagnosis {
        if let Some(leader) = cut_off {
            // Select them by term, because an election may begin before a deposed leader has heard
            // of its successor.
            let mut elections = self.elections(names, Duration::ZERO);
            elections.retain(|election| election.term > leader.term);
            return find_pattern(&elections);
        }
        if let Some((end, _)) = summary.stepped_down {
            return find_pattern(&self.elections(names, end.at));
        }

        self.diagnose_first_election(names, summary.highest_term)
    }

    /// Describes the elections of a group that has reached `term` without ever having a leader.
    fn diagnose_first_election(&self, names: &[String], term: u64) -> Diagnosis {
        let elections = self.elections(names, Duration::ZERO);

        // Each term has had an election, but polling misses a candidacy that ends immediately. We
        // assume that this is common if there are more than twice as many terms as recorded
        // elections. The margin of three is for short runs.
        let has_missed_most = term > 2 * elections.len() as u64 + 3;
        if !has_missed_most {
            return find_pattern(&elections);
        }
        Diagnosis {
            text: format!(
                "the servers have reached T{term}, but were rarely or never seen as candidates"
            ),
            hint: Some("does a candidate step down for a reply of its own term?"),
        }
    }
}

/// Counts failed elections, which must be in order, and looks for a common cause.
fn find_pattern(elections: &[Election]) -> Diagnosis {
    // Fewer terms than these may fail by bad luck.
    const MIN_SPLIT_TERMS: usize = 3;
    const MIN_FAILED_TERMS: usize = 4;

    if elections.is_empty() {
        return Diagnosis {
            text: "no server has started an election since".to_owned(),
            hint: None,
        };
    }

    let mut starts_by_term: BTreeMap<u64, Vec<Duration>> = BTreeMap::new();
    for election in elections {
        starts_by_term.entry(election.term).or_default().push(election.at);
    }
    let is_split =
        |starts: &[Duration]| starts.len() > 1 && starts[1] - starts[0] <= SIMULTANEOUS_WITHIN;
    let terms = starts_by_term.len();
    let split = starts_by_term.values().filter(|starts| is_split(starts)).count();
    let unopposed = starts_by_term.values().filter(|starts| starts.len() == 1).count();

    let mut text = format!("{} elections since", elections.len());
    let hint = if split >= MIN_SPLIT_TERMS && 2 * split > terms {
        text += &format!(
            ", and in {split} of {terms} terms several servers started one at the same moment"
        );
        "are the election timeouts random?"
    } else if unopposed >= MIN_FAILED_TERMS {
        text += &format!(", and in {unopposed} terms the only candidate was not elected");
        "does a candidate count its own vote, can each server vote again in a new term, and are \
         logs compared as in §5.4.1?"
    } else if terms >= MIN_FAILED_TERMS {
        text += ", and none was won";
        "does a server adopt the later term of a request? And does a candidate ask all servers \
         concurrently? A call to a disconnected server takes seconds to fail"
    } else {
        return Diagnosis { text, hint: None };
    };
    Diagnosis { text, hint: Some(hint) }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use raft::Role;

    use super::*;

    #[test]
    fn elections_count_from_the_term_of_a_leader_that_is_cut_off() {
        crate::lab_test!(|| {
            crate::verdicts::require_simulator("record elections");
            let activity = Activity::default();
            let names = ["a", "b", "c"].map(str::to_owned);
            for (name, term, role) in [
                ("a", 1, Role::Leader),
                ("c", 2, Role::Leader),
                ("b", 3, Role::Candidate),
                ("a", 3, Role::Follower),
                ("a", 4, Role::Candidate),
            ] {
                labrt::sleep(Duration::from_secs(1));
                activity.record_status(name, term, role);
            }

            let connected = [true, true, false];
            let text = activity.situation(&names, &connected, true);
            assert!(
                text.starts_with("S2 leads in T2, but is cut off; 2 elections since"),
                "{text}"
            );
        });
    }
}
