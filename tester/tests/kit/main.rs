//! Tests of the test kit itself, with a service that is as small as possible.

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
mod skips;
mod statistics;
