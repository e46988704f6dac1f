//! Tests of the checker's public API: every verdict is compared with a brute-force reference, and
//! special cases are covered.

mod answered;
mod brute;
mod budget;
mod explanation;
mod families;
mod long_histories;
mod malformed;
mod many_open;
mod models;
mod nondeterministic;
mod objects;
mod online;
mod progress;
mod properties;
mod random;
mod reference;
mod sequential;
mod sessions;
mod workloads;
