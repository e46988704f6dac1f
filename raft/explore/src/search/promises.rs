//! Gives ids to [`Promises`]: the facts about a run that must stay true, such as the leader of each
//! term and the committed entries.
//!
//! Many states of a search have the same promises, so a state holds only their id.

#![expect(clippy::disallowed_types, reason = "hash maps are looked up here, never iterated")]

use std::collections::HashMap;

use crate::invariants::Promises;
use crate::locals::{LocalId, Locals};
use crate::server::Server;

pub(super) type PromisesId = u32;

pub(super) const INITIAL_PROMISES: PromisesId = 0;

/// The step that has produced a set of promises. Symmetry reduction renames the servers in the
/// promises by repeating this step under the new names.
#[derive(Clone, Copy, Default)]
pub(super) struct PromiseOrigin {
    pub(super) before: PromisesId,
    /// The number of the server that took the step.
    pub(super) server: usize,
    /// The state of that server after the step.
    pub(super) local: LocalId,
    /// The lowest term of any server. Promises about earlier terms are forgotten.
    pub(super) min_term: u32,
}

/// Every distinct set of promises that the search has met.
pub(super) struct PromiseTable {
    ids: HashMap<Promises, PromisesId>,
    /// The sets, by id.
    values: Vec<Promises>,
    /// The step that first produced each set, by id. [`INITIAL_PROMISES`] has a placeholder.
    origins: Vec<PromiseOrigin>,
}

impl PromiseTable {
    /// A table in which the promises of these servers have the id [`INITIAL_PROMISES`].
    pub(super) fn new<S: Server>(servers: &[S]) -> PromiseTable {
        let initial = initial_promises(servers);
        PromiseTable {
            ids: HashMap::from([(initial.clone(), INITIAL_PROMISES)]),
            values: vec![initial],
            origins: vec![PromiseOrigin::default()],
        }
    }

    pub(super) fn get(&self, id: PromisesId) -> &Promises {
        &self.values[id as usize]
    }

    pub(super) fn origin(&self, id: PromisesId) -> PromiseOrigin {
        self.origins[id as usize]
    }

    /// Computes the promises after the step `origin`, and stores them if they are new.
    ///
    /// # Errors
    /// The violated property, if the step breaks an earlier promise.
    pub(super) fn intern<S: Server, const N: usize>(
        &mut self,
        origin: PromiseOrigin,
        locals: &Locals<S, N>,
    ) -> Result<PromisesId, String> {
        let before = self.get(origin.before);
        let updated = before.update(origin.server, locals.view(origin.local))?;
        let mut after = updated.unwrap_or_else(|| before.clone());
        after.forget_before(origin.min_term);
        if after == *before {
            return Ok(origin.before);
        }

        let unused_id = self.values.len() as PromisesId;
        let id = *self.ids.entry(after.clone()).or_insert(unused_id);
        if id == unused_id {
            self.values.push(after);
            self.origins.push(origin);
        }
        Ok(id)
    }
}

/// What is committed at the start must stay so, even if the only server that knows loses its disk.
fn initial_promises<S: Server>(servers: &[S]) -> Promises {
    let mut promises = Promises::default();
    for (number, server) in servers.iter().enumerate() {
        if let Ok(Some(updated)) = promises.update(number, &server.view()) {
            promises = updated;
        }
    }
    promises
}
