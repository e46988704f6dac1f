//! The scenes of snapshots.bugs. Their servers take a snapshot after every entry.
//!
//! Each scene runs with and without a wrong design, and `harm_if` records whether a client
//! suffered. `say` adds a sentence to its story. `alice.put(1, "a", 0)` asks server 1 to set the
//! key `x` to `a`, provided that it has version 0.

use crate::raft::check_write;
use crate::stage::{SETTLING, Service, ms, play};

/// A server that compacts its log without saving its store has lost both after a crash.
#[test]
fn no_snapshot() {
    play(Service::Snapshots, |stage, alice, bob| {
        stage.begin();
        stage.say_when(1, |stage| {
            let bytes = stage.group().snapshot_size();
            let text = format!("All servers delete entry 1, and save {bytes} bytes in its place");
            stage
                .all()
                .into_iter()
                .all(|server| stage.log(server).snapshot_index == 1)
                .then_some(text)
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
        stage.begin();
        alice.put(0, "a", 0);
        bob.get(0);

        // Alice replaces the version that Bob has read. Her Put is entry 3, after his Get.
        stage.say_when(1, |stage| {
            let text = || {
                format!(
                    "S1 takes a snapshot of its store, which has {}",
                    stage.store_with_version(1)
                )
            };
            (stage.log(1).snapshot_index == 3).then(text)
        });
        alice.put(0, "b", 1);
        stage.settle();

        stage.restart(1);
        stage.say(1, format!("S1 crashes, restarts, and restores {}", stage.store_with_version(1)));
        stage.elect(1);
        let answer = bob.put(1, "c", 1);
        stage.harm_if(answer == "OK", "Bob has overwritten Alice's b, which he has never seen");
    });
}

/// A follower that installs a delayed, older snapshot rolls its store back.
#[test]
fn stale_snapshot() {
    play(Service::Snapshots, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(2);
        alice.put(0, "a", 0);

        let arrival = stage.delay_requests(0, 2, || {
            let text =
                "S2 is back. S0 has compacted entry 1, so it sends a snapshot, which is delayed";
            stage.reconnect_and_say(2, text);
            labrt::sleep(ms(45)); // so that a heartbeat is certain to have sent one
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
        stage.wait_until(ms(150), || stage.log(2).snapshot_index == 2);
        labrt::sleep(ms(5));
        stage.show_logs();

        // Wait for the delayed snapshot. With the correct code, it changes nothing.
        let before = stage.store(2);
        stage.wait_until(arrival + ms(110) - labrt::now(), || stage.store(2) != before);
        let after = stage.store(2);
        stage.say(
            2,
            format!("The first snapshot arrives. S2's store goes from {before} to {after}"),
        );

        stage.crash_and_reconnect(0, 1);
        stage.elect(2);
        check_write(stage, bob, 2, "Alice", "b");
    });
}
