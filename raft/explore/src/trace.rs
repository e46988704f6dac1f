//! A run that breaks a property, event by event.

use std::fmt;

use crate::{Action, View};

/// The events of a run, first to last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trace<M> {
    pub steps: Vec<Step<M>>,
}

/// One event, and the server after it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step<M> {
    pub server: usize,
    pub event: Happened<M>,
    /// Whether the server crashed while it saved the changes of the event. If the event is itself a
    /// crash: whether the server lost its disk in it.
    pub crashed: bool,
    /// The state of the server after the event; `None` if the server failed while handling it.
    pub view: Option<View>,
}

/// An event of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Happened<M> {
    /// An elapsed timer, a command, a snapshot or a crash.
    Own(Action),
    Received(M),
}

impl<M: fmt::Display> fmt::Display for Step<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.event {
            Happened::Own(Action::Crash) if self.crashed => {
                return f.write_str("loses its disk and restarts");
            }
            Happened::Own(action) => write!(f, "{action}")?,
            Happened::Received(message) => write!(f, "receives {message}")?,
        }
        if self.crashed { f.write_str(", and crashes while it saves") } else { Ok(()) }
    }
}

/// Prints a line for each event, and one for its effects.
impl<M: fmt::Display> fmt::Display for Trace<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, step) in self.steps.iter().enumerate() {
            writeln!(f, "{:>3}  S{} {step}", number + 1, step.server)?;
            if let Some(view) = &step.view {
                writeln!(f, "        {view}")?;
            }
        }
        Ok(())
    }
}
