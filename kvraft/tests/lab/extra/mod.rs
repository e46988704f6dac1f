//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

mod large_state_4c;
mod large_values_4c;
mod pace_4b;
mod repeated_4b;
mod restored_4c;
mod retries_4b;
