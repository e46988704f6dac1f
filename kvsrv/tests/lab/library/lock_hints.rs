//! If a free lock cannot be acquired, the hint suspects the lock only if its key has been written.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::TestOptions;
use tester::kv::KvHarness;
use tester::verdicts::Backend;

use crate::extra::lock_names::NamedLock;
use crate::harness::{Network, set_up};

const HINT: &str = "who wrote the holder into its key?";

/// Each call takes this long, so that a lock which keeps trying reaches its deadline.
const CALL_TIME: Duration = Duration::from_millis(100);

/// Stands in for a server on which no Put takes effect.
struct FrozenClerk {
    /// The value of the lock's key; `None` if the key does not exist.
    holder: Option<&'static str>,
}

impl Clerk for FrozenClerk {
    fn get_until(&self, _: Instant, _: &str) -> Result<(String, Version), Error> {
        labrt::sleep(CALL_TIME);
        let holder = self.holder.ok_or(Error::NoKey)?;
        Ok((holder.to_owned(), Version::new(1)))
    }

    fn put_until(&self, _: Instant, _: &str, _: &str, _: Version) -> Result<(), Error> {
        labrt::sleep(CALL_TIME);
        Err(Error::Maybe)
    }
}

/// Does what the lab test does with a free lock, but through a [`FrozenClerk`].
fn acquire(holder: Option<&'static str>) {
    let default_harness = set_up("Test: a lock that stays closed", Network::Unreliable);

    // A harness creates the clerks, so ours needs a second harness on the same cluster.
    let cluster = default_harness.cluster().clone();
    let random_keys = false;
    let harness = KvHarness::new(cluster, move |_, _| FrozenClerk { holder }, random_keys);

    let lock = NamedLock::new(&harness.make_clerk(), "a", Network::Unreliable);
    lock.acquire_while_holding("no lock");
}

fn failure_report(holder: Option<&'static str>) -> String {
    let seed = 1;
    let run =
        tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), move || acquire(holder));

    let report = run.verdict.report();
    assert!(report.contains("the lock a is free"), "{report}");
    report.to_owned()
}

#[test]
fn a_lock_is_suspected_if_its_key_names_a_holder() {
    let report = failure_report(Some("somebody"));
    assert!(report.contains(HINT), "{report}");
}

#[test]
fn a_lock_is_not_suspected_if_the_server_creates_no_key() {
    let report = failure_report(None);
    assert!(!report.contains(HINT), "{report}");
}
