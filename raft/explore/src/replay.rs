//! Rebuilds a run with all its events.
//!
//! The search delivers messages immediately if they do not change their receiver, and keeps only
//! those that matter ([`Locals::settle`]). A trace has to show those deliveries too, wherever the
//! run uses a reply that one of them produced. So the replay keeps every message.
//!
//! A [`CoreId`] stands for a state of one server. A step is *torn* if the server crashes while it
//! saves the step's changes, and so sends nothing.

use std::collections::BTreeMap;

use crate::Action;
use crate::locals::{Cause, CoreId, Envelope, Input, Locals, MessageId};
use crate::server::Server;
use crate::trace::{Happened, Step, Trace};

/// A run that is being rebuilt, with the current state of each server.
pub(crate) struct Replay<const N: usize> {
    servers: [CoreId; N],
    steps: Vec<TakenStep>,
    /// All messages so far, with their receivers, and the step that sent each of them first.
    /// `None`: it was sent before the start.
    sent: BTreeMap<(usize, MessageId), Option<usize>>,
}

struct TakenStep {
    server: usize,
    cause: Cause,
    /// The server after the step; `None` if the step failed.
    to: Option<CoreId>,
    /// Whether the trace must show the step.
    needed: bool,
}

impl<const N: usize> Replay<N> {
    pub(crate) fn new(servers: [CoreId; N], initial_messages: &[(usize, MessageId)]) -> Replay<N> {
        let sent = initial_messages.iter().map(|&message| (message, None)).collect();
        Replay { servers, steps: Vec::new(), sent }
    }

    /// Adds a step of the run, and all deliveries after it that do not change their receivers.
    pub(crate) fn step<S: Server>(
        &mut self,
        server: usize,
        cause: Cause,
        to: Option<CoreId>,
        locals: &mut Locals<S, N>,
    ) {
        let needed = to != Some(self.servers[server]);
        self.add(TakenStep { server, cause, to, needed }, locals);
        self.deliver_quiet_messages(locals);
    }

    /// Delivers every message that leaves its receiver unchanged, until no new replies appear.
    fn deliver_quiet_messages<S: Server>(&mut self, locals: &mut Locals<S, N>) {
        loop {
            let waiting: Vec<(usize, MessageId)> = self.sent.keys().copied().collect();
            let before = self.sent.len();
            for (server, message) in waiting {
                let core = self.servers[server];
                let event = Input::Received(message);
                let effect = locals.effect(core, event);
                if effect.is_ok_and(|effect| effect.core == core && effect.torn.is_empty()) {
                    let cause = Cause { event, torn: None };
                    self.add(TakenStep { server, cause, to: Some(core), needed: false }, locals);
                }
            }
            if self.sent.len() == before {
                return;
            }
        }
    }

    /// Applies a step, and keeps it if it is needed or has sent a new message.
    fn add<S: Server>(&mut self, taken: TakenStep, locals: &mut Locals<S, N>) {
        let TakenStep { server, cause, to, .. } = taken;
        let before = self.sent.len();
        if cause.torn.is_none()
            && let Ok(effect) = locals.effect(self.servers[server], cause.event)
        {
            for &Envelope { to, message } in effect.sent.iter() {
                self.sent.entry((to.into(), message)).or_insert(Some(self.steps.len()));
            }
        }

        self.servers[server] = to.unwrap_or(self.servers[server]);
        if taken.needed || self.sent.len() > before {
            self.steps.push(taken);
        }
    }

    /// The steps that change a server, and the steps that sent the messages which those receive.
    pub(crate) fn trace<S: Server>(mut self, locals: &Locals<S, N>) -> Trace<S::Message> {
        // Going backwards, each needed delivery makes the step that sent its message needed too.
        for index in (0..self.steps.len()).rev() {
            let TakenStep { server, cause, needed, .. } = self.steps[index];
            if needed
                && let Input::Received(message) = cause.event
                && let Some(&Some(sender)) = self.sent.get(&(server, message))
            {
                self.steps[sender].needed = true;
            }
        }

        let needed = self.steps.into_iter().filter(|taken| taken.needed);
        let steps = needed.map(|TakenStep { server, cause, to, .. }| Step {
            server,
            event: match cause.event {
                Input::Own(action) => Happened::Own(action),
                Input::Transfer(to) => Happened::Own(Action::Promote(to)),
                Input::LoseDisk => Happened::Own(Action::Crash),
                Input::Received(message) => Happened::Received(locals.message(message).clone()),
            },
            crashed: cause.torn.is_some() || cause.event == Input::LoseDisk,
            view: to.map(|to| locals.core_view(to).clone()),
        });
        Trace { steps: steps.collect() }
    }
}
