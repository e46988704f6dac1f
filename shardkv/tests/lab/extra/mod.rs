//! Tests that the course does not have. They create the situations that its tests meet only by
//! chance: they stop a controller at each of its calls, and let something happen there.
//!
//! Read `move_fixture` first, which most of them use. `old_requests` delivers the requests of
//! earlier moves again, and `marker` checks that a former owner deletes its copy.

mod any_workload_5a;
mod crashes_5b;
mod deposed_5a;
mod leaving_5a;
mod losses;
mod marker;
mod minority_5a;
mod move_fixture;
mod moves_5a;
mod new_groups_5a;
mod old_requests;
mod outages;
mod rejoining_5a;
mod repeated_5a;
mod rivals_5c;
mod scope_5a;
mod snapshots_5a;
mod stale_clerks_5a;
