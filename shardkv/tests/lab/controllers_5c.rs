//! Part 5C: several controllers at once, and controllers that return late.
//!
//! A controller that is cut off cannot be told from one that has crashed, so a *successor* finishes
//! its change in `init_controller`. The first one is then *overtaken*: if it comes back, its call
//! must return without doing harm. The fixture checks throughout that configuration numbers never
//! fall, and that each number has only one configuration.

use std::time::Duration;

use labrt::channel::{self, Receiver, TryRecvError};
use shardkv::Change;
use tester::{assert_eq, lab_test};

use crate::dataset::Dataset;
use crate::harness::Network::{self, Reliable, Unreliable};
use crate::harness::{Fixture, expect_no_error, in_background};
use crate::takeover::{
    Partition, SETTLE_TIME, TAKEOVER_RULE, partition_controller, start_controller,
};
use crate::writers::Writers;

// ---- concurrent controllers ----

/// Controllers race for each configuration number, and no data may be lost.
#[test]
fn concurrent_reliable_5c() {
    lab_test!(|| race_controllers(Reliable));
}

/// The same race, in which a controller may not learn whether its Put on the store has won.
#[test]
fn acquire_lock_concurrent_unreliable_5c() {
    lab_test!(|| race_controllers(Unreliable));
}

/// Runs concurrent controllers, each of which joins and removes its own groups.
fn race_controllers(network: Network) {
    const CONTROLLERS: usize = 4;
    const RACE_TIME: Duration = Duration::from_secs(2);

    let fixture = Fixture::with_network("Test (5C): Concurrent ctrlers ...", network);
    let clerk = fixture.make_clerk();
    let dataset = fixture.write_dataset(&clerk);
    let first_num = fixture.config().num();

    // Each task runs until it takes a token from the channel.
    let (stop, stop_tokens) = channel::bounded::<()>(0);
    let mut tasks = Vec::new();
    for _ in 0..CONTROLLERS {
        let stop_tokens = stop_tokens.clone();
        tasks.push(fixture.spawn(move |fixture| compete_until_stopped(fixture, &stop_tokens)));
    }
    drop(stop_tokens);
    labrt::sleep(RACE_TIME);

    // Let every controller finish the round that it has begun.
    for _ in 0..CONTROLLERS {
        stop.send(()).expect("the controllers still run");
    }
    for task in tasks {
        task.recv().expect("a controller has failed");
    }

    let last_num = fixture.config().num();
    assert!(last_num > first_num, "query returns no later configuration than at first");
    fixture.check_dataset(&clerk, &dataset);
    fixture.finish();
}

/// Again and again, lets a new controller add a group and remove it. Either change may lose a race.
fn compete_until_stopped(fixture: &Fixture, stop_tokens: &Receiver<()>) {
    while stop_tokens.try_recv() == Err(TryRecvError::Empty) {
        let gid = fixture.new_gid();
        let controller = fixture.make_controller();
        expect_no_error(controller.init_controller());

        fixture.try_add_group(&controller, gid);
        if controller.is_member(gid) {
            fixture.try_remove_group(&controller, gid);
        }
    }
}

// ---- a controller that is cut off once ----

/// A controller is cut off in the middle of a join, and another one finishes the join. When the
/// first controller is connected again, its call returns.
#[test]
fn partition_controller_join_5c() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5C): partition controller in join...");
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);

        // The join gets stuck, because its group is down, and then its controller is cut off.
        let first = start_controller(&fixture);
        let first_client = first.client().clone();
        let gid = fixture.new_gid();
        let join = fixture.spawn(move |fixture| {
            fixture.start_group(gid);
            fixture.group(gid).shutdown();
            first.join(gid)
        });
        labrt::sleep(SETTLE_TIME);
        first_client.disconnect_all();
        labrt::sleep(SETTLE_TIME);

        // The group comes back, so a successor can finish the join.
        fixture.group(gid).start_servers();
        let successor = start_controller(&fixture);
        assert!(
            successor.is_member(gid),
            "after init_controller, G{gid} owns no shard, although an earlier controller was \
             given a second for its join and then cut off; this breaks the rule \"{TAKEOVER_RULE}\""
        );

        // The successor has finished the change, so `Done` and `Superseded` are both right.
        first_client.connect_all();
        let _: Change = join.recv().expect("the first controller returns");
        labrt::sleep(SETTLE_TIME);
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

/// A controller is cut off before its change is stored, so there is nothing to finish. Another
/// controller makes its own change, and the first one learns that it was overtaken.
#[test]
fn a_change_that_was_not_stored_5c() {
    lab_test!(|| {
        let fixture =
            Fixture::with_network("Test (5C): a change that was not stored...", Unreliable);
        let clerk = fixture.make_clerk();
        let dataset = fixture.write_dataset(&clerk);
        let losing_gid = fixture.new_gid();
        let winning_gid = fixture.new_gid();

        // The first controller computes its change, but cannot reach the store with it.
        fixture.start_group(losing_gid);
        let first = fixture.make_controller();
        let first_client = first.client().clone();
        let config = first.config_after_join(losing_gid);
        first_client.disconnect_all();
        let join = in_background(move || first.change_config_to(&config));
        labrt::sleep(SETTLE_TIME);

        // The successor finds nothing to finish, and uses the number for a change of its own.
        let successor = fixture.make_controller();
        let config_before = successor.config();
        assert_eq!(successor.init_controller(), Ok(()));
        assert_eq!(
            successor.config(),
            config_before,
            "`init_controller` has changed the configuration, although the only earlier change \
             could not reach the store"
        );
        let has_joined = fixture.try_add_group(&successor, winning_gid);
        assert!(has_joined, "a group is no member after its join");

        first_client.connect_all();
        assert_eq!(join.recv(), Ok(Ok(Change::Superseded)));
        assert!(!successor.is_member(losing_gid));
        fixture.check_dataset(&clerk, &dataset);
        fixture.finish();
    });
}

// ---- controllers that are cut off in round after round ----

#[test]
fn partition_recovery_reliable_no_clerk_5c() {
    lab_test!(|| recover_without_writers(Reliable));
}

#[test]
fn partition_recovery_unreliable_no_clerk_5c() {
    lab_test!(|| recover_without_writers(Unreliable));
}

#[test]
fn partition_recovery_reliable_clerks_5c() {
    lab_test!(|| recover_with_writers(Reliable));
}

#[test]
fn partition_recovery_unreliable_clerks_5c() {
    lab_test!(|| recover_with_writers(Unreliable));
}

const RECOVERY_TITLE: &str = "Test (5C): a partitioned controller is superseded ...";

/// How many controllers are cut off. A round takes longer on an unreliable network.
fn recovery_rounds(network: Network) -> usize {
    match network {
        Reliable => 5,
        Unreliable => 3,
    }
}

/// In each round a controller is cut off, overtaken, and connected again. The data that was written
/// before must survive.
fn recover_without_writers(network: Network) {
    let fixture = Fixture::with_network(RECOVERY_TITLE, network);
    let clerk = fixture.make_clerk();
    let dataset = fixture.write_dataset(&clerk);
    for _ in 0..recovery_rounds(network) {
        partition_controller(&fixture, &clerk, &dataset, Partition::Heals);
    }
    fixture.finish();
}

/// The same rounds, while clients write the whole time. Their history must be linearizable.
fn recover_with_writers(network: Network) {
    const CLIENTS: usize = 5;
    const WRITE_TIME: Duration = Duration::from_secs(60);

    let fixture = Fixture::with_network(RECOVERY_TITLE, network);
    let clerk = fixture.make_clerk();
    let writers = Writers::start(&fixture, CLIENTS, WRITE_TIME);
    for _ in 0..recovery_rounds(network) {
        partition_controller(&fixture, &clerk, &Dataset::default(), Partition::Heals);
    }

    // The last controller that came back may have begun a change before it was removed.
    assert_eq!(fixture.controller.init_controller(), Ok(()));
    writers.finish();
    fixture.finish();
}
