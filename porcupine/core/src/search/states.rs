//! Caches what the search has learned about the open operations in each state.
//!
//! Many configurations of the search share a state, and calling the model is expensive. So each
//! state remembers the [`Outlook`] of each open operation, and the state to which
//! the operation leads. Operations are identified by the *slot* that they occupy while they are
//! open. Both slots and state numbers are reused, so the cache must forget what it knew about them.

use crate::model::Outlook;
use crate::search::bits::Bits;
use crate::search::space::{StateId, StateSpace};
use crate::timeline::NONE;

/// What is known about the open operations in one state.
#[derive(Default)]
pub(crate) struct Entry<const N: usize> {
    /// Incremented each time the state's number is freed, so that stale [`Target`]s are detected.
    generation: u32,
    /// Whether the state is in [`StateCache::alive`].
    is_alive: bool,
    /// Set during [`StateCache::sweep`] if the state is to survive.
    is_marked: bool,

    /// The slots whose outlook is known. Each is in one of the following sets, or in none if its
    /// operation is illegal here but may become legal later.
    pub(crate) known: Bits<N>,
    /// The operations for which the search must call [`Model::step`](crate::Model::step).
    pub(crate) unsure: Bits<N>,
    /// Operations that are legal here, and change nothing here or later.
    pub(crate) spent: Bits<N>,
    /// Operations that are illegal here and in all later states.
    pub(crate) never: Bits<N>,
    /// Operations that are legal here and change nothing, but may change a later state.
    pub(crate) idle: Bits<N>,
    /// Operations that are legal here and change the state.
    pub(crate) moves: Bits<N>,
    /// For each slot, the state to which its operation leads.
    targets: Vec<Target>,
}

impl<const N: usize> Entry<N> {
    /// Records the outlook of the operation in `slot`.
    #[inline]
    pub(crate) fn set_outlook(&mut self, slot: usize, outlook: Outlook) {
        self.known.insert(slot);
        match outlook {
            Outlook::Unsure => self.unsure.insert(slot),
            Outlook::Spent => self.spent.insert(slot),
            Outlook::Never => self.never.insert(slot),
            Outlook::Idle => self.idle.insert(slot),
            Outlook::Moves => self.moves.insert(slot),
            Outlook::NotYet => {}
        }
    }
}

/// A weak reference to a state, which is valid while the state has the same generation.
#[derive(Clone, Copy)]
struct Target {
    state: StateId,
    generation: u32,
}

impl Target {
    /// A target that has not been computed. Its state has no entry, so looking it up fails.
    const UNKNOWN: Target = Target { state: NONE, generation: 0 };
}

/// An [`Entry`] for each state that configurations refer to. Numbers are those of the
/// [`StateSpace`].
#[derive(Default)]
pub(crate) struct StateCache<const N: usize> {
    entries: Vec<Entry<N>>,
    /// The states that have been registered, and not freed since.
    alive: Vec<StateId>,
    /// The heap memory of all `targets`, in bytes.
    target_bytes: usize,
}

impl<const N: usize> StateCache<N> {
    #[inline]
    pub(crate) fn get(&self, id: StateId) -> &Entry<N> {
        &self.entries[id as usize]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: StateId) -> &mut Entry<N> {
        &mut self.entries[id as usize]
    }

    /// The heap memory of the cache, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.entries.capacity() * size_of::<Entry<N>>() + self.target_bytes
    }

    /// Gives a state an empty entry, unless it is already alive. Call this before [`Self::get`].
    #[inline]
    pub(crate) fn register(&mut self, id: StateId) {
        while self.entries.len() <= id as usize {
            self.entries.push(Entry::default());
        }

        let entry = &mut self.entries[id as usize];
        if !entry.is_alive {
            // Reset the entry, but reuse its allocation.
            let mut targets = std::mem::take(&mut entry.targets);
            targets.clear();
            *entry =
                Entry { generation: entry.generation, is_alive: true, targets, ..Entry::default() };
            self.alive.push(id);
        }
    }

    /// The state to which the operation in `slot` leads from `id`, if it was computed before.
    #[inline]
    pub(crate) fn target(&self, id: StateId, slot: usize) -> Option<StateId> {
        let target = *self.entries[id as usize].targets.get(slot)?;
        let entry = self.entries.get(target.state as usize)?;
        (entry.generation == target.generation).then_some(target.state)
    }

    /// Remembers that the operation in `slot` leads from `id` to `target`.
    #[inline]
    pub(crate) fn set_target(&mut self, id: StateId, slot: usize, target: StateId) {
        let generation = self.entries[target as usize].generation;
        let targets = &mut self.entries[id as usize].targets;
        if targets.len() <= slot {
            let old_capacity = targets.capacity();
            targets.resize(slot + 1, Target::UNKNOWN);
            self.target_bytes += (targets.capacity() - old_capacity) * size_of::<Target>();
        }
        targets[slot] = Target { state: target, generation };
    }

    /// Discards the facts about `slot` in all states, because its operation is no longer open.
    pub(crate) fn forget_slot(&mut self, slot: usize) {
        for id in &self.alive {
            let Entry { known, unsure, spent, never, idle, moves, targets, .. } =
                &mut self.entries[*id as usize];
            for slots in [known, unsure, spent, never, idle, moves] {
                slots.remove(slot);
            }
            if let Some(target) = targets.get_mut(slot) {
                *target = Target::UNKNOWN;
            }
        }
    }

    /// Frees all states except the `survivors`, here and in `space`, by mark and sweep.
    pub(crate) fn sweep<S: StateSpace + ?Sized>(
        &mut self,
        survivors: impl Iterator<Item = StateId>,
        space: &mut S,
    ) {
        for id in survivors {
            self.entries[id as usize].is_marked = true;
        }
        self.alive.retain(|id| {
            let entry = &mut self.entries[*id as usize];
            let survives = std::mem::take(&mut entry.is_marked);
            if !survives {
                entry.is_alive = false;
                entry.generation = entry.generation.wrapping_add(1);
                space.free(*id);
            }
            survives
        });
    }
}
