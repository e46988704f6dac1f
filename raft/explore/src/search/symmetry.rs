//! Symmetry reduction: of the states that differ only in the servers' numbers, one is searched.
//!
//! For example, a new group in which S0 has become a candidate has the same runs as one in which S1
//! has, with the two names swapped. A [`Renaming`] is such a permutation. It applies both to the
//! servers and to the state's *promises*, the facts about the past such as who has led each term.
//!
//! A `renaming_id` is a position in `Search::renamings`.

use super::{INITIAL_PROMISES, PromiseOrigin, PromisesId, Search, State};
use crate::renaming::Renaming;
use crate::server::Server;

impl<S: Server, const N: usize> Search<S, N> {
    /// The canonical form of a state: the renaming of it that has the smallest ids.
    pub(super) fn canonical(&mut self, state: State<N>) -> State<N> {
        let mut smallest = state;
        for renaming_id in 0..self.renamings.len() {
            if let Some(renamed) = self.renamed(&state, renaming_id)
                && (renamed.servers, renamed.promises) < (smallest.servers, smallest.promises)
            {
                smallest = renamed;
            }
        }
        smallest
    }

    /// Applies one of `renamings`. Returns `None` if the servers turn out not to be symmetric here.
    pub(super) fn renamed(&mut self, state: &State<N>, renaming_id: usize) -> Option<State<N>> {
        let mut servers = [0; N];
        for (server, &local) in state.servers.iter().enumerate() {
            let renaming = &mut self.renamings[renaming_id];
            servers[renaming.names[server]] = renaming.rename_local(local, &mut self.locals)?;
        }
        let promises = self.renamed_promises(state.promises, renaming_id)?;
        Some(State { servers, promises, spent: state.spent })
    }

    /// Renames promises by repeating the step that first produced them, under the new names.
    fn renamed_promises(&mut self, id: PromisesId, renaming_id: usize) -> Option<PromisesId> {
        if id == INITIAL_PROMISES {
            return Some(id);
        }
        if let Some(known) = self.renamings[renaming_id].promises.get(id) {
            return Some(known);
        }

        let origin = self.promises.origin(id);
        let renamed_origin = PromiseOrigin {
            before: self.renamed_promises(origin.before, renaming_id)?,
            local: self.renamings[renaming_id].rename_local(origin.local, &mut self.locals)?,
            server: self.renamings[renaming_id].names[origin.server],
            min_term: origin.min_term,
        };
        let renamed = self.promises.intern(renamed_origin, &self.locals).ok()?;
        Some(self.renamings[renaming_id].promises.set(id, renamed))
    }
}

/// The renamings that leave the initial group as it is. Two servers are interchangeable only if
/// they have the same state, and the same number of servers count them as a voter.
pub(super) fn symmetries<S: Server, const N: usize>(servers: &[S]) -> Vec<Renaming<N>> {
    let kinds = std::array::from_fn(|server| {
        let counts_as_voter =
            |other: &&S| other.voters().is_none_or(|voters| voters.contains(&server));
        (servers[server].view(), servers.iter().filter(counts_as_voter).count())
    });
    Renaming::all(&kinds)
}
