//! Code that breaks a rule of the simulator, and the check that notices it.

use std::sync::atomic::{AtomicU8, Ordering};

use labrt::sim::{self, Config};

// Wrong: this counter outlives a run, so the second run starts with another value.
static NEXT_ID: AtomicU8 = AtomicU8::new(0);

fn send_request() {
    let id = NEXT_ID.fetch_add(1, Ordering::SeqCst);
    sim::message("request", &[id]); // records a message, as the simulated network does
}

fn main() {
    if let Err(difference) = sim::check_determinism(&Config::new(1), send_request) {
        println!("{difference}");
    }
}
