//! Checking a request costs its leader no second decoding.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use labrpc::Group;
use rsm::StateMachine;
use serde::{Deserialize, Deserializer, Serialize};

use crate::support::{start_group, wait_for_leader};

/// A request that is unlike the samples with which a server checks its types.
const COUNTED: u64 = 0x5ca1_ab1e;

/// How often any server of the current simulation has decoded [`COUNTED`].
#[derive(Default)]
struct Decodings(AtomicUsize);

fn count_decoding<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    let value = u64::deserialize(input)?;
    if let (COUNTED, Some(decodings)) = (value, labrt::sim::local::<Decodings>()) {
        decodings.0.fetch_add(1, Ordering::Relaxed);
    }
    Ok(value)
}

/// Both the machine and its request, which adds to it.
#[derive(Default, Serialize, Deserialize)]
struct Sum(#[serde(deserialize_with = "count_decoding")] u64);

impl StateMachine for Sum {
    type Request = Sum;
    type Reply = ();

    fn do_op(&mut self, more: Sum) {
        self.0 += more.0;
    }
}

/// The leader executes the copy that it has decoded in order to check the request.
#[test]
fn every_server_decodes_a_request_once() {
    let run = labrt::sim::run(labrt::sim::Config::new(1), || {
        let group = Group::new(3);
        let servers = start_group(&group, Sum::default);
        servers[wait_for_leader(&servers)].submit(Sum(COUNTED)).unwrap();
        labrt::sleep(Duration::from_secs(1));

        for server in &servers {
            assert_eq!(server.read_machine(|sum| sum.0), Some(COUNTED));
            server.kill();
        }
        labrt::sim::local::<Decodings>().unwrap().0.load(Ordering::Relaxed)
    });
    assert_eq!(run.result.unwrap(), 3);
}
