//! A counter without sessions, inside whose methods a test can run its own code: to panic, to wait,
//! or to act on a server at an awkward moment.

use std::sync::{Arc, OnceLock};

use rsm::{RestoreError, Snapshot, StateMachine};

/// The smallest request.
pub const INCREMENT: Vec<u8> = Vec::new();

/// Gets the count from before the method. Only a restore may fail.
type Action = dyn Fn(u64) -> Result<(), RestoreError> + Send + Sync;

/// The place for an action, which is empty at first. Clones share it.
#[derive(Clone, Default)]
pub struct Hook(Arc<OnceLock<Box<Action>>>);

impl Hook {
    pub fn set(&self, action: impl Fn(u64) -> Result<(), RestoreError> + Send + Sync + 'static) {
        assert!(self.0.set(Box::new(action)).is_ok(), "the hook has an action already");
    }

    fn run(&self, count: u64) -> Result<(), RestoreError> {
        self.0.get().map_or(Ok(()), |action| action(count))
    }
}

#[derive(Clone, Default)]
pub struct Scripted {
    pub count: u64,
    /// How many snapshots this machine has restored.
    pub restores: usize,
    /// Whether snapshots are written in the background, from a copy.
    pub is_saved_from_copies: bool,
    pub in_do_op: Hook,
    pub in_snapshot: Hook,
    pub in_first_restore: Hook,
}

impl StateMachine for Scripted {
    /// Adds one to the count. The bytes only make the request larger.
    type Request = Vec<u8>;
    /// The new count.
    type Reply = u64;

    fn do_op(&mut self, _padding: Vec<u8>) -> u64 {
        self.in_do_op.run(self.count).unwrap();
        self.count += 1;
        self.count
    }

    fn copy_to_save(&self) -> Option<Scripted> {
        self.is_saved_from_copies.then(|| self.clone())
    }
}

impl Snapshot for Scripted {
    fn snapshot(&self) -> Vec<u8> {
        self.in_snapshot.run(self.count).unwrap();
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        std::mem::take(&mut self.in_first_restore).run(self.count)?;
        self.restores += 1;
        self.count.restore(snapshot)
    }
}
