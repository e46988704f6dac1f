//! Clocks that run at the wrong speed, or jump.
//!
//! *Virtual time* is the true time of a simulation, and starts at 0. [`now`] and [`sleep`] use the
//! clock of the caller's node instead. The tests never change the clock of their own node, so they
//! measure virtual time, whereas the tasks that they spawn on another node see the faulty clock.
#![expect(clippy::disallowed_methods, reason = "these tests change clocks, in the simulator")]

use labrt::{Instant, Node, now, sleep};

use crate::{ms, simulate, virtual_time};

/// Clock rates, in percent.
const HALF_SPEED: u32 = 50;
const NORMAL_SPEED: u32 = 100;
const DOUBLE_SPEED: u32 = 200;

/// At half speed, for example, a sleep of 100 ms on the node's clock takes 200 ms of virtual time.
#[test]
fn a_node_uses_its_own_clock() {
    simulate(|| {
        // The expected time is 100 ms divided by the rate, and rounded up.
        for (percent, expected_ms) in [(50, 200), (200, 50), (100, 100), (33, 304)] {
            let node = Node::new("node");
            node.set_clock_rate(percent);
            let start = now();

            let sleeper = node.spawn("sleeper", || {
                let start = now();
                sleep(ms(100));
                start.elapsed()
            });

            let local_duration = sleeper.join().unwrap();
            assert!((ms(100)..ms(101)).contains(&local_duration), "{percent}%: {local_duration:?}");
            let virtual_duration = start.elapsed();
            assert!(
                (ms(expected_ms - 1)..=ms(expected_ms)).contains(&virtual_duration),
                "{percent}%: {virtual_duration:?}"
            );
        }
    });
}

/// A clock that changes its speed continues from its present time. A sleep ends when the clock
/// shows the planned time.
#[test]
fn a_clock_that_slows_down_makes_sleepers_wait() {
    simulate(|| {
        let node = Node::new("node");
        let start = now();
        let sleeper = node.spawn("sleeper", || {
            sleep(ms(100));
            now()
        });

        sleep(ms(60));
        node.set_clock_rate(HALF_SPEED);
        let woken = sleeper.join().unwrap();
        assert_eq!(start.elapsed(), ms(60 + 2 * 40), "40 ms at half speed were left");
        assert_eq!(woken.duration_since(start), ms(100));

        node.set_clock_rate(NORMAL_SPEED);
        let shown = node.spawn("look", now).join().unwrap();
        assert_eq!(shown, woken, "it never jumps");
    });
}

/// Timer callbacks deliver messages, whose delay must not depend on the sender's clock.
#[test]
fn the_delay_of_a_callback_is_in_virtual_time() {
    simulate(|| {
        let node = Node::new("node");
        node.set_clock_rate(NORMAL_SPEED / 100);
        let (sender, receiver) = labrt::oneshot::channel();
        node.spawn_detached("sender", move || {
            labrt::after(ms(10), move || sender.send(()).unwrap());
        });

        let sent = now();
        receiver.recv().unwrap();
        assert_eq!(sent.elapsed(), ms(10));
    });
}

#[test]
fn a_clock_jumps_forward_for_its_node_alone() {
    simulate(|| {
        let node = Node::new("worker");
        let asleep = node.spawn("asleep", || {
            sleep(ms(20));
            now()
        });

        sleep(ms(5));
        node.jump_clock(ms(1000));
        assert_eq!(node.spawn("looks", now).join().unwrap(), now() + ms(1000));

        // The sleep that was in progress still takes 20 ms of virtual time.
        assert_eq!(asleep.join().unwrap(), Instant::default() + ms(1000 + 20));
        assert_eq!(virtual_time(), ms(20));
    });
}

#[test]
fn a_jump_keeps_the_rate_of_the_clock() {
    simulate(|| {
        let node = Node::new("worker");
        node.jump_clock(ms(1000));
        node.spawn("sleeps", || sleep(ms(7))).join().unwrap();
        assert_eq!(virtual_time(), ms(7));

        node.set_clock_rate(DOUBLE_SPEED);
        node.jump_clock(ms(500));
        node.spawn("sleeps", || sleep(ms(10))).join().unwrap();
        assert_eq!(virtual_time(), ms(7 + 10 / 2));
    });
}

#[test]
fn a_callback_that_acts_for_a_node_reads_its_clock() {
    simulate(|| {
        let node = Node::new("worker");
        node.set_clock_rate(DOUBLE_SPEED);
        node.jump_clock(ms(500));

        let (sender, receiver) = labrt::oneshot::channel();
        labrt::after(ms(1), {
            let node = node.clone();
            move || sender.send(node.enter(now)).unwrap()
        });
        let time_in_callback = receiver.recv().unwrap();
        let time_in_task = node.spawn("looks", now).join().unwrap();
        assert_eq!(time_in_callback, time_in_task);
    });
}
