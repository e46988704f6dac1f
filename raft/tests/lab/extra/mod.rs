//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

mod late_requests_3b;
