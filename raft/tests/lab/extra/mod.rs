//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

mod late_requests_3b;
mod leader_crash_3c;
mod second_term_3a;
mod snapshot_timing_3d;
mod stale_tail_3d;
mod stalled_candidates_3a;
mod votes_3a;
