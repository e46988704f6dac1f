//! Is this history linearizable? The crate [`porcupine_core`] explains the question with pictures.
//! This crate has all of its items, and adds [`workloads`], readers for files, and a command.
//!
#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

#[cfg(feature = "formats")]
pub mod formats;
pub mod workloads;

pub use porcupine_core::*;
