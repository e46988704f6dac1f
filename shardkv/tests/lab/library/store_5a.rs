//! The store of the configuration is unreachable or slow. A clerk must not wait for it while its
//! cached group could answer, but must wait long enough when it needs the new configuration.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use labrpc::LinkFaults;
use tester::lab_test;

use crate::harness::{FIRST_GID, Fixture, in_background};
use crate::proxy::STORE_SERVER;

const KEY: &str = "k";

/// The group restarts while a Get waits, and the store stays unreachable. The long outage shows
/// that the clerk's waits for the store stop growing.
#[test]
fn a_clerk_returns_to_its_group_while_the_store_is_unreachable_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a group recovers before the store ...");
        let clerk = fixture.make_clerk();
        fixture.kv.put_at_least_once(&clerk, KEY, "v", Version::ZERO);
        clerk.client().disconnect(STORE_SERVER);

        // Threads wait in real time.
        let long_outage = Duration::from_secs(if labrt::is_simulated() { 33 } else { 3 });
        // An election, and the longest wait for the store, which is 8 s.
        let recovery_limit = Duration::from_secs(12);

        for outage in [Duration::from_millis(500), long_outage] {
            fixture.group(FIRST_GID).shutdown();
            let deadline = labrt::now() + outage + recovery_limit;
            let clerk = clerk.clone();
            let get = in_background(move || clerk.get_until(deadline, KEY));

            labrt::sleep(outage);
            fixture.group(FIRST_GID).start_servers();
            assert_eq!(get.recv().unwrap(), Ok(("v".to_owned(), Version::new(1))), "{outage:?}");
        }
        fixture.finish();
    });
}

/// The clerk's group is gone, and each round trip takes 1.5 s, which is most of the timeout of
/// an attempt. The clerk must accept the store's first reply.
#[test]
fn a_clerk_waits_for_a_distant_store_5a() {
    const LATENCY: Duration = Duration::from_millis(750);
    const TIME_LIMIT: Duration = Duration::from_secs(30);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): the store is far away ...");
        let clerk = fixture.make_clerk();
        fixture.kv.put_at_least_once(&clerk, KEY, "v", Version::ZERO);
        let new_gid = fixture.new_gid();
        fixture.add_groups(&[new_gid]);
        fixture.remove_groups(&[FIRST_GID]);

        clerk.client().set_links(&LinkFaults { latency: LATENCY, ..LinkFaults::default() });
        let proxy = fixture.proxy_of(&clerk);
        proxy.count_calls_to([vec![STORE_SERVER], fixture.group(new_gid).server_names()].concat());
        let result = clerk.get_until(labrt::now() + TIME_LIMIT, KEY);
        assert_eq!(result, Ok(("v".to_owned(), Version::new(1))));

        let queries = proxy.counted_calls().iter().take_while(|call| call.is_to_store()).count();
        assert_eq!(queries, 1, "queries before the first call to the new group");
        fixture.finish();
    });
}
