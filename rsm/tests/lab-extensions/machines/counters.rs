//! A service that counts the requests of each client, and has trouble with restoring snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use rsm::exactly_once::Service;
use rsm::{RestoreError, Snapshot, StateMachine};

/// What happens when one server restores a snapshot.
#[derive(Clone, Copy)]
pub enum Restoring {
    Works,
    Takes(Duration),
    Fails,
}

pub struct Counters {
    by_client: BTreeMap<usize, u64>,
    restoring: Restoring,
}

impl Counters {
    pub fn new(restoring: Restoring) -> Counters {
        Counters { by_client: BTreeMap::new(), restoring }
    }
}

impl StateMachine for Counters {
    /// The number of the client.
    type Request = usize;
    /// How many requests that client has sent.
    type Reply = u64;

    fn do_op(&mut self, client: usize) -> u64 {
        let count = self.by_client.entry(client).or_default();
        *count += 1;
        *count
    }
}

impl Snapshot for Counters {
    fn snapshot(&self) -> Vec<u8> {
        labgob::encode(&self.by_client).unwrap()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let by_client: BTreeMap<usize, u64> = labgob::decode(snapshot)?;
        match self.restoring {
            // Every start restores the initial state.
            _ if by_client.is_empty() => {}
            Restoring::Works => {}
            Restoring::Takes(time) => labrt::sleep(time),
            Restoring::Fails => return Err(RestoreError { reason: "it is broken".to_owned() }),
        }
        self.by_client = by_client;
        Ok(())
    }
}

impl Service for Counters {
    const NAME: &'static str = "Counters";
}
