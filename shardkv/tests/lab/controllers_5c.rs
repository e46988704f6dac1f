//! Part 5C: several controllers at once, and controllers that return late.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::channel::{self, TryRecvError};
use shardkv::{Change, ConfigNum, Gid};
use tester::kv::TestClerk;
use tester::{assert_eq, fatal, lab_test};

use crate::harness::{BETWEEN_GROUPS, Sharded, Spread, background, group, without_error};
use crate::witness::Controller;
use crate::writers::Writers;

const FINISHES: &str = "a new controller finishes the change";

/// The change that a controller is about to make.
#[derive(Clone, Copy)]
struct Aim {
    gid: u64,
    joins: bool,
    /// The number of the configuration from which the change starts.
    from: ConfigNum,
}

/// Joins and removes groups until the controller is cut off and notices it.
fn join_and_leave(
    s: &Sharded,
    sck: &Controller,
    aim: &labrt::Mutex<Option<Aim>>,
    cut: &AtomicBool,
) {
    loop {
        let gid = s.new_gid();
        s.start_group(gid);
        let mut config = sck.query().unwrap();
        let from = config.num();
        config.join_balance(group(gid)).unwrap();
        if cut.load(Ordering::SeqCst) {
            return;
        }
        *aim.lock() = Some(Aim { gid, joins: true, from });
        let _ = sck.change_config_to(&config).unwrap();
        if cut.load(Ordering::SeqCst) {
            return;
        }
        if !s.is_member(sck, gid) {
            // The join was superseded, because the previous round's controller began a change just
            // before its client was removed (seed 31 of partition_recovery_unreliable_no_clerk_5c).
            // The course's test fails in this case.
            assert_eq!(sck.init_controller(), Ok(()));
            continue;
        }
        labrt::sleep(BETWEEN_GROUPS);

        let mut config = sck.query().unwrap();
        let from = config.num();
        if cut.load(Ordering::SeqCst) || config.leave_balance(&[Gid::new(gid)]).is_err() {
            return; // the controller that takes over removes the group
        }
        *aim.lock() = Some(Aim { gid, joins: false, from });
        let _ = sck.change_config_to(&config).unwrap();
        if cut.load(Ordering::SeqCst) {
            return;
        }
        if !s.is_member(sck, gid) {
            s.kv.cluster().exit_group(gid);
            labrt::sleep(BETWEEN_GROUPS);
        }
    }
}

/// A controller joins and removes groups until group 1 is shut down and its change cannot finish.
/// Then the controller is cut off, and another one must finish the change. With `comes_back`, the
/// first controller is connected again and must notice that it was *overtaken*, which means that
/// another controller has taken over its work.
pub fn partition_controller(s: &Sharded, ck: &TestClerk, spread: &Spread, comes_back: bool) {
    const BLOCKED: u64 = 1;
    let (sck, client) = s.controller();
    assert_eq!(sck.init_controller(), Ok(()));
    let num = s.sck.query().unwrap().num();

    let (aim, cut) = (Arc::new(labrt::Mutex::new(None)), Arc::new(AtomicBool::new(false)));
    let (its_aim, is_cut, at) = (Arc::clone(&aim), Arc::clone(&cut), s.clone());
    tester::spawn(move || join_and_leave(&at, &sck, &its_aim, &is_cut));

    labrt::sleep(Duration::from_millis(1000 + labrt::random_range(0..400)));
    s.shutdown(BLOCKED);
    labrt::sleep(Duration::from_secs(1));
    cut.store(true, Ordering::SeqCst);
    client.disconnect_all();
    if comes_back {
        labrt::sleep(Duration::from_secs(1));
    }
    s.start_servers(BLOCKED);

    let (sck0, client0) = s.controller();
    assert_eq!(sck0.init_controller(), Ok(()));
    let config = sck0.query().unwrap();
    if config.num() <= num {
        fatal!(
            "after init_controller, query returns configuration {}, although an earlier controller \
             was set to make changes after configuration {num} and was cut off; this breaks the \
             rule \"{FINISHES}\"",
            config.num()
        );
    }
    let Some(Aim { gid, joins, from }) = *aim.lock() else {
        fatal!("the controller has not got as far as change_config_to")
    };
    // If the controller was cut off before its change was stored, there is nothing to finish (seed
    // 274 of partition_recovery_unreliable_no_clerk_5c, in which a group was about to leave; the
    // course's test fails in this case).
    let expected = if config.num() == from { !joins } else { joins };
    let present = config.is_member(Gid::new(gid));
    if expected != present {
        fatal!(
            "after init_controller, G{gid} owns {} in configuration {}, although the last change \
             that an earlier controller began was its {}; this breaks the rule \"{FINISHES}\"",
            if present { "shards" } else { "no shard" },
            config.num(),
            if joins { "join" } else { "leave" }
        );
    }
    if present {
        s.leave_groups(&sck0, &[gid]);
    }
    if comes_back {
        client.connect_all();
        labrt::sleep(Duration::from_millis(100));
    }
    s.check_all(ck, spread);
    s.kv.cluster().delete_client(&client);
    s.kv.cluster().delete_client(&client0);
}

/// Four concurrent controllers. Each joins and removes its own groups.
fn concurrent_controllers(reliable: bool) {
    const CONTROLLERS: usize = 4;
    let s = Sharded::new("Test (5C): Concurrent ctrlers ...", reliable, None);
    let ck = s.kv.make_clerk();
    let spread = s.spread_puts(&ck);
    let before = s.sck.query().unwrap().num();
    let (stop, stopped) = channel::bounded::<()>(0);
    let running: Vec<_> = (0..CONTROLLERS)
        .map(|_| {
            let (s, stopped) = (s.clone(), stopped.clone());
            background(move || {
                while stopped.try_recv() == Err(TryRecvError::Empty) {
                    let gid = s.new_gid();
                    let (sck, _client) = s.controller();
                    without_error(sck.init_controller());
                    s.join_groups(&sck, &[gid]);
                    if s.is_member(&sck, gid) {
                        s.leave_groups(&sck, &[gid]);
                    }
                }
            })
        })
        .collect();
    drop(stopped);
    labrt::sleep(Duration::from_secs(2));
    for _ in 0..CONTROLLERS {
        stop.send(()).expect("the controllers still run");
    }
    for controller in running {
        controller.recv().expect("a controller has failed");
    }
    assert!(
        s.sck.query().unwrap().num() > before,
        "query returns no later configuration than at first"
    );
    s.check_all(&ck, &spread);
    s.finish();
}

/// On a reliable network.
#[test]
fn concurrent_reliable_5c() {
    lab_test!(|| concurrent_controllers(true));
}

/// On an unreliable network.
#[test]
fn acquire_lock_concurrent_unreliable_5c() {
    lab_test!(|| concurrent_controllers(false));
}

/// A controller is cut off in the middle of a join, and another one finishes the join. When the
/// first controller is connected again, its call returns.
#[test]
fn partition_controller_join_5c() {
    lab_test!(|| {
        let s = Sharded::new("Test (5C): partition controller in join...", true, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let (sck2, client) = s.controller();
        assert_eq!(sck2.init_controller(), Ok(()));
        let gid = s.new_gid();
        let joins = s.clone();
        let joined = background(move || {
            joins.start_group(gid);
            joins.shutdown(gid);
            joins.join(&sck2, gid)
        });
        labrt::sleep(Duration::from_secs(1));
        client.disconnect_all();
        labrt::sleep(Duration::from_secs(1));
        s.start_servers(gid);
        let (sck0, _client0) = s.controller();
        assert_eq!(sck0.init_controller(), Ok(()));
        assert!(
            s.is_member(&sck0, gid),
            "after init_controller, G{gid} owns no shard, although an earlier controller was \
             given a second for its join and then cut off; this breaks the rule \"{FINISHES}\""
        );
        client.connect_all();
        // Another controller has finished the change, so `Done` and `Superseded` are both right.
        let _: Change = joined.recv().expect("the first controller returns");
        labrt::sleep(Duration::from_secs(1));
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// A controller is cut off before its change is stored, so there is nothing to finish. Another
/// controller makes its own change, and the first one learns that it was overtaken. (This happened
/// under seed 274 of the test with three unreliable rounds.)
#[test]
fn a_change_that_was_not_stored_5c() {
    lab_test!(|| {
        let s = Sharded::new("Test (5C): a change that was not stored...", false, None);
        let ck = s.kv.make_clerk();
        let spread = s.spread_puts(&ck);
        let gids = s.new_gids(2);
        s.start_group(gids[0]);
        let (sck, client) = s.controller();
        let mut config = sck.query().unwrap();
        config.join_balance(group(gids[0])).unwrap();
        client.disconnect_all();
        let joined = background(move || sck.change_config_to(&config));
        labrt::sleep(Duration::from_secs(1));
        let (other, _client) = s.controller();
        let before = other.query().unwrap();
        assert_eq!(other.init_controller(), Ok(()));
        assert_eq!(
            other.query().unwrap(),
            before,
            "`init_controller` has changed the configuration, although the only earlier change \
             could not reach the store"
        );
        assert!(s.join_groups(&other, &gids[1..]), "a group is no member after its join");
        client.connect_all();
        assert_eq!(joined.recv(), Ok(Ok(Change::Superseded)));
        assert!(!s.is_member(&other, gids[0]));
        s.check_all(&ck, &spread);
        s.finish();
    });
}

/// In each round a controller is cut off, overtaken, and connected again. With `clients`, clients
/// write during the whole time.
fn partition_recovery(rounds: usize, clients: usize, reliable: bool) {
    const TIME: Duration = Duration::from_secs(60);
    let title = "Test (5C): a partitioned controller is superseded ...";
    let s = Sharded::new(title, reliable, None);
    let ck = s.kv.make_clerk();
    let mut spread = Spread::default();
    let mut writing = None;
    if clients > 0 {
        writing = Some(Writers::start(&s, clients, TIME));
    } else {
        spread = s.spread_puts(&ck);
    }
    for _ in 0..rounds {
        partition_controller(&s, &ck, &spread, true);
    }
    if let Some(writing) = writing {
        // The last controller that came back may have begun a change before it was removed.
        assert_eq!(s.sck.init_controller(), Ok(()));
        writing.finish();
    }
    s.finish();
}

/// Five rounds.
#[test]
fn partition_recovery_reliable_no_clerk_5c() {
    lab_test!(|| partition_recovery(5, 0, true));
}

/// Three rounds on an unreliable network.
#[test]
fn partition_recovery_unreliable_no_clerk_5c() {
    lab_test!(|| partition_recovery(3, 0, false));
}

/// Five rounds with five writing clients.
#[test]
fn partition_recovery_reliable_clerks_5c() {
    lab_test!(|| partition_recovery(5, 5, true));
}

/// Three rounds with five writing clients, on an unreliable network.
#[test]
fn partition_recovery_unreliable_clerks_5c() {
    lab_test!(|| partition_recovery(3, 5, false));
}
