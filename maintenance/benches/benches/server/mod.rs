//! The key/value server that several benchmarks measure.

use kvraft::versioned::{KvServer, Options};
use tester::parts::Hosted;
use tester::{ServerSetup, hosted};

/// Starts a server that takes snapshots at 1,000 bytes of Raft state.
pub fn start(setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers, me, persister, max_raft_state: Some(1000), tuning };
    let server = KvServer::start(options).expect("an empty disk");
    vec![hosted(server.services(), move || server.kill())]
}
