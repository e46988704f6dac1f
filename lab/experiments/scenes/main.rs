//! The scenes of the experiments: short scripts in which Alice and Bob use the key `x` while
//! servers crash and links fail. Each is a test with the name of its experiment.
//!
//! A scene runs with and without the wrong design. It dictates the faults and who times out, but
//! every result in its story is observed: who wins an election, what a server stores, what a client
//! is told. It ends by checking whether a client was harmed.
//!
//! This package is not a member of the workspace, because it needs the model solutions and the
//! functions in `hooks/`. `make experiment` compiles it in its copy of them.

mod classic;
mod elections;
mod faults;
mod logs;
mod narration;
mod person;
mod raft;
mod readme;
mod service;
mod shards;
mod snapshots;
mod stage;
mod story;
