//! Part 4B: a Put whose second copy is rejected, because the first one or another Put took effect.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::kv::{KvHarness, TestClerk};
use tester::{assert_eq, fatal, lab_test};

use crate::harness::Servers;

fn deaf() -> LinkFaults {
    LinkFaults { cut_replies: true, ..LinkFaults::default() }
}

/// Creates the key while `meanwhile` runs. `first_copy` says what the clerk has got for that copy.
fn create(clerk: &TestClerk, key: &str, first_copy: &str, meanwhile: impl FnOnce()) {
    let (writer, written) = (clerk.clone(), key.to_owned());
    let deadline = labrt::now() + Duration::from_secs(20);
    let put = tester::spawn(move || writer.put_until(deadline, &written, "v", Version::ZERO));
    meanwhile();
    let outcome = KvHarness::join(put);
    let found = clerk.get_until(deadline, key);
    match outcome {
        Ok(()) | Err(Error::Maybe) => {}
        Err(Error::Version) => fatal!(
            "the only Put of {key} returns ErrVersion, and a Get then returns {found:?}; this \
             breaks the rule \"a Put that returns ErrVersion has no effect\"\n\
             hint: {first_copy}. Must the result be ErrMaybe?"
        ),
        Err(error) => fatal!("Put({key}, version 0) gave {error}"),
    }
    assert_eq!(found, Ok(("v".to_owned(), Version::new(1))), "Get({key}) after its only Put");
}

/// The leader replicates a Put to one follower, and hears no reply. The other follower returns with
/// a later term, so the clerk soon gets `WrongLeader`. The next leader commits the Put.
#[test]
fn a_put_outlives_its_leader_4b() {
    lab_test!(|| {
        let (h, running) = Servers::new(3).set_up_versioned("Test: a deposed Put (4B)", false);
        let (clerk, group) = (h.make_clerk(), h.cluster().group(0));
        for key in ["a", "b", "c"] {
            let _ = h.get(&clerk, key);
            let leader = running.leader();
            let (near, away) = ((leader + 1) % 3, (leader + 2) % 3);
            group.disconnect_all(away);
            labrt::sleep(Duration::from_secs(2));
            group.set_link(leader, near, deaf());
            create(&clerk, key, "the leader was deposed with the first copy in its log", || {
                labrt::sleep(Duration::from_millis(120));
                group.connect_one(away);
                labrt::sleep(Duration::from_millis(300));
                group.set_link(leader, near, LinkFaults::default());
            });
            labrt::sleep(Duration::from_secs(1));
        }
        h.cleanup();
    });
}

/// The clerk reaches only the leader, whose first replies are lost. It never gets `WrongLeader`.
#[test]
fn the_reply_to_a_put_is_lost_4b() {
    lab_test!(|| {
        let (h, running) = Servers::new(3).set_up_versioned("Test: a lost reply (4B)", false);
        let _ = h.get(&h.make_clerk(), "k");
        labrt::sleep(Duration::from_secs(1));
        let clerk = h.make_clerk_to(&[running.leader()]);
        let _ = clerk.get_until(labrt::now() + Duration::from_secs(5), "k");
        clerk.client().set_links(&deaf());
        create(&clerk, "k", "the reply to the first copy was lost", || {
            labrt::sleep(Duration::from_millis(300));
            clerk.client().set_links(&LinkFaults::default());
            labrt::sleep(Duration::from_secs(3));
            clerk.client().connect_all(); // in case that another server leads by now
        });
        h.cleanup();
    });
}

/// The first copy is lost, and another clerk creates the key before the second copy arrives.
#[test]
fn a_put_loses_its_version_to_another_clerk_4b() {
    lab_test!(|| {
        let (h, _) = Servers::new(3).set_up_versioned("Test: an overtaken Put (4B)", false);
        let (slow, fast) = (h.make_clerk(), h.make_clerk());
        let _ = h.get(&fast, "k");
        slow.client().disconnect_all();
        let (writer, deadline) = (slow.clone(), labrt::now() + Duration::from_secs(20));
        let put = tester::spawn(move || writer.put_until(deadline, "k", "slow", Version::ZERO));
        labrt::sleep(Duration::from_millis(150));
        h.put_at_least_once(&fast, "k", "fast", Version::ZERO);
        slow.client().connect_all();
        match KvHarness::join(put) {
            Err(Error::Maybe | Error::Version) => {}
            Ok(()) => fatal!(
                "two Puts with the same version return OK: one of them reached no server before \
                 the other had returned\n\
                 hint: its first copy got no reply. Must the result be ErrMaybe?"
            ),
            Err(error) => fatal!("Put(k, version 0) gave {error}"),
        }
        h.cleanup();
    });
}
