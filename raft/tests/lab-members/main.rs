//! Membership changes (§6) in combination with restarts, full disks, lagging servers, reads and
//! other operators. `group` has the cluster that the tests use, and `rules` checks each start and
//! each step of every server.

mod answers;
mod group;
mod late_snapshot;
mod learners;
mod only_voter;
mod operators;
mod recovering;
mod rules;
mod server;
mod silent_voters;
mod slow_snapshots;
mod snapshot_terms;
mod voters;
