//! The report of a broken lock shows the release that has freed it.
//!
//! No real lock is involved. The test makes the Puts that a faulty one would make, records the
//! calls of `acquire` and `release` by hand, and reads the *story* that a failure would print.

use kvapi::{Clerk as _, Version};
use tester::{assert_eq, lab_test};

use crate::harness::{Network, set_up};
use crate::lock_story::{Event, LockJournal, WatchedClerk};

const LOCK_NAME: &str = "l";
/// The value of a lock that nobody holds.
const FREE: &str = "";

/// Client 0 repeats its release after client 1 has acquired the lock, which lets client 2 in.
#[test]
fn the_story_of_two_holders_has_the_release_between_them() {
    lab_test!(|| {
        let harness = set_up("Test: the story of a lock", Network::Reliable);
        let journal = LockJournal::default();
        let client_0 = WatchedClerk::new(&harness.make_clerk(), &journal);
        let client_1 = WatchedClerk::new(&harness.make_clerk(), &journal);
        let client_2 = WatchedClerk::new(&harness.make_clerk(), &journal);

        // The lock passes correctly from client 0 to client 1.
        acquire(&client_0, "a", Version::ZERO);
        client_0.record(Event::ReleaseCalled);
        assert_eq!(client_0.put(LOCK_NAME, FREE, Version::new(1)), Ok(()));
        acquire(&client_1, "b", Version::new(2));

        // Client 0 is still in `release`, and frees the lock a second time.
        assert_eq!(client_0.put(LOCK_NAME, FREE, Version::new(3)), Ok(()));
        client_0.record(Event::ReleaseReturned);
        acquire(&client_2, "c", Version::new(4));

        // The steps are visible only in the `Debug` form, whose escaped quotes are hard to read.
        let story = format!("{:?}", client_2.story()).replace("\\\"", "'");
        for step in [
            "client-1's acquire returns, after Put(l, 'b', version 2) → OK",
            "in release, client-0 calls Put(l, '', version 3) → OK, while client-1 holds the lock",
            "client-2's acquire returns, after Put(l, 'c', version 4) → OK",
        ] {
            assert!(story.contains(step), "{step} is missing in {story}");
        }
        assert!(!story.contains("version 1"), "the correct release is in {story}");
        harness.cleanup();
    });
}

/// Does what `acquire` does when it finds the lock free at this version.
fn acquire(client: &WatchedClerk, holder: &str, version: Version) {
    assert_eq!(client.put(LOCK_NAME, holder, version), Ok(()));
    client.record(Event::AcquireReturned);
}
