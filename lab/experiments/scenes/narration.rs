//! The methods with which a script tells its story.
//!
//! A story is a list of *steps*, each of which is one sentence. The experiment's web page draws a
//! timeline with a *lane* for each server and client, and marks every step on one of these lanes,
//! at the time when the step was added.

use crate::stage::{STEP_PAUSE, Stage, now};
use crate::story::{Cut, Step};

/// A step of [`Stage::say_when`] whose event has not happened yet.
pub struct AwaitedStep {
    /// The server on whose lane the step belongs.
    server: usize,
    /// Returns the text of the step once the event has happened.
    describe: Box<dyn Fn(&Stage) -> Option<String> + Send>,
}

impl Stage {
    /// Adds a step on the lane of a node. The page marks it at the present time, so call this at
    /// the moment of the event.
    pub fn add_step(&self, node: String, text: String) {
        self.story.lock().steps.push(Step { t: now(), node, text });
    }

    /// Like [`add_step`](Stage::add_step), with a pause after it.
    pub fn add_step_and_pause(&self, node: String, text: String) {
        self.add_step(node, text);
        labrt::sleep(STEP_PAUSE);
    }

    /// Adds a step on the lane of a server.
    pub fn say(&self, server: usize, text: impl Into<String>) {
        self.add_step_and_pause(self.node(server), text.into());
    }

    /// Lets the script go on, and adds a step as soon as `text` returns one. This is for an event
    /// in the middle of something else, such as a call.
    pub fn say_when(
        &self,
        server: usize,
        text: impl Fn(&Stage) -> Option<String> + Send + 'static,
    ) {
        self.awaited.lock().push(AwaitedStep { server, describe: Box::new(text) });
    }

    /// Adds the steps of [`say_when`](Stage::say_when) whose events have happened.
    pub fn add_awaited_steps(&self) {
        // A step's function may yield to the script, so the lock must not be held meanwhile.
        let awaited = std::mem::take(&mut *self.awaited.lock());
        let mut still_awaited = Vec::new();
        for step in awaited {
            match (step.describe)(self) {
                Some(text) => self.add_step(self.node(step.server), text),
                None => still_awaited.push(step),
            }
        }
        self.awaited.lock().append(&mut still_awaited);
    }

    /// Records the verdict at the end of a script. `harm` describes what a client has suffered.
    pub fn harm_if(&self, is_harmed: bool, harm: impl Into<String>) {
        self.story.lock().harm = is_harmed.then(|| harm.into());
    }

    /// Shades the lane of a node from now on, with this label. `None` ends the shading.
    pub fn shade(&self, node: String, label: Option<&str>) {
        let cuts = &mut self.story.lock().cuts;
        for cut in cuts.iter_mut().filter(|cut| cut.node == node) {
            cut.to.get_or_insert(now());
        }
        if let Some(label) = label {
            cuts.push(Cut { node, label: label.to_owned(), from: now(), to: None });
        }
    }
}
