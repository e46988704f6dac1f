//! Lab 2: the server on a network that loses requests and replies.
//!
//! If the reply to a Put is lost, the server rejects the clerk's retry, and the clerk must return
//! `ErrMaybe`. This test has only one client, so it knows more than the clerk does: nobody else can
//! have used the version, and the Put must have taken effect.

use kvapi::{Error, Version};
use tester::kv::{KvHarness, TestClerk};
use tester::{fatal, lab_test};

use crate::harness::{Network, set_up};

const KEY: &str = "k";

/// With this many writes, the network is all but certain to lose one of the replies.
const WRITES: u64 = 100;

/// A Put takes effect only once, even if the clerk cannot know whether it was executed. A Put with
/// an old version never takes effect.
#[test]
fn unreliable_net_2() {
    lab_test!(|| {
        let harness = set_up("One client", Network::Unreliable);
        let clerk = harness.make_clerk();

        let mut uncertain_puts = 0;
        for version in (0..WRITES).map(Version::new) {
            uncertain_puts += put_until_certain(&harness, &clerk, version);

            // Exactly one Put has taken effect, and it was the first, whose value is 0.
            let (new_version, value) = harness.get_json::<u64>(&clerk, KEY);
            if (new_version, value) != (version.next(), 0) {
                harness.classify_failure(KEY);
                fatal!(
                    "Get({KEY}) gave {value} at version {new_version}, expected 0 at version {}",
                    version.next()
                );
            }
        }

        assert!(
            uncertain_puts > 0,
            "none of {WRITES} Puts returned ErrMaybe, although the network loses replies"
        );
        harness.check_porcupine();
        harness.cleanup();
    });
}

/// Puts the values 0, 1, 2, … with the same version until a result is not `ErrMaybe`. The first Put
/// uses the version up, so a later one must be rejected. Returns how many results were `ErrMaybe`.
fn put_until_certain(harness: &KvHarness, clerk: &TestClerk, version: Version) -> u64 {
    let mut attempt = 0;
    loop {
        let result = harness.put_json(clerk, KEY, &attempt, version);
        if result != Err(Error::Maybe) {
            let expected = if attempt == 0 { Ok(()) } else { Err(Error::Version) };
            if result != expected {
                harness.classify_failure(KEY);
                fatal!(
                    "version {version}, Put number {attempt} gave {result:?}, expected {expected:?}"
                );
            }
            return attempt;
        }
        attempt += 1;
    }
}
