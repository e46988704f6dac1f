//! A machine in which clients compete for keys, and which shows every request to a [`Witness`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use rsm::{RestoreError, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};

use crate::witness::{CallId, Witness};

/// Takes a key, unless another request has taken it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Claim {
    pub id: CallId,
    pub key: u64,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub has_won: bool,
    /// The number of requests that the machine had executed before.
    pub position: usize,
}

/// What a test can change and see without the machine's lock.
#[derive(Default)]
pub struct Controls {
    /// For how many microseconds the machine sleeps in each request.
    pub request_micros: AtomicU64,
    pub fails_to_restore: AtomicBool,
    pub saves_copies: AtomicBool,
    /// The number of requests that the machine has executed itself.
    pub executed: AtomicUsize,
}

#[derive(Clone)]
pub struct Store {
    /// The request that has won each key.
    pub winners: BTreeMap<u64, CallId>,
    /// The number of requests that have led to this state.
    pub count: usize,
    /// Set by a `restore` that fails.
    pub is_half_changed: bool,
    controls: Arc<Controls>,
    witness: Arc<Witness>,
}

impl Store {
    pub fn new(controls: Arc<Controls>, witness: Arc<Witness>) -> Store {
        Store { winners: BTreeMap::new(), count: 0, is_half_changed: false, controls, witness }
    }
}

impl StateMachine for Store {
    type Request = Claim;
    type Reply = Outcome;

    fn do_op(&mut self, claim: Claim) -> Outcome {
        let position = self.count;
        self.witness.record_execution(position, claim.id);
        self.count += 1;

        self.controls.executed.fetch_add(1, SeqCst);
        let micros = self.controls.request_micros.load(SeqCst);
        if micros > 0 {
            labrt::sleep(Duration::from_micros(micros));
        }

        let winner = *self.winners.entry(claim.key).or_insert(claim.id);
        Outcome { has_won: winner == claim.id, position }
    }

    fn copy_to_save(&self) -> Option<Store> {
        self.controls.saves_copies.load(SeqCst).then(|| self.clone())
    }
}

impl Snapshot for Store {
    fn snapshot(&self) -> Vec<u8> {
        (self.count, self.winners.clone()).snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        if self.controls.fails_to_restore.load(SeqCst) {
            self.is_half_changed = true;
            return Err(RestoreError { reason: "the test has asked for this".to_owned() });
        }
        (self.count, self.winners) = labgob::decode(snapshot)?;
        Ok(())
    }
}
