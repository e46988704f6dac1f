//! Reconstructs the run that has led to a violation.
//!
//! To save memory, the search stores only each state's parent, and not the step between them. The
//! stored states may also be renamings of those in the real run. So the run is executed again from
//! the start, each time taking the step whose result has the next stored state as its canonical
//! form.

use super::{INITIAL_STATE, Search, State, StateId, Violation};
use crate::locals::CoreId;
use crate::replay::Replay;
use crate::server::Server;
use crate::trace::Trace;

impl<S: Server, const N: usize> Search<S, N> {
    /// Returns the violated property and a run that violates it, which leads to the state `last`
    /// and takes one more step.
    pub(super) fn counterexample(&mut self, last: StateId) -> (String, Trace<S::Message>) {
        let mut state = self.states.get(INITIAL_STATE);
        let cores = state.servers.map(|id| self.locals.core(id));
        let mut replay = Replay::new(cores, &self.locals.initial_messages);
        for goal in self.states.path_to(last) {
            state = self.replay_step(&state, goal, &mut replay);
        }

        let (Violation { server, failure }, core) = self.find_violation(&state);
        replay.step(server, failure.cause, core, &mut self.locals);
        (failure.problem, replay.trace(&self.locals))
    }

    /// Adds a step from `state` to some renaming of `goal` to the replay, and returns its result.
    fn replay_step(
        &mut self,
        state: &State<N>,
        goal: State<N>,
        replay: &mut Replay<N>,
    ) -> State<N> {
        for (server, step) in self.steps_from(state.servers).unwrap_or_default() {
            if let Ok(Some(after)) = self.successor(state, server, step)
                && self.canonical(after) == goal
            {
                replay.step(server, step.cause, Some(self.locals.core(step.to)), &mut self.locals);
                return after;
            }
        }
        panic!("one step leads from a state to the next");
    }

    /// Finds a step from `state` that breaks a property. Also returns the server after that step,
    /// unless the server itself has failed in it.
    fn find_violation(&mut self, state: &State<N>) -> (Violation, Option<CoreId>) {
        let steps = match self.steps_from(state.servers) {
            Ok(steps) => steps,
            Err(violation) => return (violation, None),
        };

        for (server, step) in steps {
            let checked = match self.successor(state, server, step) {
                Ok(Some(after)) => self.check_logs(&after, server, step),
                Ok(None) => continue,
                Err(violation) => Err(violation),
            };
            if let Err(violation) = checked {
                return (violation, Some(self.locals.core(step.to)));
            }
        }
        panic!("a step from this state breaks a property");
    }
}
