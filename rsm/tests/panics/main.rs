//! A panic in each place at which raft, rsm and labrpc run a user's code, on threads.
//!
//! Code that serves a single call costs only that call. Any other panic stops the server. Either
//! way, the log names its origin. The tests are a program of their own, because they need its
//! logger. Those in `lab-extensions/fail_stop.rs` add what callers and other servers then see.
//!
//! | module | a panic in | costs |
//! |---|---|---|
//! | `rpcs` | handlers, callbacks and messages of labrpc | one call |
//! | `calls` | callbacks, reads, requests and replies of raft and rsm | one call |
//! | `served` | reads and answers of `serve` and `serve_read` | one call |
//! | `queries` | queries, and the values of services with sessions | one call |
//! | `machines` | the machine's own methods | the server |
//! | `equipment` | a transport, a medium or a directory | the server |
//!
//! `logs` has other tests that read the log.

mod calls;
mod equipment;
mod fragile;
mod logs;
mod machines;
mod queries;
mod rpcs;
mod served;
mod support;
