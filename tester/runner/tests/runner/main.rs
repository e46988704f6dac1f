//! Tests of the runner on bodies that need no cluster.

mod causes;
mod masking;
mod repetition;
mod reports;
mod runs;
mod settings;
mod sweeps;
