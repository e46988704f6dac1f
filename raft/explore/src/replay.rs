//! Rebuilds a run with all its events.
//!
//! The search delivers messages immediately if they do not change their receiver, and keeps only
//! those that matter ([`Locals::settle`]). A trace has to show those deliveries too, wherever the
//! run uses a reply that one of them produced. So the replay keeps every message.

use std::collections::BTreeMap;

use crate::Action;
use crate::locals::{Cause, CoreId, Input, Locals, MessageId};
use crate::server::Server;
use crate::trace::{Happened, Step, Trace};

pub(crate) struct Replay<const N: usize> {
    servers: [CoreId; N],
    steps: Vec<Taken>,
    /// All messages so far, with their receivers, and the step that sent each of them first.
    /// `None`: it was sent before the start.
    sent: BTreeMap<(usize, MessageId), Option<usize>>,
}

struct Taken {
    server: usize,
    cause: Cause,
    /// The server after the step; `None` if the step failed.
    to: Option<CoreId>,
    needed: bool,
}

impl<const N: usize> Replay<N> {
    pub(crate) fn new(servers: [CoreId; N], earlier: &[(usize, MessageId)]) -> Replay<N> {
        let sent = earlier.iter().map(|&message| (message, None)).collect();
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
        self.add(Taken { server, cause, to, needed }, locals);
        loop {
            let waiting: Vec<(usize, MessageId)> = self.sent.keys().copied().collect();
            let before = self.sent.len();
            for (server, message) in waiting {
                let (core, event) = (self.servers[server], Input::Received(message));
                let effect = locals.effect(core, event);
                if effect.is_ok_and(|effect| effect.core == core && effect.torn.is_empty()) {
                    let cause = Cause { event, torn: None };
                    self.add(Taken { server, cause, to: Some(core), needed: false }, locals);
                }
            }
            if self.sent.len() == before {
                return;
            }
        }
    }

    fn add<S: Server>(&mut self, taken: Taken, locals: &mut Locals<S, N>) {
        let Taken { server, cause, to, .. } = taken;
        let before = self.sent.len();
        if cause.torn.is_none()
            && let Ok(effect) = locals.effect(self.servers[server], cause.event)
        {
            for &(to, message) in effect.sent.iter() {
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
        for at in (0..self.steps.len()).rev() {
            let Taken { server, cause, needed, .. } = self.steps[at];
            if let (true, Input::Received(message)) = (needed, cause.event)
                && let Some(&Some(sender)) = self.sent.get(&(server, message))
            {
                self.steps[sender].needed = true;
            }
        }
        let needed = self.steps.into_iter().filter(|taken| taken.needed);
        let steps = needed.map(|Taken { server, cause, to, .. }| Step {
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
