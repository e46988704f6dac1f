//! Runs a replicated service as a process. The `main` function of a service is one call of
//! [`main`]:
//!
//! ```text
//!   service serve --id 1 --cluster 1=…,2=…,3=… --data DIR     one server, until a signal comes
//!   service member --cluster 1=…,2=…,3=… replace 3 4=…        changes the members while they serve
//!   service call --cluster 1=…,2=…,3=… '{"Add": …}'           one request, written as JSON
//! ```
//!
//! [`run`] executes the same command lines without a process of their own. In a simulation, their
//! folders and connections are simulated ([`labrt::files`], [`labrt::net`]).
//!
//! A server with its own protocols, such as `kvd`, calls [`open`], [`watch()`] and [`finish`]:
//!
//! ```text
//!   config, logs ─▶ open ─▶ data folder (wal), connections to the others (wire), one port
//!                            └──────────── rsm::Options ────────────┘
//! ```
//!
//! A server whose folder does not fit its options or the other servers takes no part
//! ([`identity`]). docs/CLUSTER.md describes certificates and the other options.
#![forbid(unsafe_code)]

mod address;
pub mod advice;
pub mod certs;
pub mod changes;
pub mod config;
mod exit;
mod ground;
pub mod group;
pub mod identity;
pub mod join;
pub mod logs;
pub mod member_command;
mod members;
mod monitor;
mod peer;
mod process;
mod queries;
mod recording;
mod report;
mod service;
mod watch;

pub use exit::{Exit, exit_code, text_of};
pub use ground::{Ground, Site, listen, open, open_site, open_with};
pub use process::{Process, end_at_panics, prepare_process};
pub use queries::{main_timed, main_with_queries};
pub use report::has_room;
pub use service::{main, main_from, main_with, run};
pub use watch::{finish, watch};
