//! The model checker's store for the states of single servers.
//!
//! Servers change one at a time, so millions of states of a group are combinations of far fewer
//! states of its servers. [`Locals`] *interns* these: it stores each distinct value once, and gives
//! it an id, which is all that the search has to keep, compare and hash.
//!
//! ```text
//!   LocalId ──▶ Local ─┬─ core: CoreId ──▶ the server itself
//!                      └─ sent: a SetId for each receiver ──▶ MessageIds ──▶ messages
//! ```
//!
//! The `sent` sets of all servers make up the network. A message stays in its set after it has
//! arrived, because it may arrive again. A lost message is simply one that a run never delivers.
//!
//! [`steps`] computes the transitions between local states, and [`settle`] merges states that
//! differ only in messages.

mod settle;
mod steps;

use std::rc::Rc;

use self::steps::StepCache;
pub(crate) use self::steps::{Cause, Envelope, FailedStep, Input, LocalStep};
use crate::interner::{FastMap, Interner};
use crate::server::{Server, View};

/// The id of a *core*: a server's state without the messages that it has sent.
pub(crate) type CoreId = u32;
/// The id of a [`Local`].
pub(crate) type LocalId = u32;
pub(crate) type MessageId = u32;
/// The id of a set of messages from one server to another.
pub(crate) type SetId = u32;

pub(crate) const EMPTY_SET: SetId = 0;

/// A server of the group, in one of its local states.
#[derive(Clone, Copy)]
pub(crate) struct Member {
    pub(crate) number: usize,
    pub(crate) local: LocalId,
}

/// A *local state*: one server of a group of `N`, with the messages that it has sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Local<const N: usize> {
    pub(crate) core: CoreId,
    /// The messages that it has sent, by receiver.
    pub(crate) sent: [SetId; N],
}

/// How a core was first produced. Symmetry reduction renames the servers in a core by repeating
/// its origin under the new names.
#[derive(Clone, Copy)]
pub(crate) enum CoreOrigin {
    /// It is the initial state of the server with this number.
    Start(usize),
    /// It is the result of a step from another core.
    Step { before: CoreId, cause: Cause },
}

/// How a message was first produced. It has the same purpose as [`CoreOrigin`].
#[derive(Clone, Copy)]
pub(crate) enum MessageOrigin {
    /// It was in flight when the search began.
    Start,
    /// It is the `nth` message that `core` sent to server `to` when it handled `event`.
    Sent { core: CoreId, event: Input, to: usize, nth: usize },
    /// [`Server::rest_of`] has returned it in place of `original`, which can never change
    /// `receiver` again.
    Substitute { receiver: CoreId, original: MessageId },
}

/// Everything that the search has learnt about single servers in a group of `N`.
pub(crate) struct Locals<S: Server, const N: usize> {
    /// The servers at the start, by their numbers.
    pub(crate) starts: Vec<CoreId>,
    /// The messages in flight at the start.
    pub(crate) initial_messages: Vec<Envelope>,

    states: Interner<Local<N>>,
    cores: Interner<S>,
    /// What the invariants see of each core, by [`CoreId`].
    views: Vec<View>,
    /// The origin of each core, by [`CoreId`].
    pub(crate) core_origins: Vec<CoreOrigin>,

    /// Sets of messages. Each is sorted, so that equal sets get the same id.
    pub(crate) sets: Interner<[MessageId]>,
    messages: Interner<S::Message>,
    /// The origin of each message, by [`MessageId`].
    pub(crate) message_origins: Vec<MessageOrigin>,

    /// The events other than messages that the search's limits allow.
    actions: Vec<Input>,
    step_cache: StepCache,

    /// Whether the search calls [`settle`](Locals::settle) after each step.
    merges_states: bool,
    /// The result of `settle` for each pair of local states that it has seen.
    settled: FastMap<(LocalId, LocalId), (LocalId, LocalId)>,
}

impl<S: Server, const N: usize> Locals<S, N> {
    pub(crate) fn new(merges_states: bool, actions: Vec<Input>) -> Locals<S, N> {
        let mut sets = Interner::default();

        // The first set gets the id `EMPTY_SET`.
        sets.intern(Rc::from([]));
        Locals {
            starts: Vec::new(),
            initial_messages: Vec::new(),
            cores: Interner::default(),
            core_origins: Vec::new(),
            views: Vec::new(),
            messages: Interner::default(),
            message_origins: Vec::new(),
            sets,
            states: Interner::default(),
            step_cache: StepCache::default(),
            settled: FastMap::default(),
            actions,
            merges_states,
        }
    }

    /// Adds the state of the next server, which has not done anything yet.
    pub(crate) fn add_initial_server(&mut self, server: S) -> LocalId {
        let core = self.intern_core(server, CoreOrigin::Start(self.starts.len()));
        self.starts.push(core);
        self.intern_local(Local { core, sent: [EMPTY_SET; N] })
    }

    /// The initial state of `sender`, with one more message already in flight.
    pub(crate) fn with_initial_message(
        &mut self,
        sender: LocalId,
        to: usize,
        message: S::Message,
    ) -> LocalId {
        let mut local = self.local(sender);
        let message = self.intern_message(message, MessageOrigin::Start);
        local.sent[to] = self.with_message(local.sent[to], message);
        self.initial_messages.push(Envelope { to: to as u8, message });
        self.intern_local(local)
    }

    /// The number of different server states found so far.
    pub(crate) fn len(&self) -> usize {
        self.states.len()
    }

    pub(crate) fn local(&self, id: LocalId) -> Local<N> {
        *self.states.get(id)
    }

    pub(crate) fn server(&self, id: LocalId) -> &S {
        self.cores.get(self.states.get(id).core)
    }

    pub(crate) fn view(&self, id: LocalId) -> &View {
        &self.views[self.states.get(id).core as usize]
    }

    pub(crate) fn message(&self, id: MessageId) -> &S::Message {
        self.messages.get(id)
    }

    pub(crate) fn core(&self, id: LocalId) -> CoreId {
        self.states.get(id).core
    }

    pub(crate) fn core_view(&self, id: CoreId) -> &View {
        &self.views[id as usize]
    }
}

/// Interning. Ids count up from 0, so a value is new if its id lies just beyond the known origins.
impl<S: Server, const N: usize> Locals<S, N> {
    pub(crate) fn intern_local(&mut self, local: Local<N>) -> LocalId {
        self.states.intern(Rc::new(local))
    }

    /// The id of `server`. If it is new, its view and its origin are recorded.
    fn intern_core(&mut self, server: S, origin: CoreOrigin) -> CoreId {
        let server = Rc::new(server);
        let id = self.cores.intern(Rc::clone(&server));
        if id as usize == self.core_origins.len() {
            self.views.push(server.view());
            self.core_origins.push(origin);
        }
        id
    }

    /// The id of `message`. If it is new, its origin is recorded.
    fn intern_message(&mut self, message: S::Message, origin: MessageOrigin) -> MessageId {
        let id = self.messages.intern(Rc::new(message));
        if id as usize == self.message_origins.len() {
            self.message_origins.push(origin);
        }
        id
    }

    /// The set that has `message` in addition.
    fn with_message(&mut self, set: SetId, message: MessageId) -> SetId {
        let old = self.sets.get(set);
        let Err(index) = old.binary_search(&message) else { return set };
        let new = [&old[..index], &[message], &old[index..]].concat();
        self.sets.intern(new.into())
    }
}
