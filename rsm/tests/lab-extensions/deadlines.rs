//! A blocking call returns at its deadline, whatever it has had to wait for until then.

use std::time::Duration;

use labrpc::Group;
use labrt::sleep;
use rsm::{ReadError, Rsm, StateMachine, SubmitError};
use serde::{Deserialize, Serialize, Serializer};
use tester::lab_test;

use crate::machines::sums::{Request, announcing, first};
use crate::support::{start_group, wait_for_leader};

const TIMEOUT: Duration = Duration::from_millis(200);

/// How late a call may return on a busy machine. All delays in these tests are longer.
const TOLERANCE: Duration = Duration::from_millis(150);

/// Takes nearly a whole [`TIMEOUT`] to encode.
#[derive(Serialize, Deserialize)]
struct SlowRequest(#[serde(serialize_with = "encode_slowly")] u64);

/// Marks the request of a test, as opposed to the samples with which a server checks its types.
const REAL: u64 = 0x5ca1_ab1e;

fn encode_slowly<S: Serializer>(value: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    if *value == REAL {
        sleep(TIMEOUT * 9 / 10);
    }
    value.serialize(serializer)
}

#[derive(Default, Serialize, Deserialize)]
struct Idle;

impl StateMachine for Idle {
    type Request = SlowRequest;
    type Reply = u64;

    fn do_op(&mut self, _: SlowRequest) -> u64 {
        0
    }
}

/// Runs `call`, and checks that it returns after `limit`, neither early nor late.
fn expect_return_after<R>(limit: Duration, call: impl FnOnce() -> R) -> R {
    let began = labrt::now();
    let outcome = call();
    let took = began.elapsed();
    assert!((limit..limit + TOLERANCE).contains(&took), "it took {took:?} instead of {limit:?}");
    outcome
}

/// Submits `request` to a leader that is cut off before it has committed anything.
fn submit_to_lone_leader<M: StateMachine<Reply = u64> + Default>(request: M::Request) {
    let group = Group::new(3);
    let servers = start_group(&group, M::default);
    let leader = wait_for_leader(&servers);
    group.partition(&[leader]);

    let outcome = expect_return_after(TIMEOUT, || servers[leader].submit_within(TIMEOUT, request));

    assert_eq!(outcome, Err(SubmitError::TimedOut));
    servers.iter().for_each(Rsm::kill);
}

/// The first request of a new group waits while the leader asks the members about their builds.
#[test]
fn the_wait_for_an_announcement_counts_towards_the_timeout() {
    lab_test!(|| submit_to_lone_leader::<announcing::Sum>(Request::Add(1)));
}

#[test]
fn the_encoding_of_a_request_counts_towards_the_timeout() {
    lab_test!(|| submit_to_lone_leader::<Idle>(SlowRequest(REAL)));
}

/// A sole voter confirms a read without waiting for anybody, but its machine may be busy.
#[test]
fn a_read_in_a_group_of_one_does_not_outwait_its_timeout_for_the_machine() {
    lab_test!(|| {
        let group = Group::new(1);
        let servers = start_group(&group, first::Sum::default);
        let server = servers[wait_for_leader(&servers)].clone();
        server.submit(Request::Add(1)).unwrap();

        let busy = server.clone();
        let holder = tester::spawn(move || busy.with_machine(|_| sleep(5 * TIMEOUT)));
        sleep(TIMEOUT);
        let outcome = expect_return_after(2 * TIMEOUT, || server.read(TIMEOUT, |_| ()));
        assert_eq!(outcome, Err(ReadError::TimedOut));

        holder.join().unwrap();
        assert_eq!(server.read(TIMEOUT, |_| 7), Ok(7));
        server.kill();
    });
}
