//! Clusters, faults, histories and checks for the tests of the labs.
//!
//! A lab test in a few lines:
//!
//! ```
//! use labrpc::{Method, Service};
//! use tester::{Cluster, ClusterOptions, ServerName, hosted, lab_test};
//!
//! enum Echo {}
//! impl Method for Echo {
//!     const SERVICE: &'static str = "Echo";
//!     const METHOD: &'static str = "Say";
//!     type Args = String;
//!     type Reply = String;
//! }
//!
//! # fn main() {
//! // in a `#[test] fn echo_answers()`
//! lab_test!(|| {
//!     let cluster = Cluster::new(ClusterOptions::new(1), |_setup| {
//!         let service = Service::new("Echo").method::<Echo>(|said: String| said + "!");
//!         vec![hosted([service], || {})]
//!     });
//!     cluster.begin("Test: echo");
//!     let answer = cluster.make_client().call::<Echo>(ServerName::new(0, 0), &"hello".to_owned());
//!     assert_eq!(answer.unwrap(), "hello!");
//!     cluster.end();
//! });
//! # }
//! ```
//!
//! When the test has ended, it prints its lines together:
//!
//! ```text
//! Test: echo (reliable network)...
//!   ... Passed --  time  0.0s #peers 1 #RPCs     1 #Ops    0 (virtual; 0.000s wall)
//! ```
//!
//! The crate `runner` runs the body and reports the result. This crate re-exports the parts of
//! `runner` that tests need.
//!
//! # Files
//!
//! ```text
//!   cluster.rs     network, groups and clients of one test; statistics; the end
//!   options.rs     the settings of a cluster
//!   group.rs       servers of one group: start, shut down, crash, connect, partition
//!   server.rs      the parts of a server, and one life of it
//!   disk.rs        the disk of a server, and its content after a crash
//!   client.rs      client ends for one clerk
//!   annotations.rs faults and checks on a time line
//!   findings.rs    broken rules, hints and configurations, for the report and the page
//!   stalls.rs      long delays for the tasks of one crate
//!   checks.rs      passes the service's view of its Raft to the crate raftcheck
//!   inside.rs      the log and the indexes of a learner's Raft, in the second run of a failure
//!   invariants.rs  passes the steps of our Raft to the crate raftcheck
//!   wire.rs        finds messages that leave before their state is saved
//!   nemesis/       fault schedules, generated from a seed
//!   oracle/        limits for waiting times and resources during faults
//!   twins.rs       compares a service with one that restarts from its snapshots
//!   history.rs     recorded operations of any service, and the verdict on them
//!   kv/            recorded clerks and workloads of key/value services, and the verdict on them
//! ```
//!
//! # Rules
//! - A verdict is pass, fail or inconclusive; inconclusive is never a pass.
//! - Recording a run never waits and uses no random numbers, so the run takes the same path with
//!   and without it.
//! - Misuse by a test (a server that does not exist, or one that is started twice) fails this test
//!   with a message.
//!
//! # Left out on purpose
//! Checks of Raft's behaviour, which are in the tests of raft, and pages of histories, which
//! porcupine renders.
#![forbid(unsafe_code)]

mod activity;
mod annotations;
mod checks;
mod client;
mod cluster;
mod disk;
mod findings;
mod group;
mod history;
mod inside;
mod invariants;
pub mod kv;
mod must;
pub mod nemesis;
mod options;
pub mod oracle;
mod randstring;
mod report;
mod server;
mod stalls;
mod twins;
mod waits;
mod wire;

pub use annotations::{Annotation, Annotations, CHECKER_ROW, FAULT_ROW, Kind, TEST_ROW};
pub use checks::ServiceChecks;
pub use client::Client;
pub use cluster::{Cluster, GROUP_0};
pub use disk::DiskKind;
pub use findings::Findings;
pub use group::Group;
pub use history::History;
pub use options::ClusterOptions;
pub use randstring::randstring;
pub use report::Lines;
pub use runner::{
    Backend, Finding, Outcome, TIME_LIMIT, TestOptions, Verdict, fatal, inconclusive, lab_test,
    run, run_time, spawn,
};
pub use server::{Hosted, ParseServerNameError, ServerName, ServerSetup, Starter, hosted};
pub use stalls::{Stalling, stall_tasks};
pub use twins::check_snapshots;
pub use waits::Waiting;
