//! Tests of the test framework itself. Most of them run a small test, and inspect its outcome.
//! `support` has the ways to do that, and `service` the minimal services that those tests use.

mod annotations;
mod append;
mod cluster;
mod connectivity;
mod course_lines;
mod escaping;
mod failure;
mod findings;
mod harness;
mod history;
mod kv;
mod lives;
mod nemesis;
mod oracle;
mod page;
mod planted;
mod runs;
mod service;
mod sharded;
mod skips;
mod stalls;
mod statistics;
mod support;
