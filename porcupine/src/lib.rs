//! A linearizability checker. This crate re-exports [`porcupine_core`], whose front page introduces
//! linearizability, and adds [`workloads`], parsers for history files, and the `porcupine` command.
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

#[cfg(feature = "formats")]
pub mod formats;
pub mod workloads;

pub use porcupine_core::*;
