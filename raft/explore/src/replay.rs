//! Turns the steps of a counterexample into a [`Trace`] in which every message has a sender.
//!
//! The search delivers messages immediately if they do not change their receiver, and keeps only
//! those that matter ([`Locals::settle`]). A trace has to show those deliveries too, wherever the
//! run uses a reply that one of them produced. So the replay keeps every message.
//!
//! A [`CoreId`] stands for a state of one server. A step is *torn* if the server crashes while it
//! saves the step's changes, and so sends nothing.

use std::collections::BTreeMap;

use crate::Action;
use crate::locals::{Cause, CoreId, Envelope, Input, Locals};
use crate::server::Server;
use crate::trace::{Happened, Step, Trace};

/// A run that is being rebuilt, with the current state of each server.
pub(crate) struct Replay<const N: usize> {
    servers: [CoreId; N],
    steps: Vec<TakenStep>,
    /// All messages so far, each with the moment at which it was first sent.
    sent: BTreeMap<Envelope, SentAt>,
}

#[derive(Clone, Copy)]
enum SentAt {
    BeforeStart,
    /// A position in `Replay::steps`.
    Step(usize),
}

/// A step of the run, which the trace may or may not show.
struct TakenStep {
    server: usize,
    cause: Cause,
    /// The server after the step; `None` if the step failed.
    after: Option<CoreId>,
    /// Whether the trace must show the step.
    needed: bool,
}

impl<const N: usize> Replay<N> {
    pub(crate) fn new(servers: [CoreId; N], initial_messages: &[Envelope]) -> Replay<N> {
        let sent = initial_messages.iter().map(|&message| (message, SentAt::BeforeStart)).collect();
        Replay { servers, steps: Vec::new(), sent }
    }

    /// Adds a step of the run, and all deliveries after it that do not change their receivers.
    pub(crate) fn step<S: Server>(
        &mut self,
        server: usize,
        cause: Cause,
        after: Option<CoreId>,
        locals: &mut Locals<S, N>,
    ) {
        let needed = after != Some(self.servers[server]);
        self.add(TakenStep { server, cause, after, needed }, locals);
        self.deliver_quiet_messages(locals);
    }

    /// Delivers every message that leaves its receiver unchanged, until no new replies appear.
    fn deliver_quiet_messages<S: Server>(&mut self, locals: &mut Locals<S, N>) {
        loop {
            let waiting: Vec<Envelope> = self.sent.keys().copied().collect();
            let sent_before = self.sent.len();
            for Envelope { to, message } in waiting {
                let server = usize::from(to);
                let core = self.servers[server];
                let event = Input::Received(message);
                let effect = locals.effect(core, event);
                if effect.is_ok_and(|effect| effect.core == core && effect.torn.is_empty()) {
                    let cause = Cause { event, torn: None };
                    self.add(TakenStep { server, cause, after: Some(core), needed: false }, locals);
                }
            }
            if self.sent.len() == sent_before {
                return;
            }
        }
    }

    /// Applies a step, and keeps it if it is needed or has sent a new message.
    fn add<S: Server>(&mut self, taken: TakenStep, locals: &mut Locals<S, N>) {
        let TakenStep { server, cause, after, .. } = taken;
        let sent_before = self.sent.len();
        if cause.torn.is_none()
            && let Ok(effect) = locals.effect(self.servers[server], cause.event)
        {
            for &envelope in effect.sent.iter() {
                self.sent.entry(envelope).or_insert(SentAt::Step(self.steps.len()));
            }
        }

        self.servers[server] = after.unwrap_or(self.servers[server]);
        if taken.needed || self.sent.len() > sent_before {
            self.steps.push(taken);
        }
    }

    /// The steps that change a server, and the steps that sent the messages which those receive.
    pub(crate) fn trace<S: Server>(mut self, locals: &Locals<S, N>) -> Trace<S::Message> {
        self.mark_senders_as_needed();
        let needed = self.steps.iter().filter(|taken| taken.needed);
        Trace { steps: needed.map(|taken| taken.to_trace_step(locals)).collect() }
    }

    /// Marks each step that has sent a message which a needed step receives. A sender precedes its
    /// receiver, so one backward pass finds whole chains of requests and replies.
    fn mark_senders_as_needed(&mut self) {
        for index in (0..self.steps.len()).rev() {
            let TakenStep { server, cause, needed, .. } = self.steps[index];
            let Input::Received(message) = cause.event else { continue };
            let sent_at = self.sent.get(&Envelope { to: server as u8, message });
            if needed && let Some(&SentAt::Step(sending_step)) = sent_at {
                self.steps[sending_step].needed = true;
            }
        }
    }
}

impl TakenStep {
    /// The public form of this step, with values in place of ids.
    fn to_trace_step<S: Server, const N: usize>(&self, locals: &Locals<S, N>) -> Step<S::Message> {
        let event = match self.cause.event {
            Input::Own(action) => Happened::Own(action),
            Input::Transfer(to) => Happened::Own(Action::Promote(to)),
            Input::LoseDisk => Happened::Own(Action::Crash),
            Input::Received(message) => Happened::Received(locals.message(message).clone()),
        };
        Step {
            server: self.server,
            event,
            crashed: self.cause.torn.is_some() || self.cause.event == Input::LoseDisk,
            view: self.after.map(|core| locals.core_view(core).clone()),
        }
    }
}
