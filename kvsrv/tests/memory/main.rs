//! Lab 2, memory: the server keeps nothing about its clients, and no old values.
//!
//! Many clients overwrite the same key, and the tests compare the size of the heap before and after
//! that. They have a process of their own, because they count all its allocations.

mod extra;

use std::time::Duration;

use cap::Cap;
use kvapi::{Clerk as _, Error, Version};
use kvsrv::{Clerk, KvServer};
use labrpc::ClientEnd;
use parking_lot::Mutex;
use tester::kv::{KvHarness, TestClerk, rand_value};
use tester::{Client, Cluster, ClusterOptions, TestOptions, hosted, lab_test};

/// Counts the allocated bytes, without limiting them.
#[global_allocator]
static HEAP: Cap<std::alloc::System> = Cap::new(std::alloc::System, usize::MAX);

/// Held by one test at a time, because each counts the memory of the whole process.
static MEASUREMENT: Mutex<()> = Mutex::new(());

/// The size of each value. It is far above the allowance for a client, so old values would show.
const VALUE_BYTES: usize = 1000;

/// The course allows 120 s of wall-clock time. Here a call takes about 0.6 ms of virtual time, so
/// the calls alone take 120 s.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// The options of a test that measures memory, whose seeds must not run in parallel either.
fn memory_test() -> TestOptions {
    TestOptions::default().time_limit(TIME_LIMIT).one_run_at_a_time()
}

/// Starts a cluster of one server on a reliable network.
fn start_server() -> Cluster {
    let options = ClusterOptions::new(1).time_limit(TIME_LIMIT);
    Cluster::new(options, |_setup| vec![hosted([KvServer::new().service()], || {})])
}

/// The course's test, with its bound. All clients stay alive until the end.
#[test]
fn mem_put_many_clients_reliable_2() {
    const CLIENTS: usize = 100_000;
    const MAX_BYTES_PER_CLIENT: usize = 200;
    /// The time in which finished calls free their memory.
    const SETTLE_TIME: Duration = Duration::from_secs(1);

    let _only_test = MEASUREMENT.lock();
    lab_test!(memory_test(), || {
        let make_clerk = |_: &Client, servers: Vec<ClientEnd>| Clerk::new(servers[0].clone());
        let random_keys = false;
        let harness = KvHarness::new(start_server(), make_clerk, random_keys);
        let value = rand_value(VALUE_BYTES);

        // A first, rejected Put creates the client ends, which do not count as the server's memory.
        let clerks: Vec<TestClerk> = (0..CLIENTS).map(|_| harness.make_clerk()).collect();
        for clerk in &clerks {
            assert_eq!(clerk.put("k", "", Version::new(1)), Err(Error::NoKey));
        }
        harness.cluster().begin("Test: memory use many put clients");
        labrt::sleep(SETTLE_TIME);
        let before = HEAP.allocated();

        // Each client replaces the value of the one before it.
        for (version, clerk) in (0..).zip(&clerks) {
            assert_eq!(
                clerk.put("k", &value, Version::new(version)),
                Ok(()),
                "Put number {version}"
            );
        }
        labrt::sleep(SETTLE_TIME);

        let after = HEAP.allocated();
        let limit = before + CLIENTS * MAX_BYTES_PER_CLIENT;
        assert!(after <= limit, "{before} bytes before the Puts, {after} after: more than {limit}");
        drop(clerks);
        harness.cleanup();
    });
}
