//! Three servers agree on a log, although their leader crashes:
//! `cargo run --profile test -p raft --example agreement`.
//!
//! The example runs in the simulator, so it takes no time and always prints the same lines. Call
//! `run_group` directly, and the same code runs on threads.

use std::time::Duration;

use labrpc::Group;
use labrt::channel::Receiver;
use labrt::sim;
use raft::{ApplyMsg, Options, Raft, Tuning};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const SEED: u64 = 1;

/// Enough time for several elections, in case the vote is split.
const ELECTION_WAIT: Duration = Duration::from_secs(2);

/// Enough time for every running server to apply a command.
const APPLY_WAIT: Duration = Duration::from_secs(1);

fn main() -> Result<()> {
    let run = sim::run(sim::Config::new(SEED), run_group);
    run.result.map_err(|error| error.to_string())?
}

/// Commits two commands, and crashes the leader after each.
fn run_group() -> Result<()> {
    // A group provides a network, and for each server a disk that is declared new.
    let group = Group::new(3);
    let mut servers = Vec::new();
    for host in group.hosts() {
        let me = host.index();
        let options =
            Options { peers: host.peers(), me, persister: host.disk(), tuning: Tuning::default() };
        let (raft, applied) = Raft::start(options)?;
        host.serve([raft.service()]);
        servers.push(raft);
        labrt::spawn(move || print_commands(me, &applied));
    }

    for command in ["x = 1", "y = 2"] {
        labrt::sleep(ELECTION_WAIT);
        let leader = servers.iter().position(|raft| raft.state().is_leader());
        let leader = leader.ok_or("there is no leader")?;

        let proposed = servers[leader].propose(command)?;
        println!("S{leader} leads term {}, and proposes {command}", proposed.term.get());
        labrt::sleep(APPLY_WAIT);

        servers[leader].kill();
        println!("S{leader} crashes");
    }
    Ok(())
}

/// Stands in for a service, which would execute the committed commands. Returns when Raft stops,
/// because that closes the channel.
fn print_commands(me: usize, applied: &Receiver<ApplyMsg>) {
    while let Ok(ApplyMsg::Command { index, command, .. }) = applied.recv() {
        println!("  S{me} applies entry {index}: {}", String::from_utf8_lossy(&command));
    }
}
