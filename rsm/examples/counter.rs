//! A counter on three servers: `cargo run --profile test -p rsm --example counter`.
//!
//! The example runs in the simulator, so it takes no time and always prints the same lines. Call
//! `run_group` directly, and the same code runs on threads.

use std::time::Duration;

use labrpc::Group;
use rsm::{Options, Rsm, StateMachine};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The replicated state. Deriving serde's traits is all that snapshots need.
#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Request = u64; // the amount to add
    type Reply = u64; // the new total

    fn do_op(&mut self, amount: u64) -> u64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }
}

fn main() -> Result<()> {
    labrt::sim::run(labrt::sim::Config::new(1), run_group)
        .result
        .map_err(|error| error.to_string())?
}

/// Starts three servers, submits one request to each, and prints their states.
fn run_group() -> Result<()> {
    let group = Group::new(3); // a network, and three disks that are declared new
    let mut servers = Vec::new();
    for host in group.hosts() {
        let options = Options {
            peers: host.peers(),
            me: host.index(),
            persister: host.disk(),
            max_raft_state: Some(1000), // bytes of log, after which a snapshot is taken
            tuning: Default::default(),
        };
        let rsm = Rsm::start(options, Counter::default())?;
        host.serve([rsm.raft().service()]);
        servers.push(rsm);
    }
    labrt::sleep(Duration::from_secs(1)); // they elect a leader

    // Only the leader accepts a request. In a real service, a clerk does this search.
    for (me, rsm) in servers.iter().enumerate() {
        match rsm.submit(5) {
            Ok(total) => println!("S{me} adds 5, and the total is {total}"),
            Err(error) => println!("S{me} refuses: {error}"),
        }
    }

    labrt::sleep(Duration::from_secs(1)); // the followers learn that the request is committed
    for (me, rsm) in servers.iter().enumerate() {
        println!("S{me} has the total {}", rsm.with_machine(|counter| counter.0));
    }
    Ok(())
}
