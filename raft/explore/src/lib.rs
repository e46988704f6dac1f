//! A model checker for Raft, which visits **every** run of a small group.
//!
//! Tests under random seeds find most bugs quickly, but they prove nothing about the runs that they
//! did not try. This crate tries every order of deliveries, losses, duplicates, timeouts and
//! crashes, up to a given number of elections, commands and crashes. It either proves that no such
//! run violates safety, or returns a counterexample with the fewest changes to the servers' states.
//!
//! ```text
//!   servers as values ──▶ locals: each state of one server once, with the effect of each event
//!                            │
//!                            ▼
//!                         search: states of the group, breadth first ──▶ invariants (Figure 3)
//!                            │
//!                            ▼
//!                         complete, or a short trace to a violation
//! ```
//!
//! To keep the search small, states are merged if no later event can distinguish them, or if they
//! differ only in how the servers are numbered ([`Limits::forget`]).
//!
//! # Where to start
//! - A [`Plan`] checks this project's Raft, with any combination of its rules and faults.
//!   [`explore_conflicts`] checks it from logs that conflict.
//! - [`explore`] checks any implementation of the [`Server`] trait, for one to five servers.
//! - [`Limits`] bounds the search, and [`Outcome`] is its result. A counterexample is a [`Trace`].
//!
//! # The faults that are covered
//! - A message may arrive late, out of order, any number of times, or never. Losses and duplicates
//!   therefore need no limit.
//! - A server may crash between any two steps, between the two writes of a save, and after any part
//!   of the entries in the second. It restarts from its disk, which holds only what was saved.
//! - A server may lose its disk, except in the cases that [`Limitation`] names.
//! - A timer may fire at any moment. There is no other notion of time.
//!
//! # Left out on purpose
//! The search covers neither reads nor liveness, so a run that makes no progress is not a
//! violation. Each save ends before the server's next step, so saves never share a write.

#![forbid(unsafe_code)]

mod action;
mod core;
mod disk;
mod forgotten_vote;
mod groups;
mod interner;
mod invariants;
mod limits;
mod locals;
mod lost_disk;
mod members;
mod message;
mod plan;
mod renaming;
mod replay;
mod script;
mod search;
mod server;
mod spent;
mod start;
mod states;
mod trace;

pub use action::Action;
pub use core::CoreServer;
pub use forgotten_vote::{Coverage, TimedMessage, explore_forgotten_vote};
pub use limits::{Limits, Outcome, Progress};
pub use lost_disk::Limitation;
pub use message::CoreMessage;
pub use plan::{Plan, switches};
pub use script::script_of_conflicts;
pub use server::{Entry, Event, Server, View};
pub use start::Start;
#[doc(hidden)] // for `lab explore`
pub use states::States;
pub use trace::{Happened, Step, Trace};

use search::Search;
use spent::Spent;

/// A group that cannot be explored.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The search supports groups of one to five servers.
    #[error("a group of {0} servers cannot be explored: use 1 to 5 servers")]
    Size(usize),
    /// A server breaks a property before anything happens.
    #[error("the initial state of the group is invalid: {0}")]
    Start(String),
}

/// Visits all runs of a group. Calls `report` each time all runs of one length have been visited.
///
/// # Errors
/// See [`Error`].
pub fn explore<S: Server>(
    servers: Vec<S>,
    limits: &Limits,
    report: &mut dyn FnMut(Progress),
) -> Result<Outcome<S::Message>, Error> {
    explore_within(servers, limits, Spent::limits(limits), report)
}

/// [`explore`] with limits on the kinds of events that [`Limits`] lacks, too.
fn explore_within<S: Server>(
    servers: Vec<S>,
    limits: &Limits,
    events: Spent,
    report: &mut dyn FnMut(Progress),
) -> Result<Outcome<S::Message>, Error> {
    let run = match servers.len() {
        1 => run::<S, 1>,
        2 => run::<S, 2>,
        3 => run::<S, 3>,
        4 => run::<S, 4>,
        5 => run::<S, 5>,
        size => return Err(Error::Size(size)),
    };
    Ok(run(servers, limits, events, report))
}

/// [`explore`] for three servers of our own Raft whose logs conflict at the start
/// ([`CoreServer::conflicting`]). The search is compiled with this crate, so it is as fast as the
/// profile of this crate allows.
///
/// # Errors
/// See [`Error`].
pub fn explore_conflicts(
    limits: &Limits,
    report: &mut dyn FnMut(Progress),
) -> Result<Outcome<CoreMessage>, Error> {
    let group = CoreServer::conflicting().map_err(|error| Error::Start(error.to_string()))?;
    explore(group, limits, report)
}

/// The size of the group is a constant here, so that a state is an array and needs no allocation.
fn run<S: Server, const N: usize>(
    servers: Vec<S>,
    limits: &Limits,
    events: Spent,
    report: &mut dyn FnMut(Progress),
) -> Outcome<S::Message> {
    Search::<S, N>::new(servers, Vec::new(), limits, events).run(report)
}
