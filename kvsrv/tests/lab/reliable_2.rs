//! Lab 2: the server on a reliable network.
//!
//! A Put takes effect only if it names the key's present version, which is 0 for an absent key. No
//! message is lost here, so no clerk has to retry, and no Put may return `ErrMaybe`.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use tester::kv::{ClientResult, check_result};
use tester::lab_test;

use crate::harness::{Network, set_up};

/// Checks each rule for Get and Put once.
#[test]
fn reliable_put_2() {
    const VALUE: &str = "6.5840";

    lab_test!(|| {
        let harness = set_up("One client and reliable Put", Network::Reliable);
        let clerk = harness.make_clerk();

        // Version 0 creates a key, but only once.
        check_result("Put(k, version 0)", clerk.put("k", VALUE, Version::ZERO), Ok(()));
        check_result("Get(k)", clerk.get("k"), Ok((VALUE.to_owned(), Version::new(1))));
        check_result(
            "Put(k, version 0) when k has version 1, on a reliable network,",
            clerk.put("k", VALUE, Version::ZERO),
            Err(Error::Version),
        );

        // No other version creates a key.
        let result = clerk.put("y", VALUE, Version::new(1));
        check_result("Put(y, version 1) of a missing key", result, Err(Error::NoKey));
        check_result("Get(y) of a missing key", clerk.get("y"), Err(Error::NoKey));
        harness.cleanup();
    });
}

/// Ten clients compete for one key. Catches: a server that compares the version and writes in two
/// separate steps, so that two Puts for the same version succeed.
#[test]
fn put_concurrent_reliable_2() {
    const KEY: &str = "k";
    const CLIENTS: usize = 10;
    const RUN_TIME: Duration = Duration::from_secs(1);

    lab_test!(|| {
        let title = "Test: many clients racing to put values to the same key";
        let harness = set_up(title, Network::Reliable);

        // Each client writes until it is stopped, and counts its successful Puts.
        let results = harness.spawn_clients_and_wait(CLIENTS, RUN_TIME, {
            let harness = harness.clone();
            move |id, clerk, stop| harness.one_client_put(id as i64, clerk, &[KEY.to_owned()], stop)
        });

        // The harness adds these counts to `total`, which must then equal the key's version.
        let clerk = harness.make_clerk();
        let mut total = ClientResult::default();
        let is_reliable = true;
        harness.check_put_concurrent(&clerk, KEY, &results, &mut total, is_reliable);

        // Porcupine checks that the history of all calls is linearizable.
        harness.check_porcupine();
        harness.cleanup();
    });
}
