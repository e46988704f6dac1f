//! A service with slow requests gets three times as many as it can execute, first with the default
//! timeouts and then with those that docs/services/overload.md works out.
//!
//! Run it with `cargo run --profile test -p rsm --example overload`. It runs in the simulator, so
//! its ten minutes take seconds.

use std::time::Duration;

use rsm::exactly_once::{Clerk, Server, Service};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Ten calls a second, for five minutes.
const CALLS: u32 = 3000;
const CALL_INTERVAL: Duration = Duration::from_millis(100);

struct Timeouts {
    /// How long a server waits for a majority to store a request.
    server: Duration,
    /// How long a clerk waits for one server, before it asks the next.
    clerk: Duration,
    /// How long a whole call may take, with all its retries.
    deadline: Duration,
}

/// A state machine that counts its requests. Each names the time that it takes to execute.
#[derive(Default, Serialize, Deserialize)]
struct Planner {
    executed: u32,
}

impl rsm::StateMachine for Planner {
    type Request = Duration;
    type Reply = ();

    fn do_op(&mut self, cost: Duration) {
        labrt::sleep(cost); // stands for computing, which takes no time in the simulator
        self.executed += 1;
    }
}

impl Service for Planner {
    const NAME: &'static str = "Planner";
}

fn main() -> Result<()> {
    // Otherwise every clerk that waits for 3 s would print a warning.
    log::set_max_level(log::LevelFilter::Error);

    let seconds = Duration::from_secs;
    let defaults = Timeouts { server: seconds(1), clerk: seconds(2), deadline: seconds(5) };
    let worked_out = Timeouts { server: seconds(10), clerk: seconds(20), deadline: seconds(30) };

    for timeouts in [defaults, worked_out] {
        let Timeouts { server, clerk, deadline } = timeouts;
        println!("server {server:?}, clerk {clerk:?}, deadline {deadline:?}:");
        let config = labrt::sim::Config::new(1).time_limit(Duration::from_mins(10));
        let run = labrt::sim::run(config, move || overload(&timeouts));
        run.result.map_err(|error| error.to_string())??;
    }
    Ok(())
}

/// Starts three servers, makes all calls, and prints what has become of them.
fn overload(timeouts: &Timeouts) -> Result<()> {
    let group = labrpc::Group::new(3);
    let mut servers = Vec::new();
    for host in group.hosts() {
        let options = rsm::Options {
            peers: host.peers(),
            me: host.index(),
            persister: host.disk(),
            max_raft_state: None,
            tuning: Default::default(),
        };
        let server = Server::start(options, Planner::default())?;
        server.rsm().set_timeout(timeouts.server);
        host.serve(server.services());
        servers.push(server);
    }

    // Each call comes from a new client, which does not wait for the earlier ones.
    let mut calls = Vec::new();
    for number in 0..CALLS {
        let cost = Duration::from_millis(if number % 10 == 0 { 2000 } else { 100 });
        let clerk = Clerk::<Planner>::new(group.ends())?.with_timeout(timeouts.clerk);
        let deadline = timeouts.deadline;
        calls.push(labrt::spawn(move || clerk.call_within(deadline, cost)));
        labrt::sleep(CALL_INTERVAL);
    }

    let outcomes = calls.into_iter().map(|call| call.join());
    let answered = outcomes.filter(|outcome| matches!(outcome, Ok(Ok(())))).count();
    let executed = servers[0].rsm().with_machine(|state| state.machine().executed);
    println!("  of {CALLS} calls, {executed} were executed and {answered} were answered in time");
    Ok(())
}
