//! How long a group may take to recover, as a function of its environment.
//!
//! The runs span orders of magnitude in disk and link speed, so no fixed bound would suit them all.
//! The *oracle* is the test framework's liveness check, which enforces the first of these bounds.

use std::time::Duration;

use tester::nemesis::Schedule;
use tester::oracle::Budgets;

use crate::environment::{Environment, SECOND};

/// The time within which a healthy majority must answer a write. It covers an election, a clerk's
/// attempt at the old leader, its search for the new one, and the wait behind that one's backlog.
/// The oracle adds its usual allowance for each fault.
pub(crate) fn recovery_time(environment: &Environment) -> Duration {
    let election = SECOND;
    let search = 2 * environment.latency * environment.servers() as u32;
    let attempt = environment.timeout + environment.commit_time() + environment.highest_cost();
    election + search + 2 * attempt
}

/// The time within which a new leader must answer a new request, after the [`recovery_time`]. It
/// may have admitted costly ones before it knew their cost, and clients first end their open calls.
pub(crate) fn backlog_time(environment: &Environment) -> Duration {
    const ADMITTED_AT_FIRST: u32 = 64;

    let backlog = ADMITTED_AT_FIRST * environment.highest_cost();
    backlog + environment.deadline + recovery_time(environment)
}

/// The oracle's limits for RPCs and memory are meant for the labs' light loads, so they are lifted.
pub(crate) fn budgets(environment: &Environment, schedule: &Schedule) -> Budgets {
    const LIFTED: u64 = 1 << 40;
    let mut budgets = Budgets::of(schedule);
    budgets.serve_within = recovery_time(environment);
    budgets.calls = LIFTED;
    budgets.bytes = LIFTED;
    budgets.tasks = LIFTED;
    budgets.open_calls = LIFTED;
    budgets.open_bytes = LIFTED;
    budgets.log_bytes = LIFTED;
    budgets
}

/// The time within which a server must catch up while writes take the share `busy` of its link. It
/// needs the state and the log since. The leader may compact its log meanwhile, and start over.
pub(crate) fn catch_up_time(environment: &Environment, busy: f64) -> Duration {
    let missing_bytes = environment.state_bytes + environment.max_log_bytes;
    recovery_time(environment) + 2 * environment.transfer_time(missing_bytes, busy)
}

/// The time within which a move must end. Six shards take 22 requests in the groups' logs, each of
/// which commits behind a timeout of other work, and about as many other calls. Half of the state
/// moves, over a link that it shares with the clients.
pub(crate) fn move_time(environment: &Environment) -> Duration {
    const LOGGED_REQUESTS: u32 = 22;
    const CLIENTS_SHARE_OF_LINK: f64 = 0.5;

    let round_trip = 2 * environment.latency;
    let per_request = environment.timeout + environment.commit_time() + 2 * round_trip;
    let transfer = environment.transfer_time(environment.state_bytes / 2, CLIENTS_SHARE_OF_LINK);
    LOGGED_REQUESTS * per_request + transfer
}
