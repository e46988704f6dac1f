//! Random runs of a group of cores. Messages are lost, repeated and reordered, and servers crash at
//! the worst moments. After every step the five properties of the paper's Figure 3 are checked.
//!
//! One seed determines a whole run. A failure prints its seed.
//! `LAB_SEED=n cargo test -p raft --test safety` runs only this seed, and `LAB_SEEDS=n` runs
//! the first n seeds.
//!
//! The tests are in `random_orders`. Each plays runs of a `world` with a `network`, under
//! `conditions` that say how frequent each fault is. `figure3_properties` is the checker.

#![forbid(unsafe_code)]
#![allow(unreachable_pub, reason = "the files of this test program share their helpers")]

mod conditions;
#[path = "../figure2/disk.rs"]
mod disk;
mod figure3_properties;
mod network;
mod random;
mod random_orders;
mod server;
mod world;
