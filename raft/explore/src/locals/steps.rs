//! Computes the steps that a single server can take, for the model checker's search.
//!
//! A *core* is a server's own state, and a *local state* adds the messages that it has sent. Both
//! recur in many states of the group, so the server's code runs only once for each pair of a core
//! and an event. That [`Effect`] yields one or more [`LocalStep`]s:
//!
//! ```text
//!                        ┌─▶ the server has saved its changes and sent its messages
//!   local state + event ─┤
//!                        └─▶ it has crashed in the middle of the save, and restarted
//! ```
//!
//! A step of the second kind is called *torn*. There is one for each point at which the save can
//! be interrupted.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use super::{
    CoreId, CoreOrigin, EMPTY_SET, Local, LocalId, Locals, Member, MessageId, MessageOrigin, SetId,
};
use crate::Action;
use crate::interner::FastMap;
use crate::invariants::check_truncation;
use crate::server::{Event, Server};

/// One step that a server can take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalStep {
    pub(crate) to: LocalId,
    pub(crate) cause: Cause,
}

/// Why a server took a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cause {
    pub(crate) event: Input,
    /// If the server crashed while it saved the changes of the event, the position of that crash in
    /// [`Effect::torn`].
    pub(crate) torn: Option<u8>,
}

/// An event of one server, with an id in place of a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Input {
    Own(Action),
    Received(MessageId),
    /// [`Action::Promote`] as a transfer of the leadership, which has a limit of its own.
    Transfer(u8),
    LoseDisk,
}

impl Input {
    /// All events other than messages in a group of `servers`.
    pub(crate) fn all(servers: usize) -> impl Iterator<Item = Input> {
        use Action::{Crash, ElectionTimeout, Heartbeat, Promote, Propose, Remove, Snapshot};
        let events_about =
            |index| [Input::Own(Promote(index)), Input::Own(Remove(index)), Input::Transfer(index)];
        let actions = [ElectionTimeout, Heartbeat, Propose, Snapshot, Crash].map(Input::Own);
        actions
            .into_iter()
            .chain([Input::LoseDisk])
            .chain((0..servers as u8).flat_map(events_about))
    }
}

/// A step that fails inside a single server, independently of the others.
#[derive(Clone)]
pub(crate) struct FailedStep {
    pub(crate) cause: Cause,
    pub(crate) problem: String,
}

/// The effect of an event on a server.
#[derive(Clone)]
pub(crate) struct Effect {
    pub(crate) core: CoreId,
    pub(crate) sent: Rc<[Envelope]>,
    /// The server after each possible crash in the middle of the save.
    pub(crate) torn: Rc<[CoreId]>,
}

/// A message, and the number of its receiver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Envelope {
    pub(crate) to: u8,
    pub(crate) message: MessageId,
}

/// The effects and steps that have been computed so far.
#[derive(Default)]
pub(super) struct StepCache {
    effects: FastMap<(CoreId, Input), Result<Effect, FailedStep>>,
    /// All steps in one list, so that a cached result is only a range and is cheap to copy.
    steps: Vec<LocalStep>,
    /// The results of [`Locals::own_steps`].
    own: FastMap<LocalId, StepRange>,
    /// The results of [`Locals::receiving_steps`], by the receiver and the messages sent to it.
    receiving: FastMap<(LocalId, SetId), StepRange>,
}

/// A range of the list of all steps, which [`Locals::steps`] looks up. The default is empty.
#[derive(Clone, Copy, Default)]
pub(crate) struct StepRange {
    start: u32,
    end: u32,
}

impl<S: Server, const N: usize> Locals<S, N> {
    /// The steps that a server can take without a message.
    pub(crate) fn own_steps(&mut self, from: LocalId) -> Result<StepRange, FailedStep> {
        if let Some(&steps) = self.step_cache.own.get(&from) {
            return Ok(steps);
        }

        let first = self.step_cache.steps.len() as u32;
        for action in self.actions.clone() {
            let is_possible = match action {
                Input::Own(action) => self.server(from).can(action),
                Input::Transfer(to) => self.server(from).can_transfer(to),
                Input::LoseDisk | Input::Received(_) => true,
            };
            if is_possible {
                self.add_steps_for(from, action)?;
            }
        }

        let steps = StepRange { start: first, end: self.step_cache.steps.len() as u32 };
        self.step_cache.own.insert(from, steps);
        Ok(steps)
    }

    /// The steps that `receiver` can take because a message from `sender` arrives. Messages that
    /// change nothing are left out.
    pub(crate) fn receiving_steps(
        &mut self,
        sender: Member,
        receiver: Member,
    ) -> Result<StepRange, FailedStep> {
        let sent = self.states.get(sender.local).sent[receiver.number];
        if sent == EMPTY_SET {
            return Ok(StepRange::default());
        }
        if let Some(&steps) = self.step_cache.receiving.get(&(receiver.local, sent)) {
            return Ok(steps);
        }

        let first = self.step_cache.steps.len() as u32;
        let core = self.core(receiver.local);
        for &id in Rc::clone(self.sets.shared(sent)).iter() {
            // If states are merged, `settle` has already added the replies to every message that
            // leaves its receiver unchanged.
            let is_settled =
                self.merges_states && self.quiet_replies(core, id, sender.number).is_some();
            if !is_settled {
                self.add_steps_for(receiver.local, Input::Received(id))?;
            }
        }

        let steps = StepRange { start: first, end: self.step_cache.steps.len() as u32 };
        self.step_cache.receiving.insert((receiver.local, sent), steps);
        Ok(steps)
    }

    pub(crate) fn steps(&self, range: StepRange) -> &[LocalStep] {
        &self.step_cache.steps[range.start as usize..range.end as usize]
    }

    /// Adds the step in which a server handles `event`, and one for each crash during its save.
    fn add_steps_for(&mut self, from: LocalId, event: Input) -> Result<(), FailedStep> {
        let local = self.local(from);
        let Effect { core, sent: messages, torn } = self.effect(local.core, event)?;
        let mut sent = local.sent;
        for &Envelope { to, message } in messages.iter() {
            sent[usize::from(to)] = self.with_message(sent[usize::from(to)], message);
        }
        self.add_step(from, Local { core, sent }, Cause { event, torn: None });

        // A server that crashes during the save has sent nothing yet.
        for (index, &core) in (0..).zip(torn.iter()) {
            self.add_step(from, Local { core, ..local }, Cause { event, torn: Some(index) });
        }
        Ok(())
    }

    /// Adds a step, unless it changes nothing.
    fn add_step(&mut self, from: LocalId, local: Local<N>, cause: Cause) {
        let to = self.intern_local(local);
        if to != from {
            self.step_cache.steps.push(LocalStep { to, cause });
        }
    }

    /// The effect of `event` on a server, which is computed only once.
    pub(crate) fn effect(&mut self, core: CoreId, event: Input) -> Result<Effect, FailedStep> {
        if let Some(effect) = self.step_cache.effects.get(&(core, event)) {
            return effect.clone();
        }
        let effect = self.compute_effect(core, event);
        self.step_cache.effects.insert((core, event), effect.clone());
        effect
    }

    /// Runs `event` on a copy of the server. A panic, such as a failed assertion, is a violation.
    fn compute_effect(&mut self, core: CoreId, event: Input) -> Result<Effect, FailedStep> {
        let mut server = self.cores.get(core).clone();
        let mut messages = Vec::new();
        let mut send = |to: usize, message| messages.push((to, message));

        let failed = |problem| FailedStep { cause: Cause { event, torn: None }, problem };
        let crashed_servers =
            catch_unwind(AssertUnwindSafe(|| self.run_event(&mut server, event, &mut send)))
                .map_err(|panic| failed(panic_message(&*panic)))?;
        check_truncation(self.core_view(core), &server.view()).map_err(failed)?;

        let origin = |torn| CoreOrigin::Step { before: core, cause: Cause { event, torn } };
        let sent = self.intern_sent(core, event, messages);
        let after = self.intern_core(server, origin(None));
        let torn = (0..)
            .zip(crashed_servers)
            .map(|(index, crashed)| self.intern_core(crashed, origin(Some(index))))
            .collect();
        Ok(Effect { core: after, sent, torn })
    }

    /// Lets `server` handle `event`. Returns its state after each possible crash during the save.
    fn run_event(
        &self,
        server: &mut S,
        event: Input,
        send: &mut dyn FnMut(usize, S::Message),
    ) -> Vec<S> {
        let event = match event {
            Input::Own(action) => Event::Own(action),
            Input::Transfer(to) => Event::Own(Action::Promote(to)),
            Input::Received(id) => Event::Receive(self.message(id)),
            Input::LoseDisk => {
                server.lose_disk();
                return Vec::new();
            }
        };
        server.step_with_crashes(event, send)
    }

    /// Gives ids to the messages that `core` has sent while it handled `event`.
    fn intern_sent(
        &mut self,
        core: CoreId,
        event: Input,
        messages: Vec<(usize, S::Message)>,
    ) -> Rc<[Envelope]> {
        let mut sent: Vec<Envelope> = Vec::new();
        for (to, message) in messages {
            let nth = sent.iter().filter(|earlier| usize::from(earlier.to) == to).count();
            let origin = MessageOrigin::Sent { core, event, to, nth };
            sent.push(Envelope { to: to as u8, message: self.intern_message(message, origin) });
        }
        sent.into()
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("the server panicked").to_owned()
}
