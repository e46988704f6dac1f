//! A run that cannot continue is stopped, and the report explains why. Each test in the submodules
//! makes a typical mistake in a simulation, and checks the report.

mod causes;
mod deadlocks;
mod endless;
mod panics;

use std::time::Duration;

use labrt::oneshot;

/// Never returns. While a task does this, a stuck run ends at its time limit, not as a deadlock.
fn tick_forever(interval: Duration) {
    loop {
        labrt::sleep(interval);
    }
}

fn await_answer_forever() {
    let (_sender, receiver) = oneshot::channel::<()>();
    let _ = receiver.recv();
}
