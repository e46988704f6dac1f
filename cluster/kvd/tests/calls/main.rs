//! What clients get from real servers that pause, stop, or have little memory.

mod once;
mod servers;
