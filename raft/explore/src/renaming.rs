//! Symmetry reduction: permutes the names of the servers in a state.
//!
//! If two states differ only in the names of the servers, then so do their runs, so the search
//! visits only one of them. A [`Server`] needs no code to rename itself. To rename a state, we take
//! the event that first produced it, rename that, and apply it to the renamed predecessor.

use std::rc::Rc;

use crate::Action;
use crate::locals::{Cause, CoreId, Input, Local, LocalId, Locals, MessageId, Origin, SetId};
use crate::server::Server;

/// A permutation of the servers' names, with caches of the values that have been renamed so far.
pub(crate) struct Renaming<const N: usize> {
    /// The new name of each server.
    pub(crate) names: [usize; N],
    cores: IdMap,
    messages: IdMap,
    sets: IdMap,
    locals: IdMap,
    pub(crate) promises: IdMap,
}

/// A partial map from ids to the ids of their renamed values.
#[derive(Default)]
pub(crate) struct IdMap(Vec<Option<u32>>);

impl IdMap {
    pub(crate) fn get(&self, id: u32) -> Option<u32> {
        self.0.get(id as usize).copied().flatten()
    }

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
        let mut all = vec![Vec::new()];
        for at in 0..N {
            let extended = |names: Vec<usize>| {
                let free = |name: &usize| kinds[*name] == kinds[at] && !names.contains(name);
                let free: Vec<usize> = (0..N).filter(free).collect();
                free.into_iter().map(move |name| [names.as_slice(), &[name]].concat())
            };
            all = all.into_iter().flat_map(extended).collect();
        }
        all.into_iter()
            .filter(|names| !names.is_sorted())
            .map(|names| Renaming {
                names: std::array::from_fn(|at| names[at]),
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
    pub(crate) fn local<S: Server>(
        &mut self,
        id: LocalId,
        locals: &mut Locals<S, N>,
    ) -> Option<LocalId> {
        if let Some(known) = self.locals.get(id) {
            return Some(known);
        }
        let Local { core, sent } = *locals.locals.get(id);
        let mut renamed = Local { core: self.core(core, locals)?, sent: [0; N] };
        for (to, set) in sent.into_iter().enumerate() {
            renamed.sent[self.names[to]] = self.set(set, locals)?;
        }
        Some(self.locals.set(id, locals.locals.id(Rc::new(renamed))))
    }

    fn set<S: Server>(&mut self, id: SetId, locals: &mut Locals<S, N>) -> Option<SetId> {
        if let Some(known) = self.sets.get(id) {
            return Some(known);
        }
        let set = Rc::clone(locals.sets.shared(id));
        let renamed = set.iter().map(|&id| self.message(id, locals));
        let mut renamed = renamed.collect::<Option<Vec<MessageId>>>()?;
        renamed.sort_unstable();
        Some(self.sets.set(id, locals.sets.id(renamed.into())))
    }

    fn core<S: Server>(&mut self, id: CoreId, locals: &mut Locals<S, N>) -> Option<CoreId> {
        if let Some(known) = self.cores.get(id) {
            return Some(known);
        }
        let renamed = match locals.core_origins[id as usize] {
            Origin::Start(at) => locals.starts[self.names[at]],
            Origin::Step(before, Cause { event, torn }) => {
                let before = self.core(before, locals)?;
                let event = self.event(event, locals)?;
                let effect = locals.effect(before, event).ok()?;
                torn.map_or(Some(effect.core), |at| effect.torn.get(usize::from(at)).copied())?
            }
            Origin::Sent { .. } | Origin::Rest(..) => return None,
        };
        Some(self.cores.set(id, renamed))
    }

    fn message<S: Server>(
        &mut self,
        id: MessageId,
        locals: &mut Locals<S, N>,
    ) -> Option<MessageId> {
        if let Some(known) = self.messages.get(id) {
            return Some(known);
        }
        let renamed = match locals.message_origins[id as usize] {
            Origin::Sent { core, event, to, nth } => {
                let core = self.core(core, locals)?;
                let event = self.event(event, locals)?;
                let effect = locals.effect(core, event).ok()?;
                let to = self.names[to];
                let mut same = effect.sent.iter().filter(|(other, _)| usize::from(*other) == to);
                same.nth(nth)?.1
            }
            Origin::Rest(receiver, message) => {
                let receiver = self.core(receiver, locals)?;
                let message = self.message(message, locals)?;
                locals.rest_of(receiver, message)?
            }
            Origin::Start(_) | Origin::Step(..) => return None,
        };
        Some(self.messages.set(id, renamed))
    }

    fn event<S: Server>(&mut self, event: Input, locals: &mut Locals<S, N>) -> Option<Input> {
        let name = |at: u8| self.names[usize::from(at)] as u8;
        Some(match event {
            Input::Received(message) => Input::Received(self.message(message, locals)?),
            Input::Own(Action::Promote(at)) => Input::Own(Action::Promote(name(at))),
            Input::Own(Action::Remove(at)) => Input::Own(Action::Remove(name(at))),
            Input::Transfer(at) => Input::Transfer(name(at)),
            Input::Own(_) | Input::LoseDisk => event,
        })
    }
}
