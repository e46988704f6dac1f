//! Tests of the `porcupine` command, of its file readers, and of the page that shows a history.
//!
//! Most tests run the built program through the helpers in [`support`].
#![cfg(feature = "cli")]

mod all_orders;
mod budgets;
mod encodings;
mod every_field;
mod everything;
mod explanations;
mod fields;
mod formats;
mod html;
mod input;
mod models;
mod mutations;
mod picture;
mod public;
mod recorders;
mod support;
mod timeouts;
mod verdicts;
mod workloads;
