//! Symmetry reduction: permutes the names of the servers in a state.
//!
//! If two states differ only in the names of the servers, then so do their runs, so the search
//! visits only one of them. A [`Server`] needs no code to rename itself. To rename a state, we take
//! the event that first produced it, rename that, and apply it to the renamed predecessor.
//!
//! All values are ids into [`Locals`]. A *core* is a server's own state, and a *local state* adds
//! the set of messages that it has sent to each peer.

use std::rc::Rc;

use crate::Action;
use crate::locals::{
    Cause, CoreId, CoreOrigin, EMPTY_SET, Input, Local, LocalId, Locals, MessageId, MessageOrigin,
    SetId,
};
use crate::server::Server;

/// A permutation of the servers' names, with caches of the values that have been renamed so far.
pub(crate) struct Renaming<const N: usize> {
    /// The new name of each server.
    pub(crate) names: [usize; N],
    cores: IdMap,
    messages: IdMap,
    sets: IdMap,
    locals: IdMap,
    /// For the facts that a run has established, which the search renames itself.
    pub(crate) promises: IdMap,
}

/// A partial map from ids to the ids of their renamed values.
#[derive(Default)]
pub(crate) struct IdMap(Vec<Option<u32>>);

impl IdMap {
    pub(crate) fn get(&self, id: u32) -> Option<u32> {
        self.0.get(id as usize).copied().flatten()
    }

    /// Stores `renamed` for `id`, and returns it.
    pub(crate) fn set(&mut self, id: u32, renamed: u32) -> u32 {
        if self.0.len() <= id as usize {
            self.0.resize(2 * id as usize + 1, None);
        }
        self.0[id as usize] = Some(renamed);
        renamed
    }
}

impl<const N: usize> Renaming<N> {
    /// All permutations that exchange only servers of the same kind, except for the identity.
    pub(crate) fn all<K: PartialEq>(kinds: &[K; N]) -> Vec<Renaming<N>> {
        // Choose a name for one server after the other, in all ways that are still possible.
        let mut permutations: Vec<Vec<usize>> = vec![Vec::new()];
        for kind in kinds {
            let mut longer = Vec::new();
            for chosen in &permutations {
                for name in (0..N).filter(|name| kinds[*name] == *kind && !chosen.contains(name)) {
                    longer.push([chosen.as_slice(), &[name]].concat());
                }
            }
            permutations = longer;
        }

        permutations
            .into_iter()
            .filter(|names| !names.is_sorted())
            .map(|names| Renaming {
                names: std::array::from_fn(|server| names[server]),
                cores: IdMap::default(),
                messages: IdMap::default(),
                sets: IdMap::default(),
                locals: IdMap::default(),
                promises: IdMap::default(),
            })
            .collect()
    }

    /// Renames a server with its messages. Returns `None` if the renamed server behaves
    /// differently, which means that the servers are not symmetric here.
    pub(crate) fn rename_local<S: Server>(
        &mut self,
        id: LocalId,
        locals: &mut Locals<S, N>,
    ) -> Option<LocalId> {
        if let Some(known) = self.locals.get(id) {
            return Some(known);
        }

        let Local { core, sent } = locals.local(id);
        let mut renamed = Local { core: self.rename_core(core, locals)?, sent: [EMPTY_SET; N] };
        for (to, set) in sent.into_iter().enumerate() {
            renamed.sent[self.names[to]] = self.rename_set(set, locals)?;
        }
        Some(self.locals.set(id, locals.intern_local(renamed)))
    }

    /// Renames each message of a set.
    fn rename_set<S: Server>(&mut self, id: SetId, locals: &mut Locals<S, N>) -> Option<SetId> {
        if let Some(known) = self.sets.get(id) {
            return Some(known);
        }

        let set = Rc::clone(locals.sets.shared(id));
        let renamed = set.iter().map(|&id| self.rename_message(id, locals));
        let mut renamed = renamed.collect::<Option<Vec<MessageId>>>()?;
        renamed.sort_unstable();
        Some(self.sets.set(id, locals.sets.intern(renamed.into())))
    }

    /// Renames a server without its messages, by repeating the step that first produced it.
    fn rename_core<S: Server>(&mut self, id: CoreId, locals: &mut Locals<S, N>) -> Option<CoreId> {
        if let Some(known) = self.cores.get(id) {
            return Some(known);
        }

        let renamed = match locals.core_origins[id as usize] {
            CoreOrigin::Start(server) => locals.starts[self.names[server]],
            CoreOrigin::Step { before, cause: Cause { event, torn } } => {
                let before = self.rename_core(before, locals)?;
                let event = self.rename_event(event, locals)?;
                let effect = locals.effect(before, event).ok()?;
                match torn {
                    None => effect.core,
                    Some(crash) => *effect.torn.get(usize::from(crash))?,
                }
            }
        };
        Some(self.cores.set(id, renamed))
    }

    /// Renames a message, by having its renamed sender send it again.
    fn rename_message<S: Server>(
        &mut self,
        id: MessageId,
        locals: &mut Locals<S, N>,
    ) -> Option<MessageId> {
        if let Some(known) = self.messages.get(id) {
            return Some(known);
        }

        let renamed = match locals.message_origins[id as usize] {
            MessageOrigin::Sent { core, event, to, nth } => {
                let core = self.rename_core(core, locals)?;
                let event = self.rename_event(event, locals)?;
                let effect = locals.effect(core, event).ok()?;
                let to = self.names[to];
                let mut to_receiver = effect.sent.iter().filter(|sent| usize::from(sent.to) == to);
                to_receiver.nth(nth)?.message
            }
            MessageOrigin::Substitute { receiver, original } => {
                let receiver = self.rename_core(receiver, locals)?;
                let original = self.rename_message(original, locals)?;
                locals.substitute_for(receiver, original)?
            }
            // No step has sent this message, so there is none to repeat.
            MessageOrigin::Start => return None,
        };
        Some(self.messages.set(id, renamed))
    }

    fn rename_event<S: Server>(
        &mut self,
        event: Input,
        locals: &mut Locals<S, N>,
    ) -> Option<Input> {
        let name = |server: u8| self.names[usize::from(server)] as u8;
        Some(match event {
            Input::Received(message) => Input::Received(self.rename_message(message, locals)?),
            Input::Own(Action::Promote(server)) => Input::Own(Action::Promote(name(server))),
            Input::Own(Action::Remove(server)) => Input::Own(Action::Remove(name(server))),
            Input::Transfer(server) => Input::Transfer(name(server)),
            Input::Own(_) | Input::LoseDisk => event,
        })
    }
}
