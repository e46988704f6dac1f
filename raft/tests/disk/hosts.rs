//! Starts servers on the hosts of a `labrpc::Group`, for the tests in `new_servers` and `owners`.

use std::time::Duration;

use labrpc::{Group, Host};
use labrt::{Persister, sleep};
use raft::{Error, Options, Raft, Tuning};

/// Which server is started, in a group of which size.
#[derive(Clone, Copy)]
pub struct Identity {
    pub me: usize,
    pub group_size: usize,
}

/// Starts a server whose peers never answer.
pub fn try_start(Identity { me, group_size }: Identity, disk: &Persister) -> Result<Raft, Error> {
    let peers = Group::new(group_size).ends();
    let options = Options { peers, me, persister: disk.clone(), tuning: Tuning::default() };
    let (raft, _applied) = Raft::start(options)?;
    Ok(raft)
}

/// Starts the server of `host` with this disk, and lets it answer its peers.
pub fn start_on(host: &Host, persister: Persister) -> Raft {
    let peers = host.peers();
    let me = host.index();
    let tuning = Tuning::default();
    let (raft, _) = Raft::start(Options { peers, me, persister, tuning }).unwrap();
    host.serve([raft.service()]);
    raft
}

/// Starts the server of `host` with the host's own disk.
pub fn start(host: &Host) -> Raft {
    start_on(host, host.disk())
}

/// Proposes to all servers until one commits an entry. Returns its position in `servers`, or `None`
/// if the group is stalled.
pub fn try_commit(servers: &[Raft]) -> Option<usize> {
    const TIMEOUT_MS: u64 = 10_000;
    const ATTEMPT_MS: u64 = 50;

    for _ in 0..TIMEOUT_MS / ATTEMPT_MS {
        let proposals: Vec<_> = servers.iter().map(|raft| raft.propose("x").ok()).collect();
        sleep(Duration::from_millis(ATTEMPT_MS));
        for (position, (raft, proposal)) in servers.iter().zip(proposals).enumerate() {
            if let Some(proposal) = proposal
                && raft.inspect(|node| node.commit() >= proposal.index)
            {
                return Some(position);
            }
        }
    }
    None
}
