//! Property tests that reset the private caches of this crate, and so cannot live in `tests/`.

mod dynamic;
mod forms;
mod generator;
mod random_forms;
mod random_types;
