//! Tests of the rules about data directories.
//!
//! [`search`] explores a model exhaustively. The other modules have single scenarios, in which the
//! servers of [`fixture`] exchange real handshakes.

mod bootstrap;
mod earlier_releases;
mod fixture;
mod healthy;
mod lost_writes;
mod members;
mod search;
mod wrong_directories;
