//! Stalls delay a task that is about to take a lock, provided that its code is in a given folder.

use std::time::Duration;

use crate::support::simulate_without_pauses;

/// Two tasks take two locks each, and a stall lasts 1 to 2 s. There must be only one: the second
/// lock is taken under the first, and the second task runs after the stalls have ended.
#[test]
fn only_tasks_of_the_folder_stall_and_only_without_a_lock() {
    let seconds_with_stalls_in = |folder| {
        let outcome = simulate_without_pauses(move || {
            let stalling = tester::stalls::stall_tasks(folder, 1, Duration::from_secs(2));
            let task = || {
                let outer = labrt::Mutex::new(());
                let inner = labrt::Mutex::new(());
                let _both = (outer.lock(), inner.lock());
            };
            let _ = labrt::spawn(task).join();
            drop(stalling);
            let _ = labrt::spawn(task).join();
        });
        outcome.time.as_secs_f64()
    };

    assert!((1.0..=2.0).contains(&seconds_with_stalls_in("tests/kit")));
    assert!(seconds_with_stalls_in("rsm/src") < 0.1);
}
