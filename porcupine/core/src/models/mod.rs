//! Ready-made models. [`Keyed`] turns any of them into many independent objects, one per key.
//!
//! For an object of your own, implement [`Model`](crate::Model), or
//! [`NondeterministicModel`](crate::NondeterministicModel) if it may answer in several ways. Both
//! have an example.

pub mod append_kv;
pub mod bank;
mod clusters;
pub mod counter;
pub mod keyed;
pub mod lease;
pub mod list_append;
pub mod lock;
pub mod multi_register;
pub mod mutex;
pub mod priority_queue;
pub mod queue;
pub mod reentrant;
pub mod register;
pub mod set;
mod transaction;
pub mod versioned_kv;

pub use append_kv::AppendKv;
pub use bank::Bank;
pub use counter::Counter;
pub use keyed::Keyed;
pub use lease::Lease;
pub use list_append::ListAppend;
pub use lock::Lock;
pub use multi_register::MultiRegister;
pub use mutex::Mutex;
pub use priority_queue::PriorityQueue;
pub use queue::Queue;
pub use reentrant::ReentrantLock;
pub use register::Register;
pub use set::Set;
pub use versioned_kv::VersionedKv;
