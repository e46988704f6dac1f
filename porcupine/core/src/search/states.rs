//! Caches what the search has learned about the open operations in each state.

use crate::search::bits::Bits;
use crate::search::space::StateSpace;
use crate::timeline::NONE;

/// For each slot in `known`, the outlook of the operation in that slot.
#[derive(Default)]
pub(crate) struct Entry<const N: usize> {
    /// Incremented each time the number is reused, so that old references are detected.
    generation: u32,
    in_use: bool,
    kept: bool,

    pub(crate) known: Bits<N>,
    /// The operations for which the search must call [`Model::step`](crate::Model::step).
    pub(crate) unsure: Bits<N>,
    pub(crate) spent: Bits<N>,
    pub(crate) never: Bits<N>,
    pub(crate) idle: Bits<N>,
    pub(crate) moves: Bits<N>,
    /// The state to which the operation in a slot leads, with the generation of that state.
    targets: Vec<(u32, u32)>,
}

/// An [`Entry`] for each state that configurations refer to. Numbers are those of the
/// [`StateSpace`].
#[derive(Default)]
pub(crate) struct States<const N: usize> {
    entries: Vec<Entry<N>>,
    alive: Vec<u32>,
    /// The heap memory of all `targets`, in bytes.
    bytes: usize,
}

impl<const N: usize> States<N> {
    #[inline]
    pub(crate) fn get(&self, id: u32) -> &Entry<N> {
        &self.entries[id as usize]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: u32) -> &mut Entry<N> {
        &mut self.entries[id as usize]
    }

    pub(crate) fn memory(&self) -> usize {
        self.entries.capacity() * size_of::<Entry<N>>() + self.bytes
    }

    /// Records that a configuration is about to refer to this state.
    #[inline]
    pub(crate) fn enter(&mut self, id: u32) {
        while self.entries.len() <= id as usize {
            self.entries.push(Entry::default());
        }
        let entry = &mut self.entries[id as usize];
        if !entry.in_use {
            let mut targets = std::mem::take(&mut entry.targets);
            targets.clear();
            *entry =
                Entry { generation: entry.generation, in_use: true, targets, ..Entry::default() };
            self.alive.push(id);
        }
    }

    /// The state to which the operation in `slot` leads from `id`, if it was computed before.
    #[inline]
    pub(crate) fn target(&self, id: u32, slot: usize) -> Option<u32> {
        let (target, generation) = *self.entries[id as usize].targets.get(slot)?;
        let entry = self.entries.get(target as usize)?;
        (entry.generation == generation).then_some(target)
    }

    #[inline]
    pub(crate) fn set_target(&mut self, id: u32, slot: usize, target: u32) {
        let generation = self.entries[target as usize].generation;
        let targets = &mut self.entries[id as usize].targets;
        if targets.len() <= slot {
            let before = targets.capacity();
            targets.resize(slot + 1, (NONE, 0));
            self.bytes += (targets.capacity() - before) * size_of::<(u32, u32)>();
        }
        targets[slot] = (target, generation);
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
                *target = (NONE, 0);
            }
        }
    }

    /// Frees the states that are not in `used`.
    pub(crate) fn sweep<S: StateSpace + ?Sized>(
        &mut self,
        used: impl Iterator<Item = u32>,
        space: &mut S,
    ) {
        for id in used {
            self.entries[id as usize].kept = true;
        }
        self.alive.retain(|id| {
            let entry = &mut self.entries[*id as usize];
            if !std::mem::take(&mut entry.kept) {
                entry.in_use = false;
                entry.generation = entry.generation.wrapping_add(1);
                space.free(*id);
            }
            entry.in_use
        });
    }
}
