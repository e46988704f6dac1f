//! The report of a broken lock shows the release that has freed it.

use kvapi::{Clerk as _, Version};
use tester::{assert_eq, lab_test};

use crate::harness::set_up;
use crate::lock_story::{Event, LockJournal, WatchedClerk};

/// Client 0 repeats its release after client 1 has acquired the lock, which lets client 2 in.
#[test]
fn the_story_of_two_holders_has_the_release_between_them() {
    lab_test!(|| {
        let (h, journal) = (set_up("Test: the story of a lock", true), LockJournal::default());
        let clerks = [(); 3].map(|()| WatchedClerk::new(&h.make_clerk(), &journal));
        let put = |client: usize, value, version| {
            assert_eq!(clerks[client].put("l", value, Version::new(version)), Ok(()));
        };
        put(0, "a", 0);
        clerks[0].record(Event::Acquired);
        clerks[0].record(Event::Releases);
        put(0, "", 1);
        put(1, "b", 2);
        clerks[1].record(Event::Acquired);
        put(0, "", 3);
        clerks[0].record(Event::Released);
        put(2, "c", 4);
        clerks[2].record(Event::Acquired);

        let story = format!("{:?}", clerks[2].story()).replace("\\\"", "'");
        for step in [
            "client-1's acquire returns, after Put(l, 'b', version 2) → OK",
            "in release, client-0 calls Put(l, '', version 3) → OK, while client-1 holds the lock",
            "client-2's acquire returns, after Put(l, 'c', version 4) → OK",
        ] {
            assert!(story.contains(step), "{step} is missing in {story}");
        }
        assert!(!story.contains("version 1"), "the correct release is in {story}");
        h.cleanup();
    });
}
