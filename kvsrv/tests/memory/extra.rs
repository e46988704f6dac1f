//! The bound on memory that the course has had since 2026. It is so tight that the server cannot
//! even keep a table with a small entry for each client.

use std::ops::Range;
use std::time::Duration;

use kvapi::{Clerk as _, Version};
use kvsrv::Clerk;
use labrpc::ClientEnd;
use tester::kv::rand_value;
use tester::{ServerName, lab_test};

use crate::{HEAP, MEASUREMENT, VALUE_BYTES, memory_test, start_server};

/// The only server of the cluster.
const SERVER: ServerName = ServerName::new(0, 0);

const CLIENTS: u64 = 20_000;
/// The memory that stays allocated for each client's Put must be less than this.
const BYTES_PER_CLIENT: usize = 10;
/// Puts before the measurement. They let the buffers of the simulation reach their size.
const WARM_UP_PUTS: u64 = 2_000;
/// The time after which the timers of all calls have expired, and freed their memory.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// Each client makes one Put and exits. So all memory that remains is the server's.
#[test]
fn mem_ten_bytes_for_each_client_2() {
    // The heap is that of the whole process, so no other test may run meanwhile.
    let _only_test = MEASUREMENT.lock();
    lab_test!(memory_test(), || {
        let cluster = start_server();
        cluster.begin("Test: memory that remains of clients");
        let server = cluster.make_client().end_to(SERVER);
        let value = rand_value(VALUE_BYTES);

        put_with_new_clerks(&server, &value, 0..WARM_UP_PUTS);
        let bytes_before = HEAP.allocated();
        put_with_new_clerks(&server, &value, WARM_UP_PUTS..WARM_UP_PUTS + CLIENTS);
        let growth = HEAP.allocated().saturating_sub(bytes_before);

        assert!(
            growth < CLIENTS as usize * BYTES_PER_CLIENT,
            "{growth} bytes of memory remain of {CLIENTS} Puts to one key, which is {} for each, \
             but must be less than {BYTES_PER_CLIENT}; a value has {VALUE_BYTES} bytes\n\
             hint: does the server keep old values, or anything about its clients?",
            growth / CLIENTS as usize
        );
        cluster.end();
        cluster.cleanup();
    });
}

/// Overwrites one key at each of these versions, each time with a clerk that is then dropped.
/// Returns when the calls have left nothing behind.
fn put_with_new_clerks(server: &ClientEnd, value: &str, versions: Range<u64>) {
    for version in versions {
        let result = Clerk::new(server.clone()).put("k", value, Version::new(version));
        assert_eq!(result, Ok(()), "Put number {version}");
    }
    labrt::sleep(SETTLE_TIME);
}
