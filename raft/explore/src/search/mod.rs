//! The model checker's main loop. It visits the states of a Raft group breadth first, so the first
//! violation that it finds has a run with the fewest steps that change a server.
//!
//! ```text
//!   next state in the queue
//!     └─▶ steps_from   every step that some server can take
//!          └─▶ successor   the state after it, if the limits allow the step
//!               └─▶ canonical   one form for all states that differ only in the servers' numbers
//!                    └─▶ if that is new: queue it, and check Raft's safety properties
//! ```
//!
//! A [`State`] consists of ids, because millions of them must fit into memory. [`Locals`] stores
//! the states of single servers and computes their steps. [`PromiseTable`] stores *promises*: the
//! facts about a run so far that must stay true, such as who has led each term.
//!
//! A plain `usize` called `server` is a server's number in the group, from 0 to `N - 1`.

mod counterexample;
mod promises;
mod states;
mod symmetry;
#[cfg(test)]
mod tests;

use self::promises::{INITIAL_PROMISES, PromiseOrigin, PromiseTable, PromisesId};
use self::states::{INITIAL_STATE, ReachedStates, State, StateId};
use self::symmetry::symmetries;
use crate::locals::{Cause, FailedStep, Input, LocalId, LocalStep, Locals, Member};
use crate::renaming::Renaming;
use crate::server::{Server, View};
use crate::spent::Spent;
use crate::{Limits, Outcome, Progress};

/// A search of all runs of `N` servers.
pub(crate) struct Search<S: Server, const N: usize> {
    /// All states so far, in the order of their discovery. The unvisited ones are the queue.
    states: ReachedStates<N>,
    locals: Locals<S, N>,
    promises: PromiseTable,
    /// The permutations of the servers' numbers under which the initial state is symmetric.
    renamings: Vec<Renaming<N>>,
    limits: Limits,
    /// How many events of each kind, such as elections, a run may have.
    event_limits: Spent,
    /// The number of steps taken so far, including those that led to a known state.
    steps: u64,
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
    StateLimit,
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
        let merges_states = limits.forget;
        let is_symmetric = merges_states && servers.iter().all(Server::is_symmetric);
        let renamings = if is_symmetric { symmetries(&servers) } else { Vec::new() };
        let promises = PromiseTable::new(&servers);

        let mut locals = Locals::new(merges_states, allowed_actions(N, event_limits));
        let states = ReachedStates::new(initial_state(servers, in_flight, &mut locals));
        Search { states, locals, promises, renamings, limits: *limits, event_limits, steps: 0 }
    }

    /// Searches until all states are visited, a property is broken, or there are too many states.
    /// Calls `report` whenever the search goes one step deeper.
    pub(crate) fn run(&mut self, report: &mut dyn FnMut(Progress)) -> Outcome<S::Message> {
        let mut visited = 0;
        let mut depth = 0;
        // The position in the queue of the first state that is deeper than `depth`.
        let mut end_of_depth = 1;

        while visited < self.states.len() {
            if visited == end_of_depth {
                depth += 1;
                end_of_depth = self.states.len();
                report(self.progress(depth, visited));
            }

            match self.expand(visited as StateId) {
                Ok(()) => visited += 1,
                Err(Stop::StateLimit) => {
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
        let before = self.states.get(id);
        // The details are dropped, because they refer to renumbered servers. `counterexample`
        // finds them again in the real run.
        let stop = |_: Violation| Stop::Violation(id);

        for (server, step) in self.steps_from(before.servers).map_err(stop)? {
            let after = self.successor(&before, server, step).map_err(stop)?;
            let Some(after) = after else { continue };
            self.steps += 1;

            let canonical = self.canonical(after);
            let is_new = self.states.insert(canonical, id);
            if is_new {
                self.check_logs(&after, server, step).map_err(stop)?;
                if self.states.len() >= self.limits.states {
                    return Err(Stop::StateLimit);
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
            self.settle_with_peers(&mut servers, server);
        }

        let promises = self.promises_after(before.promises, servers, server).map_err(violation)?;
        let after = State { servers, promises, spent };
        if after.promises != before.promises {
            self.check_new_commit(before, &after, server).map_err(violation)?;
        }
        Ok(Some(after))
    }

    /// Normalises the messages between `server` and each of its peers, so that states which no
    /// later event can tell apart become equal.
    fn settle_with_peers(&mut self, servers: &mut [LocalId; N], server: usize) {
        for other in (0..N).filter(|&other| other != server) {
            let changed = Member { number: server, local: servers[server] };
            let peer = Member { number: other, local: servers[other] };
            (servers[server], servers[other]) = self.locals.settle(changed, peer);
        }
    }
}

/// Checking the safety properties after a step of `server`. An error describes the violation.
impl<S: Server, const N: usize> Search<S, N> {
    /// Checks the server's new state against the promises made `before`, and adds its own.
    fn promises_after(
        &mut self,
        before: PromisesId,
        servers: [LocalId; N],
        server: usize,
    ) -> Result<PromisesId, String> {
        let min_term = servers.iter().map(|&id| self.locals.view(id).term).min().unwrap_or(0);
        let origin = PromiseOrigin { before, server, local: servers[server], min_term };
        self.promises.intern(origin, &self.locals)
    }

    /// Compares the servers' logs with each other, and with the committed entries.
    fn check_logs(
        &self,
        state: &State<N>,
        server: usize,
        step: LocalStep,
    ) -> Result<(), Violation> {
        let views = state.servers.map(|id| self.locals.view(id));
        let is_fixed = self.has_fixed_majority(self.locals.server(state.servers[server]));
        let checked = self.promises.get(state.promises).check(views, server, is_fixed);
        checked.map_err(|problem| Violation::new(server, step, problem))
    }

    /// Whether committed entries must be on a majority of all servers at all times. They need not
    /// be if the members can change, or if disks may be lost, which an empty list of voters means.
    fn has_fixed_majority(&self, server: &S) -> bool {
        self.limits.changes == 0 && server.voters().is_none_or(|voters| !voters.is_empty())
    }

    /// If a leader has just committed entries, checks that a majority of its current voters have
    /// them. A group without a list of voters is covered by [`check_logs`](Search::check_logs).
    fn check_new_commit(
        &self,
        before: &State<N>,
        after: &State<N>,
        server: usize,
    ) -> Result<(), String> {
        let Some(voters) = self.locals.server(after.servers[server]).voters() else {
            return Ok(());
        };
        let promises = self.promises.get(after.promises);
        let views = after.servers.map(|id| self.locals.view(id));
        if !views[server].leader
            || promises.commits_no_more_than(self.promises.get(before.promises))
        {
            return Ok(());
        }

        let voter_views: Vec<&View> = voters.into_iter().map(|voter| views[voter]).collect();
        promises.check_copies(&voter_views)
    }
}

/// The events other than messages that a run may have at least once.
fn allowed_actions(group_size: usize, event_limits: Spent) -> Vec<Input> {
    let is_allowed = |&event: &Input| {
        Spent::default().after(Cause { event, torn: None }, event_limits).is_some()
    };
    Input::all(group_size).filter(is_allowed).collect()
}

/// Stores the servers and their messages in `locals`, and returns the state that they form.
fn initial_state<S: Server, const N: usize>(
    servers: Vec<S>,
    in_flight: Vec<InFlight<S::Message>>,
    locals: &mut Locals<S, N>,
) -> State<N> {
    let mut ids = [0; N];
    for (id, server) in ids.iter_mut().zip(servers) {
        *id = locals.add_initial_server(server);
    }
    for InFlight { from, to, message } in in_flight {
        ids[from] = locals.with_initial_message(ids[from], to, message);
    }
    State { servers: ids, promises: INITIAL_PROMISES, spent: Spent::default() }
}
