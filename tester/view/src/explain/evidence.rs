//! The [`Evidence`] of a failed check, from which the *story* in its report is built: the few
//! numbered steps that have led to the failure.
//!
//! A plain assertion has only its message, so that is searched for the names of servers. This is
//! the only file that looks into a check's text. What it finds decides which events a story shows,
//! but never becomes a claim about them. A quoted string is a user's key or value, so names and
//! other words inside it do not count.
//!
//! ```text
//! S0 has 5, but server-0-2 has 7    ──▶  compares S0 and S2, and is about S2
//! duplicate element "x 1 y"         ──▶  is about the write of that value
//! ```

use super::Step;
use crate::Run;
use crate::text::{first_quoted, mask_strings, unescaped};
use crate::timeline::{Lane, Timeline};

/// What the check that failed knows, in addition to the [`Run`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Evidence {
    /// The name of the broken rule, if the check has one.
    pub rule: Option<String>,
    /// What the check has observed, in one line. This line becomes the last step of the story. It
    /// is left out if a rule was broken and `steps` already ends with the failure. If the check has
    /// named no nodes, the story is about the servers in this text.
    pub observed: String,
    /// The check's own account of what has happened.
    pub steps: Vec<Step>,
    /// Steps about blocked tasks, each at the time at which the wait began. They are proposed for
    /// every story, whatever the other evidence is.
    pub tasks: Vec<Step>,
    /// What else the check wants the story to cover.
    pub topics: Vec<Topic>,
    /// The run has reached its time limit.
    pub is_over_time: bool,
    /// A service runs on Raft. The trace shows that only if the service has clients.
    pub has_service: bool,
    /// The story ends long before the failure, so what holds at its end may not last.
    pub(crate) ends_early: bool,
}

/// Something that a check wants the story to cover.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Topic {
    /// The requests that have this field with this value, such as `shard: 5`.
    Calls(String),
    /// The check expects that some server in the group of `server` was sent one of the requests in
    /// [`Calls`](Topic::Calls) at or after `since`, in nanoseconds. If no such request was sent,
    /// the story gets a step that says so.
    ExpectedCall { since: u64, server: String },
    /// The first request that the node `from` has sent at or after `since`, in nanoseconds.
    NextCall { from: String, since: u64 },
    /// The last request of the node `from` that the node `to` has handled.
    LastCall { from: String, to: String },
    /// Where the tasks of the nodes involved are blocked.
    Tasks,
    /// The clerk that has waited longest for an answer, and the replies that it got.
    LongestWait,
    /// The operations of a history that contradict each other.
    Contradiction,
    /// How the snapshots of a server have grown.
    SnapshotSizes,
    /// Whether a server's log has lost entries in memory, or only on its disk.
    SavedLog,
    /// The writes of competing controllers to this node, and the reads that they were based on.
    RaceAt(String),
}

/// The nodes that a failure is about.
pub(super) struct Subjects {
    /// The nodes that the check blames. There may be none.
    pub(super) lanes: Vec<Lane>,
    /// For a plain assertion, every server in its message, in order and with repetitions.
    pub(super) mentioned: Vec<Lane>,
}

impl Evidence {
    /// Whether the failure is that something has not happened in time.
    pub(super) fn is_timeout(&self) -> bool {
        self.is_over_time || self.topics.contains(&Topic::LongestWait)
    }

    /// Whether this is a *finding*, whose steps may end with the failure itself. The alternative is
    /// a plain assertion, which has a message but no rule, and whose steps only lead up to it.
    pub(super) fn is_finding(&self) -> bool {
        self.rule.is_some() || self.observed.is_empty()
    }

    /// The field and value of the first [`Topic::Calls`].
    pub(super) fn wanted_field(&self) -> Option<&str> {
        self.topics.iter().find_map(|topic| match topic {
            Topic::Calls(field) => Some(field.as_str()),
            _ => None,
        })
    }

    /// The value of the first quoted string in the message: `x` for `duplicate element "x"`.
    pub(super) fn quoted_value(&self) -> Option<String> {
        unescaped(first_quoted(&self.observed)?)
    }

    /// The text of the last step, unless the story finds a better one.
    pub(super) fn failure_text(&self) -> String {
        match (self.observed.as_str(), &self.rule) {
            ("", None) => "the test fails".to_owned(),
            ("", Some(rule)) => format!("this breaks the rule \"{rule}\""),
            (observed, _) => observed.to_owned(),
        }
    }

    /// The nodes that the check has named, or else the node on which the run has failed, or else
    /// those in the check's message.
    pub(super) fn subjects(&self, timeline: &Timeline, run: &Run) -> Subjects {
        let nodes = match &run.failure {
            Some(failure) if run.nodes.is_empty() => std::slice::from_ref(&failure.node),
            _ => &run.nodes,
        };
        let lanes: Vec<Lane> = nodes.iter().filter_map(|node| timeline.lanes.find(node)).collect();
        if !lanes.is_empty() || self.topics.contains(&Topic::LongestWait) {
            return Subjects { lanes, mentioned: Vec::new() };
        }

        // Assertions describe the situation first, and name the failing server last.
        let mentioned = self.servers_in_message(timeline);
        Subjects { lanes: Vec::from_iter(mentioned.last().copied()), mentioned }
    }

    /// The servers that the check's message names, in order.
    fn servers_in_message(&self, timeline: &Timeline) -> Vec<Lane> {
        let structure = mask_strings(&self.observed);
        // A dot may be a part of a name, as in `G1.S2`, but a final one ends the sentence.
        let words = structure.split(ends_a_name).map(|word| word.trim_end_matches('.'));
        words.filter_map(|word| server_named(timeline, word)).collect()
    }
}

impl Step {
    /// A check's step, with the short names that stories use for its nodes: `S1` for `server-0-1`.
    pub(super) fn with_short_names(&self, timeline: &Timeline) -> Step {
        let mut text = String::new();
        let mut start = 0;
        for piece in mask_strings(&self.text).split_inclusive(ends_a_name) {
            let word = piece.trim_end_matches(ends_a_name);
            if self.nodes.iter().any(|node| node == word) {
                text += &timeline.members.short_name(word);
                text += &piece[word.len()..];
            } else {
                text += &self.text[start..][..piece.len()];
            }
            start += piece.len();
        }
        Step { text, ..self.clone() }
    }

    /// Whether a check's step reads like `client-0 sends Put(k)`. Such a step does not carry the
    /// number of its RPC, so the wording is the only sign that the trace has the same request.
    pub(super) fn describes_request(&self) -> bool {
        mask_strings(&self.text).contains(" sends ")
    }
}

/// The server that has this full or short name.
fn server_named(timeline: &Timeline, name: &str) -> Option<Lane> {
    let mut servers = timeline.lanes.ids().filter(|&lane| timeline.is_server(lane));
    servers.find(|&lane| &timeline.lanes[lane] == name || timeline.name(lane) == name)
}

/// Whether a character cannot be part of a name such as `server-0-1` or `G1.S2`.
fn ends_a_name(character: char) -> bool {
    !character.is_alphanumeric() && !matches!(character, '-' | '.' | '_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synthetic::Trace;

    fn assertion(message: &str) -> Evidence {
        Evidence { observed: message.to_owned(), ..Evidence::default() }
    }

    fn step_of_server(text: &str) -> Step {
        Step::new(0, vec!["server-0-1".to_owned()], text.to_owned())
    }

    #[test]
    fn a_quoted_value_is_read_back_as_it_was_written() {
        for value in ["x 1 y", "a\"b", "a\\", "\\n", "é\n\r\t\0\u{1b}z"] {
            let evidence = assertion(&format!("duplicate element {value:?} in \"other\""));
            assert_eq!(evidence.quoted_value().unwrap(), value);
        }
    }

    #[test]
    fn a_name_in_a_value_is_no_subject() {
        let timeline = Timeline::read(Trace::with_servers(3).records);
        let subjects = assertion(r#"S1 has "S2""#).subjects(&timeline, &Run::default());
        assert_eq!(timeline.name(subjects.lanes[0]), "S1");
    }

    #[test]
    fn a_name_in_a_value_is_not_shortened() {
        let timeline = Timeline::read(Trace::with_servers(3).records);
        let step = step_of_server(r#"the value "é\" server-0-1" is on server-0-1"#);
        assert_eq!(step.with_short_names(&timeline).text, r#"the value "é\" server-0-1" is on S1"#);
    }

    #[test]
    fn a_verb_in_a_value_describes_no_request() {
        assert!(step_of_server(r#"it sends Put("k")"#).describes_request());
        assert!(!step_of_server(r#"it reads "Ann sends Bob 5""#).describes_request());
    }
}
