//! What a check knows about a failure, as data from which the report builds its *story*: a few
//! numbered steps that lead up to the failure.

use std::fmt;
use std::time::Duration;

use view::explain::{Step, Topic};

use crate::finding::nanos;

/// The nodes and events behind a failure, and what its story should look for in the trace.
///
/// Every [`Finding`](crate::Finding) has facts. A check that fails without naming a rule passes its
/// own to [`Run::fails_with`](crate::Run::fails_with). Facts change only the story and the run's
/// HTML page, never the kind of failure or its message, on which grades depend.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use = "facts have no effect until the run gets them"]
pub struct Facts {
    /// The names of the nodes that are involved.
    pub(crate) nodes: Vec<String>,
    /// The steps that the check has observed itself.
    pub(crate) steps: Vec<Step>,
    /// What to search the trace for, to find further steps.
    pub(crate) topics: Vec<Topic>,
}

impl Facts {
    /// Adds the nodes that are involved, by name.
    pub fn nodes(mut self, nodes: impl IntoIterator<Item = impl fmt::Display>) -> Facts {
        self.nodes.extend(nodes.into_iter().map(|node| node.to_string()));
        self
    }

    /// Adds a step to the story, as [`Finding::step`](crate::Finding::step) does.
    pub fn step(
        mut self,
        time: Duration,
        nodes: impl IntoIterator<Item = impl fmt::Display>,
        text: impl Into<String>,
    ) -> Facts {
        let nodes = nodes.into_iter().map(|node| node.to_string()).collect();
        self.steps.push(Step::new(nanos(time), nodes, text.into()));
        self
    }

    /// Adds to the story the first request that `from` has sent at or after this
    /// [time](crate::run_time).
    pub fn next_call(self, time: Duration, from: impl fmt::Display) -> Facts {
        self.about(Topic::NextCall { from: from.to_string(), since: nanos(time) })
    }

    /// Adds to the story the last request of `from` that `to` has handled, with its reply.
    pub fn last_call(self, from: impl fmt::Display, to: impl fmt::Display) -> Facts {
        self.about(Topic::LastCall { from: from.to_string(), to: to.to_string() })
    }

    /// Asks the story to cover a topic.
    pub fn about(mut self, topic: Topic) -> Facts {
        self.topics.push(topic);
        self
    }

    /// Fails the test like [`fatal!`](crate::fatal!), with these facts behind the message.
    ///
    /// # Panics
    /// Always. This ends the calling task, and in a simulation the run.
    #[track_caller]
    pub fn fatal(self, message: impl fmt::Display) -> ! {
        crate::current().fails_with(self);
        crate::fatal!("{message}")
    }
}
