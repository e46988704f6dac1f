//! Lab tests that take memory or hang, but only if [`VARIABLE`] is set. Those with a common prefix
//! are run together, in the order of their numbers.

use std::hint::black_box;
use std::sync::Barrier;
use std::time::Duration;

use runner::{Settings, TestId, TestOptions, lab_test};

use crate::misbehaving::VARIABLE;

/// Lets two tests wait until both are running.
static BOTH_RUNNING: Barrier = Barrier::new(2);

fn is_enabled() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

fn filled(megabytes: usize) -> Vec<u8> {
    black_box(vec![1; megabytes << 20])
}

#[expect(clippy::disallowed_methods, reason = "a hang that costs no CPU time")]
fn block_for_ever() {
    loop {
        std::thread::park();
    }
}

/// Stands for an endless loop that allocates.
fn hoard() {
    let _hoard = filled(200);
    block_for_ever();
}

#[test]
fn hoards_once() {
    lab_test!(|| match runner::current().seed() {
        Some(2) if is_enabled() => hoard(),
        Some(3) if is_enabled() => drop(filled(30)),
        _ => {}
    });
}

#[test]
fn leaks_8_mb() {
    lab_test!(TestOptions::default().one_run_at_a_time(), || {
        if is_enabled() {
            filled(8).leak();
        }
    });
}

#[test]
fn crowd_1_passes() {
    lab_test!(|| {});
}

#[test]
fn crowd_2_waits() {
    lab_test!(|| {
        if is_enabled() {
            BOTH_RUNNING.wait();
            block_for_ever();
        }
    });
}

#[test]
fn crowd_3_hoards() {
    lab_test!(|| {
        if is_enabled() {
            BOTH_RUNNING.wait();
            hoard();
        }
    });
}

#[test]
fn crowd_4_never_starts() {}

/// Two runs overlap and end, and then a third one is alone.
#[test]
fn hoards_after_a_crowd() {
    if !is_enabled() {
        return;
    }
    let meet_the_other = || {
        let test = TestId::new("meets_the_other", "lab");
        let settings = Settings::from_env().unwrap();
        runner::judge(&test, &TestOptions::default(), &settings, || {
            BOTH_RUNNING.wait();
        })
    };
    let other = labrt::spawn(meet_the_other);
    assert!(meet_the_other().passed && other.join().unwrap().passed);

    lab_test!(hoard);
}

#[test]
fn spins_for_ever() {
    // A low limit, because a system that does not tell the CPU time waits 30 times as long.
    let runaway = Duration::from_millis(300);
    lab_test!(TestOptions::default().cpu_limits(runaway, Duration::from_secs(60)), || {
        if is_enabled() {
            loop {
                std::hint::spin_loop();
            }
        }
    });
}

#[test]
fn queue_1_blocks() {
    // The run must last 2 s to count as a hang. Linux waits 3 times this limit, and others 30.
    let runaway = Duration::from_millis(700);
    lab_test!(TestOptions::default().cpu_limits(runaway, Duration::from_secs(60)), || {
        if is_enabled() {
            block_for_ever();
        }
    });
}

#[test]
fn queue_2_is_not_run() {
    lab_test!(|| {});
}

/// Imitates the runner's warning, which it never sends on Linux.
#[test]
fn seems_to_hang() {
    lab_test!(|| {
        if is_enabled() {
            let line = runner::protocol::Line::HangWarning("warning: it may hang.".to_owned());
            let key = std::env::var("LAB_REPORT").unwrap();
            println!("\n{key} {}", serde_json::to_string(&line).unwrap());
        }
    });
}
