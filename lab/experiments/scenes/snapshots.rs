//! Scenes for the mistakes in `../snapshots.bugs`. Their servers take a snapshot after every entry.
//!
//! A *scene* is a script for the servers S0, S1 and S2, and for the clients Alice and Bob, who
//! share the key `x`. `make experiment` runs it once with the correct code and once with a wrong
//! design, so a scene asserts nothing. Instead, it tells the story of what it observes:
//!
//! - `alice.put(1, "a", 0)` asks S1 to set `x` to `a`, provided that `x` has version 0.
//! - `stage.elect(1)` lets S1 start an election. No server does so by itself.
//! - `stage.say(1, …)` adds a sentence about S1 to the story. `say_when` does so in the background,
//!   as soon as its closure returns a text.
//! - `stage.harm_if(…)` records the verdict, which is whether a client has suffered.

use std::time::Duration;

use crate::raft::check_for_lost_write;
use crate::stage::{SETTLING, STEP_PAUSE, Service, ms, play};

/// The time between a leader's heartbeats. The scenes add a margin when they wait for one.
const HEARTBEAT_INTERVAL: Duration = ms(100);

/// A server that compacts its log without saving its store has lost both after a crash.
#[test]
fn no_snapshot() {
    play(Service::Snapshots, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.say_when(1, |stage| {
            let bytes = stage.group().snapshot_size();
            let text = format!("All servers delete entry 1, and save {bytes} bytes in its place");
            let has_compacted = |server: usize| stage.log(server).snapshot_index == 1;
            stage.all_servers().into_iter().all(has_compacted).then_some(text)
        });
        alice.put(0, "a", 0);
        stage.settle();

        stage.restart(1);
        stage.say(1, format!("S1 crashes and restarts. Its store has {}", stage.store(1)));
        stage.elect(1);
        let read = bob.get(1);
        stage.harm_if(read != "a", "Alice was told OK for a, but one crash has erased that write");
    });
}

/// If a snapshot omits the versions, a Put with an outdated one succeeds after a restart.
#[test]
fn snapshot_without_versions() {
    play(Service::Snapshots, |stage, alice, bob| {
        let alice = alice.with_versions();
        let bob = bob.with_versions();
        stage.make_s0_leader();
        alice.put(0, "a", 0);
        bob.get(0);

        // Alice replaces the version that Bob has read. Her Put is entry 3, after his Get.
        stage.say_when(1, |stage| {
            if stage.log(1).snapshot_index != 3 {
                return None;
            }
            let store = stage.store_with_version(1);
            Some(format!("S1 takes a snapshot of its store, which has {store}"))
        });
        alice.put(0, "b", 1);
        stage.settle();

        stage.restart(1);
        stage.say(1, format!("S1 crashes, restarts, and restores {}", stage.store_with_version(1)));
        stage.elect(1);

        // Bob still expects version 1, so his Put must be rejected.
        let answer = bob.put(1, "c", 1);
        stage.harm_if(answer == "OK", "Bob has overwritten Alice's b, which he has never seen");
    });
}

/// A follower that installs a delayed, older snapshot rolls its store back.
#[test]
fn stale_snapshot() {
    play(Service::Snapshots, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.cut_off(2);
        alice.put(0, "a", 0);

        // S2 needs a snapshot to catch up. The first one is delayed, and a second overtakes it.
        let earliest_arrival = stage.delay_requests(0, 2, || {
            let text =
                "S2 is back. S0 has compacted entry 1, so it sends a snapshot, which is delayed";
            stage.reconnect_and_say(2, text);
            // Saying that has taken one pause. Wait until a heartbeat has certainly been due.
            labrt::sleep(HEARTBEAT_INTERVAL - STEP_PAUSE + ms(5));
        });
        stage.wait_until(SETTLING, || stage.store(2) == "x = a");
        stage.say(2, format!("S0 sends the snapshot again, and S2 has {}", stage.store(2)));

        // The second write is committed with S2 as the only follower that has it.
        stage.cut_off(1);
        stage.say_when(2, |stage| {
            let text = "S2 executes entry 2, and compacts it into a snapshot of its own";
            (stage.log(2).snapshot_index == 2).then(|| text.to_owned())
        });
        alice.put(0, "b", 1);

        // The next heartbeat tells S2 that the entry is committed.
        stage.wait_until(HEARTBEAT_INTERVAL + ms(50), || stage.log(2).snapshot_index == 2);
        labrt::sleep(ms(5)); // lets `say_when` add its sentence first
        stage.show_logs();

        // Wait for the delayed snapshot. With the correct code, it changes nothing.
        let before = stage.store(2);
        let latest_arrival = earliest_arrival + HEARTBEAT_INTERVAL + ms(10);
        stage.wait_until(latest_arrival - labrt::now(), || stage.store(2) != before);
        let after = stage.store(2);
        let text = format!("The first snapshot arrives. S2's store goes from {before} to {after}");
        stage.say(2, text);

        stage.crash_and_reconnect(0, 1);
        stage.elect(2);
        check_for_lost_write(stage, bob, 2, "Alice", "b");
    });
}
