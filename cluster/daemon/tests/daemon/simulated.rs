//! The commands of a service, run through [`daemon::App::run`] on simulated machines.
//!
//! [`fixture`] has the service and the machines, and each other module tests one subject.

mod app;
mod bootstrap;
mod clients;
mod differences;
mod files;
mod fixture;
mod initial_state;
mod members;
mod one_cluster;
mod readiness;
mod repeated_init;
mod restore;
mod retired;
mod roles;
mod sessions;
mod settings;
mod unreadable_state;
mod upgrades;
mod warnings;
