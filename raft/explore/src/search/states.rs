//! The states of a Raft group that the model checker has reached.
//!
//! There are millions of them, so one list serves as both the set of known states and the queue of
//! the breadth-first search, which simply visits the ids in ascending order.

use std::hash::Hasher;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::promises::PromisesId;
use crate::interner::FastHasher;
use crate::locals::LocalId;
use crate::spent::Spent;

/// States are numbered in the order of their discovery.
pub(super) type StateId = u32;

pub(super) const INITIAL_STATE: StateId = 0;

/// A state of a group of `N` servers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct State<const N: usize> {
    /// Each server, with the messages that it has sent.
    pub(super) servers: [LocalId; N],
    /// The facts about the run that must stay true, such as who has led each term.
    pub(super) promises: PromisesId,
    /// How many of the limited events, such as elections, the run has used.
    pub(super) spent: Spent,
}

#[derive(Clone)]
pub(super) struct ReachedStates<const N: usize> {
    states: Vec<State<N>>,
    /// For each state, the one from which it was reached first. The initial state names itself.
    parents: Vec<StateId>,
    /// Finds the id of a state. It holds only ids, so that no state is stored twice.
    index: HashTable<StateId>,
}

impl<const N: usize> ReachedStates<N> {
    pub(super) fn new(initial: State<N>) -> ReachedStates<N> {
        let mut reached =
            ReachedStates { states: Vec::new(), parents: Vec::new(), index: HashTable::new() };
        reached.insert(initial, INITIAL_STATE);
        reached
    }

    pub(super) fn len(&self) -> usize {
        self.states.len()
    }

    pub(super) fn get(&self, id: StateId) -> State<N> {
        self.states[id as usize]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = State<N>> {
        self.states.iter().copied()
    }

    /// Adds a state that one step from `parent` leads to. Returns whether it is new.
    pub(super) fn insert(&mut self, state: State<N>, parent: StateId) -> bool {
        let ReachedStates { states, parents, index } = self;
        let entry = index.entry(
            hash(&state),
            |&other| states[other as usize] == state,
            |&other| hash(&states[other as usize]),
        );
        let Entry::Vacant(place) = entry else { return false };

        place.insert(states.len() as StateId);
        states.push(state);
        parents.push(parent);
        true
    }

    /// The states of a shortest run to `last`, with `last` but without the initial state.
    pub(super) fn path_to(&self, last: StateId) -> Vec<State<N>> {
        let mut path = Vec::new();
        let mut id = last;
        while id != INITIAL_STATE {
            path.push(self.states[id as usize]);
            id = self.parents[id as usize];
        }
        path.reverse();
        path
    }
}

fn hash<const N: usize>(state: &State<N>) -> u64 {
    let mut hasher = FastHasher::default();
    for &id in &state.servers {
        hasher.write_u32(id);
    }
    hasher.write_u32(state.promises);
    hasher.write_u64(state.spent.to_bits());
    hasher.finish()
}
