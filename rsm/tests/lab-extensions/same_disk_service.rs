//! Fits any service on rsm into the scenario that [restarts servers](crate::same_disk) on the same
//! disks. The tests of kvraft and shardkv share this file.

use labrpc::{Group, Host, Service};
use raft::Raft;
use rsm::{Options, Rsm, StateMachine};

use crate::same_disk::{Client, MAX_RAFT_STATE, Replica};

/// One server of a service on rsm.
pub trait RsmServer: Sized {
    type Machine: StateMachine;

    /// Starts the server, and returns it with its RPC services.
    fn start_with(options: Options) -> Result<(Self, [Service; 2]), rsm::Error>;

    fn replicated(&self) -> &Rsm<Self::Machine>;

    /// See [`Replica::clients`].
    fn new_clients(group: &Group, count: usize) -> Vec<Client>;
}

impl<S: RsmServer> Replica for S {
    fn start_on(host: &Host) -> Result<S, String> {
        let options = Options {
            peers: host.peers(),
            me: host.index(),
            persister: host.disk(),
            max_raft_state: Some(MAX_RAFT_STATE),
            tuning: Default::default(),
        };
        let (server, services) = S::start_with(options).map_err(|error| error.to_string())?;
        host.serve(services);
        Ok(server)
    }

    fn clients(group: &Group, count: usize) -> Vec<Client> {
        S::new_clients(group, count)
    }

    fn raft(&self) -> &Raft {
        self.replicated().raft()
    }

    fn kill(&self) {
        self.replicated().kill();
    }

    fn shut_down(&self) {
        self.replicated().shutdown();
    }

    fn state(&self) -> Vec<u8> {
        self.replicated().with_machine(rsm::Snapshot::snapshot)
    }
}
