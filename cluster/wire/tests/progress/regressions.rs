//! Environments in which a service once failed to make progress. They are spelled out, because a
//! seed would silently stand for another environment after any change of the draw.

use std::time::Duration;

use kvraft::versioned::Machine as Kvraft;
use rsm::Reads::ReadIndex;
use shardkv::group::Machine as Shardkv;
use tester::lab_test;

use crate::environment::{Environment, MBIT, SECOND, Uneven, Upset};
use crate::services::{Costly, Service};
use crate::{options, run};

const MIB: f64 = (1 << 20) as f64;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The body of a test that runs `S` in the plain environment after this `change`.
fn changed<S: Service>(change: fn(&mut Environment)) -> impl Fn() + Send + Sync + 'static {
    move || {
        let mut environment = Environment::plain();
        change(&mut environment);
        run::<S>(environment);
    }
}

#[test]
fn a_batch_of_large_values_does_not_outlast_the_timeout() {
    let body = changed::<Kvraft>(|it| {
        (it.latency, it.bandwidth, it.sizes) = (ms(8), 15 * MBIT, Uneven::even(MIB));
        (it.syncs, it.read_share) = (vec![ms(7), ms(13), ms(11)], 0.5);
        (it.clients, it.upset) = (9, Upset::Burst(37));
    });
    lab_test!(options(), body);
}

#[test]
fn the_waits_in_queue_and_log_together_do_not_outlast_a_short_deadline() {
    let body = changed::<Kvraft>(|it| {
        (it.syncs, it.bandwidth) = (vec![ms(15), ms(8), ms(10)], 11 * MBIT);
        (it.sizes, it.read_share, it.reads) = (Uneven::even(308e3), 0.1, ReadIndex);
        (it.clients, it.deadline, it.upset) = (13, ms(1300), Upset::Burst(53));
    });
    lab_test!(options(), body);
}

#[test]
fn a_pipeline_gets_deep_enough_for_the_disks() {
    let body = changed::<Kvraft>(|it| {
        (it.syncs, it.latency) = (vec![ms(108), ms(236), ms(215)], ms(4));
        (it.bandwidth, it.sizes) = (16 * MBIT, Uneven::even(27e3));
        (it.clients, it.upset) = (243, Upset::Failover(ms(5500)));
    });
    lab_test!(options(), body);
}

#[test]
fn reads_are_not_refused_while_the_machine_is_idle() {
    let body = changed::<Costly>(|it| {
        (it.latency, it.costs) = (ms(177), Uneven { usual: 0.008, high: 0.133, share: 0.33 });
        (it.read_share, it.reads) = (0.9, ReadIndex);
        (it.clients, it.deadline, it.upset) = (51, ms(13_500), Upset::Failover(ms(5200)));
    });
    lab_test!(options(), body);
}

#[test]
fn calls_do_not_fail_while_they_wait_for_a_disk() {
    let body = changed::<Costly>(|it| {
        (it.uses_wire, it.syncs, it.latency) = (true, vec![SECOND; 3], ms(120));
        (it.costs, it.read_share, it.reads) = (Uneven::even(0.073), 0.9, ReadIndex);
        (it.timeout, it.deadline) = (ms(3400), ms(11_700));
        (it.clients, it.upset) = (145, Upset::Failover(ms(9600)));
    });
    lab_test!(options(), body);
}

#[test]
fn pipelined_requests_do_not_swap_places() {
    let body = changed::<Costly>(|it| {
        (it.uses_wire, it.syncs, it.latency) = (true, vec![ms(3); 5], ms(1) / 10);
        (it.sizes, it.costs, it.read_share) = (Uneven::even(37e3), Uneven::even(0.011), 0.1);
        (it.clients, it.upset) = (136, Upset::Burst(376));
    });
    lab_test!(options(), body);
}

#[test]
fn clerks_wait_for_the_reply_to_their_retry() {
    let body = changed::<Costly>(|it| {
        (it.uses_wire, it.syncs) = (true, vec![ms(301); 3]);
        (it.read_share, it.reads) = (0.1, ReadIndex);
        it.costs = Uneven { usual: 0.001, high: 0.368, share: 0.09 };
        (it.clients, it.deadline, it.upset) = (88, ms(4800), Upset::Burst(279));
        // Each heavy request that misses its deadline would take a large part of a short
        // measurement, whose result would then depend mostly on the seed.
        it.measured_requests = 250;
    });
    lab_test!(options(), body);
}

/// A window of 256 KiB needed five round trips for each, which took longer than the timeout.
#[test]
fn large_values_are_answered_between_distant_sites() {
    let body = changed::<Kvraft>(|it| {
        (it.uses_wire, it.latency, it.bandwidth) = (true, ms(200), 1000 * MBIT);
        it.sizes = Uneven::even(MIB);
        *it = it.clone().with_load(1.0 / it.capacity());
    });
    lab_test!(options(), body);
}

/// The controller gave a group 500 ms to show that it is up, and a chunk the clients' timeout.
#[test]
fn a_distant_group_takes_shards_while_it_is_overloaded() {
    let body = changed::<Shardkv>(|it| {
        (it.latency, it.sizes) = (ms(200), Uneven::even(50e3));
        (it.state, it.clients, it.deadline, it.upset) = (4 << 20, 50, 4 * SECOND, Upset::Leave);
    });
    lab_test!(options(), body);
}
