//! The search. It visits the states of a group breadth first, so the first violation has a run with
//! the fewest steps that change a server.
//!
//! A state consists of ids, because millions of them must fit into memory. [`Locals`] stores the
//! states of single servers and computes their steps. [`Promises`] are the facts about the run so
//! far that must stay true, such as who has led each term. A plain `usize` called `server` is a
//! server's number in the group, from 0 to `N - 1`.
//!
//! Of the states that differ only by a [`Renaming`] of the servers, just one is stored: their
//! *canonical form*.

#![expect(clippy::disallowed_types, reason = "hash maps are looked up here, never iterated")]

mod counterexample;

use std::collections::HashMap;
use std::hash::Hasher;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::interner::FastHasher;
use crate::invariants::Promises;
use crate::locals::{Cause, FailedStep, Input, LocalId, LocalStep, Locals, Member};
use crate::renaming::Renaming;
use crate::server::{Server, View};
use crate::spent::Spent;
use crate::{Limits, Outcome, Progress};

/// A position in `Search::states`.
type StateId = u32;
/// A position in `Search::promises`.
type PromisesId = u32;

const INITIAL_STATE: StateId = 0;
const INITIAL_PROMISES: PromisesId = 0;

/// A state of the group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct State<const N: usize> {
    servers: [LocalId; N],
    promises: PromisesId,
    /// How many of the limited events the run has used.
    spent: Spent,
}

/// The reached states, in the order of their discovery. This is both a queue and a set.
pub(crate) struct Search<S: Server, const N: usize> {
    locals: Locals<S, N>,
    promises: Vec<Promises>,
    /// For each element of `promises`, the step that first produced it. Element 0 belongs to the
    /// initial state, so its origin is a placeholder.
    promise_origins: Vec<PromiseOrigin>,
    promise_ids: HashMap<Promises, PromisesId>,
    /// The permutations of the servers' names under which the initial state is symmetric.
    renamings: Vec<Renaming<N>>,
    states: Vec<State<N>>,
    /// For each state, the state from which it was reached first.
    parents: Vec<StateId>,
    /// Finds the id of a state. It holds only ids, so that no state is stored twice.
    index: HashTable<StateId>,
    limits: Limits,
    event_limits: Spent,
    /// The number of steps taken so far, including those that led to a known state.
    steps: u64,
}

/// The step that has produced a set of promises. Promises are renamed by renaming this step.
#[derive(Clone, Copy, Default)]
struct PromiseOrigin {
    before: PromisesId,
    server: usize,
    /// The state of that server after the step.
    local: LocalId,
    /// The lowest term of any server. Promises about earlier terms are forgotten.
    min_term: u32,
}

/// A message that was sent before the search begins.
pub(crate) struct InFlight<M> {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) message: M,
}

/// The reason why a search ends early.
enum Stop {
    /// A step from this state breaks a property.
    Violation(StateId),
    /// The limit on the number of states has been reached.
    Full,
}

/// The broken property, and the step of a server that breaks it.
struct Violation {
    server: usize,
    failure: FailedStep,
}

impl Violation {
    fn new(server: usize, step: LocalStep, problem: String) -> Violation {
        Violation { server, failure: FailedStep { cause: step.cause, problem } }
    }
}

impl<S: Server, const N: usize> Search<S, N> {
    /// Creates a search that starts with messages in flight. Each message must be one that would
    /// change its receiver's initial state. A message that changes nothing is delivered by
    /// [`Locals::settle`], which runs only after a step and so would miss it at the start.
    pub(crate) fn new(
        servers: Vec<S>,
        in_flight: Vec<InFlight<S::Message>>,
        limits: &Limits,
        event_limits: Spent,
    ) -> Search<S, N> {
        let is_symmetric = limits.forget && servers.iter().all(Server::is_symmetric);
        let renamings = if is_symmetric { symmetries(&servers) } else { Vec::new() };
        let promises = initial_promises(&servers);

        let is_allowed = |&event: &Input| {
            Spent::default().after(Cause { event, torn: None }, event_limits).is_some()
        };
        let actions = Input::all(N).filter(is_allowed).collect();
        let mut locals = Locals::new(limits.forget, actions);
        let mut start = [0; N];
        for (id, server) in start.iter_mut().zip(servers) {
            *id = locals.start(server);
        }
        for InFlight { from, to, message } in in_flight {
            let sender = Member { number: from, local: start[from] };
            start[from] = locals.with_initial_message(sender, to, message);
        }

        let mut search = Search {
            locals,
            promises: vec![promises.clone()],
            promise_origins: vec![PromiseOrigin::default()],
            promise_ids: HashMap::from([(promises, INITIAL_PROMISES)]),
            renamings,
            states: Vec::new(),
            parents: Vec::new(),
            index: HashTable::new(),
            limits: *limits,
            event_limits,
            steps: 0,
        };
        let state = State { servers: start, promises: INITIAL_PROMISES, spent: Spent::default() };
        search.insert(state, INITIAL_STATE);
        search
    }

    /// Searches until all states are visited, a property is broken, or there are too many states.
    /// Calls `report` whenever the search goes one step deeper.
    pub(crate) fn run(&mut self, report: &mut dyn FnMut(Progress)) -> Outcome<S::Message> {
        let mut visited = 0;
        let mut end_of_depth = 1;
        let mut depth = 0;
        while visited < self.states.len() {
            if visited == end_of_depth {
                depth += 1;
                end_of_depth = self.states.len();
                report(self.progress(depth, visited));
            }

            match self.expand(visited as StateId) {
                Ok(()) => visited += 1,
                Err(Stop::Full) => {
                    return Outcome::Incomplete { progress: self.progress(depth, visited) };
                }
                Err(Stop::Violation(from)) => {
                    let progress = self.progress(depth, visited);
                    let (problem, trace) = self.counterexample(from);
                    return Outcome::Violation { problem, trace, progress };
                }
            }
        }
        Outcome::Complete { progress: self.progress(depth, visited) }
    }

    /// The number of reached states whose servers meet a condition.
    pub(crate) fn count(&self, condition: impl Fn([&S; N]) -> bool) -> usize {
        let groups = self.states.iter().map(|state| state.servers.map(|id| self.locals.server(id)));
        groups.filter(|&group| condition(group)).count()
    }

    fn progress(&self, depth: usize, visited: usize) -> Progress {
        Progress {
            depth,
            states: self.states.len(),
            visited,
            server_states: self.locals.len(),
            steps: self.steps,
        }
    }
}

/// Finding new states.
impl<S: Server, const N: usize> Search<S, N> {
    /// Takes every possible step from a state.
    fn expand(&mut self, id: StateId) -> Result<(), Stop> {
        let before = self.states[id as usize];
        let failure = |_| Stop::Violation(id);
        for (server, step) in self.steps_from(before.servers).map_err(failure)? {
            let after = self.successor(&before, server, step).map_err(failure)?;
            let Some(after) = after else { continue };
            self.steps += 1;

            let state = self.canonical(after);
            if self.insert(state, id) {
                self.check(&after, server, step).map_err(failure)?;
                if self.states.len() >= self.limits.states {
                    return Err(Stop::Full);
                }
            }
        }
        Ok(())
    }

    /// Every step that a server can take, with the number of the server.
    fn steps_from(&mut self, servers: [LocalId; N]) -> Result<Vec<(usize, LocalStep)>, Violation> {
        let mut steps = Vec::new();
        let member = |number| Member { number, local: servers[number] };
        for (server, local) in servers.into_iter().enumerate() {
            let violation = |failure| Violation { server, failure };
            let own = self.locals.own_steps(local).map_err(violation)?;
            steps.extend(self.locals.steps(own).iter().map(|step| (server, *step)));

            for sender in (0..N).filter(|&sender| sender != server) {
                let received = self
                    .locals
                    .receiving_steps(member(sender), member(server))
                    .map_err(violation)?;
                steps.extend(self.locals.steps(received).iter().map(|step| (server, *step)));
            }
        }
        Ok(steps)
    }

    /// The state after a step of `server`. `None` if the limits forbid the step, or the servers
    /// do not [admit](Server::admits) the state.
    fn successor(
        &mut self,
        before: &State<N>,
        server: usize,
        step: LocalStep,
    ) -> Result<Option<State<N>>, Violation> {
        let Some(spent) = before.spent.after(step.cause, self.event_limits) else {
            return Ok(None);
        };

        let mut servers = before.servers;
        servers[server] = step.to;
        let violation = |problem| Violation::new(server, step, problem);
        if !S::admits(&servers.map(|id| self.locals.server(id))).map_err(violation)? {
            return Ok(None);
        }

        if self.limits.forget {
            for other in (0..N).filter(|&other| other != server) {
                let changed = Member { number: server, local: servers[server] };
                let peer = Member { number: other, local: servers[other] };
                (servers[server], servers[other]) = self.locals.settle(changed, peer);
            }
        }

        let promises = self.promises_after(before.promises, servers, server).map_err(violation)?;
        if promises != before.promises {
            self.check_majority([before.promises, promises], servers, server).map_err(violation)?;
        }
        Ok(Some(State { servers, promises, spent }))
    }

    /// Adds a state. Returns false if it was known.
    fn insert(&mut self, state: State<N>, parent: StateId) -> bool {
        let Search { states, index, .. } = self;
        let entry = index.entry(
            hash(&state),
            |&other| states[other as usize] == state,
            |&other| hash(&states[other as usize]),
        );
        let Entry::Vacant(place) = entry else { return false };

        place.insert(states.len() as StateId);
        states.push(state);
        self.parents.push(parent);
        true
    }
}

/// Checking the properties.
impl<S: Server, const N: usize> Search<S, N> {
    /// Compares the servers with each other, after a step of `server`.
    fn check(&self, state: &State<N>, server: usize, step: LocalStep) -> Result<(), Violation> {
        let views: [&View; N] = state.servers.map(|id| self.locals.view(id));

        // An empty list of voters means that disks may be lost.
        let voters = || self.locals.server(state.servers[server]).voters();
        let is_fixed = self.limits.changes == 0 && voters().is_none_or(|voters| !voters.is_empty());

        let checked = self.promises[state.promises as usize].check(views, server, is_fixed);
        checked.map_err(|problem| Violation::new(server, step, problem))
    }

    /// If the members can change: checks that a majority of them has the entries that a leader has
    /// just committed.
    fn check_majority(
        &self,
        promises: [PromisesId; 2],
        servers: [LocalId; N],
        server: usize,
    ) -> Result<(), String> {
        let Some(voters) = self.locals.server(servers[server]).voters() else { return Ok(()) };
        let [before, after] = promises.map(|id| &self.promises[id as usize]);
        let views = servers.map(|id| self.locals.view(id));
        if !views[server].leader || after.commits_no_more_than(before) {
            return Ok(());
        }

        let voters: Vec<&View> = voters.into_iter().map(|voter| views[voter]).collect();
        after.check_copies(&voters)
    }

    /// The promises after a step of `server`.
    fn promises_after(
        &mut self,
        before: PromisesId,
        servers: [LocalId; N],
        server: usize,
    ) -> Result<PromisesId, String> {
        let min_term = servers.iter().map(|&id| self.locals.view(id).term).min().unwrap_or(0);
        self.intern_promises(PromiseOrigin { before, server, local: servers[server], min_term })
    }

    /// Computes the promises that `origin` produces, and stores them if they are new.
    fn intern_promises(&mut self, origin: PromiseOrigin) -> Result<PromisesId, String> {
        let before = &self.promises[origin.before as usize];
        let updated = before.update(origin.server, self.locals.view(origin.local))?;
        let mut after = updated.unwrap_or_else(|| before.clone());
        after.forget_before(origin.min_term);
        if after == *before {
            return Ok(origin.before);
        }

        let next = self.promises.len() as PromisesId;
        let id = *self.promise_ids.entry(after.clone()).or_insert(next);
        if id == next {
            self.promises.push(after);
            self.promise_origins.push(origin);
        }
        Ok(id)
    }
}

/// Symmetry reduction.
impl<S: Server, const N: usize> Search<S, N> {
    /// The canonical form of a state: the renaming of it that has the smallest ids.
    fn canonical(&mut self, state: State<N>) -> State<N> {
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
    fn renamed(&mut self, state: &State<N>, renaming_id: usize) -> Option<State<N>> {
        let mut servers = [0; N];
        for (server, &local) in state.servers.iter().enumerate() {
            let renaming = &mut self.renamings[renaming_id];
            servers[renaming.names[server]] = renaming.rename_local(local, &mut self.locals)?;
        }
        let promises = self.renamed_promises(state.promises, renaming_id)?;
        Some(State { servers, promises, spent: state.spent })
    }

    fn renamed_promises(&mut self, id: PromisesId, renaming_id: usize) -> Option<PromisesId> {
        if id == INITIAL_PROMISES {
            return Some(id);
        }
        if let Some(known) = self.renamings[renaming_id].promises.get(id) {
            return Some(known);
        }

        let origin = self.promise_origins[id as usize];
        let renamed_origin = PromiseOrigin {
            before: self.renamed_promises(origin.before, renaming_id)?,
            local: self.renamings[renaming_id].rename_local(origin.local, &mut self.locals)?,
            server: self.renamings[renaming_id].names[origin.server],
            min_term: origin.min_term,
        };
        let renamed = self.intern_promises(renamed_origin).ok()?;
        Some(self.renamings[renaming_id].promises.set(id, renamed))
    }
}

/// The renamings that leave the initial group as it is. Two servers are interchangeable only if
/// they have the same state, and the same number of servers count them as a voter.
fn symmetries<S: Server, const N: usize>(servers: &[S]) -> Vec<Renaming<N>> {
    let kinds = std::array::from_fn(|server| {
        let counts_as_voter =
            |other: &&S| other.voters().is_none_or(|voters| voters.contains(&server));
        (servers[server].view(), servers.iter().filter(counts_as_voter).count())
    });
    Renaming::all(&kinds)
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

fn hash<const N: usize>(state: &State<N>) -> u64 {
    let mut hasher = FastHasher::default();
    for &id in &state.servers {
        hasher.write_u32(id);
    }
    hasher.write_u32(state.promises);
    hasher.write_u64(state.spent.to_bits());
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use raft_core::consensus::Rules;

    use super::*;
    use crate::core::CoreServer;

    type Reached<const N: usize> = HashSet<([CoreServer; N], u64)>;

    /// All combinations of server states that a group reaches, under every permutation of the
    /// servers' names.
    fn reached<const N: usize>(servers: Vec<CoreServer>, limits: &Limits) -> Reached<N> {
        let mut search =
            Search::<CoreServer, N>::new(servers, Vec::new(), limits, Spent::limits(limits));
        let mut visited = 0;
        while visited < search.states.len() {
            assert!(search.expand(visited as StateId).is_ok());
            visited += 1;
        }

        let mut reached = HashSet::new();
        for state in search.states.clone() {
            let renamed =
                (0..search.renamings.len()).map(|renaming_id| search.renamed(&state, renaming_id));
            for state in renamed.chain([Some(state)]).collect::<Vec<_>>() {
                let state = state.expect("the servers are alike");
                let servers = state.servers.map(|id| search.locals.server(id).clone());
                reached.insert((servers, state.spent.to_bits()));
            }
        }
        reached
    }

    #[track_caller]
    fn assert_same<const N: usize>(group: impl Fn() -> Vec<CoreServer>, limits: Limits) {
        let all = reached::<N>(group(), &Limits { forget: false, ..limits });
        let merged = reached::<N>(group(), &limits);
        assert!(all == merged, "{} states, and {} with merging", all.len(), merged.len());
    }

    /// Neither merging messages nor symmetry reduction hides any state.
    #[test]
    fn merging_hides_no_state_of_the_servers() {
        let none = Limits { elections: 1, commands: 0, ..Limits::SMALL };
        let paper = || CoreServer::group(3, Rules::PAPER).expect("the configuration is valid");
        assert_same::<3>(paper, Limits { elections: 2, ..none });
        assert_same::<3>(paper, Limits { commands: 1, ..none });
        assert_same::<3>(paper, Limits { snapshots: 1, commands: 1, ..none });
        assert_same::<3>(paper, Limits { crashes: 1, ..none });
        assert_same::<3>(paper, Limits { commands: 1, crashes: 1, ..none });

        let all = || CoreServer::group(3, Rules::default()).expect("the configuration is valid");
        assert_same::<3>(all, none);

        let changing = |learners| {
            move || CoreServer::changing(3, learners).expect("the configuration is valid")
        };
        assert_same::<3>(changing(0), Limits { changes: 1, ..none });
        assert_same::<3>(changing(1), Limits { changes: 1, ..none });
        assert_same::<3>(paper, Limits { changes: 1, ..none });

        let losing = || CoreServer::losing_disks(3).expect("the rules are valid");
        assert_same::<3>(losing, Limits { crashes: 1, ..none });
    }
}
