//! Environments in which a service once failed to make progress. They are spelled out, because a
//! seed would silently stand for another environment after any change of the draw.
//!
//! Each test runs the whole [scenario](crate::scenario), with all of its checks. The odd numbers
//! describe the run that failed, and have no meaning of their own. A test lists only how it differs
//! from [`Environment::plain`]: three servers with fast disks, links of 10 Mbit/s and a timeout of
//! 1 s, which are offered four times the load that they can carry.

use std::time::Duration;

use kvraft::versioned::Machine as Kvraft;
use rsm::Reads::ReadIndex;
use shardkv::group::Machine as Shardkv;
use tester::lab_test;

use crate::costly::Costly;
use crate::environment::{Environment, MBIT, MIB, Network, SECOND, Upset};
use crate::options;
use crate::scenario::run;
use crate::services::Service;
use crate::workload::Uneven;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The body of a test that runs `S` in the plain environment after this `change`.
fn run_with<S: Service>(change: fn(&mut Environment)) -> impl Fn() + Send + Sync + 'static {
    move || {
        let mut environment = Environment::plain();
        change(&mut environment);
        run::<S>(environment);
    }
}

/// Each value occupies a link for over half a second, so two in one batch exceed the timeout.
#[test]
fn a_batch_of_large_values_does_not_outlast_the_timeout() {
    let body = run_with::<Kvraft>(|environment| {
        environment.latency = ms(8);
        environment.bandwidth = 15 * MBIT;
        environment.value_bytes = Uneven::even(MIB);
        environment.sync_times = vec![ms(7), ms(13), ms(11)];
        environment.read_share = 0.5;
        environment.clients = 9;
        environment.upset = Upset::Burst(37);
    });
    lab_test!(options(), body);
}

#[test]
fn the_waits_in_queue_and_log_together_do_not_outlast_a_short_deadline() {
    let body = run_with::<Kvraft>(|environment| {
        environment.sync_times = vec![ms(15), ms(8), ms(10)];
        environment.bandwidth = 11 * MBIT;
        environment.value_bytes = Uneven::even(308e3);
        environment.read_share = 0.1;
        environment.reads = ReadIndex;
        environment.clients = 13;
        environment.deadline = ms(1300);
        environment.upset = Upset::Burst(53);
    });
    lab_test!(options(), body);
}

#[test]
fn a_pipeline_gets_deep_enough_for_the_disks() {
    let body = run_with::<Kvraft>(|environment| {
        environment.sync_times = vec![ms(108), ms(236), ms(215)];
        environment.latency = ms(4);
        environment.bandwidth = 16 * MBIT;
        environment.value_bytes = Uneven::even(27e3);
        environment.clients = 243;
        environment.upset = Upset::Failover(ms(5500));
    });
    lab_test!(options(), body);
}

/// Over a long link, earlier reads used up a read's allowance while it waited for the leader's
/// confirmation, so most reads were refused.
#[test]
fn reads_are_not_refused_while_the_machine_is_idle() {
    let body = run_with::<Costly>(|environment| {
        environment.latency = ms(177);
        environment.cost_secs = Uneven { usual: 0.008, high: 0.133, high_share: 0.33 };
        environment.read_share = 0.9;
        environment.reads = ReadIndex;
        environment.clients = 51;
        environment.deadline = ms(13_500);
        // The bug is one of the steady state. After a failover, the result would depend on the new
        // leader's backlog instead (docs/services/overload.md, "Limits").
        environment.measured_requests = 100;
    });
    lab_test!(options(), body);
}

/// A sync takes a whole second, so `wire` must allow a follower several seconds for its answer.
#[test]
fn calls_do_not_fail_while_they_wait_for_a_disk() {
    let body = run_with::<Costly>(|environment| {
        environment.network = Network::Wire;
        environment.sync_times = vec![SECOND; 3];
        environment.latency = ms(120);
        environment.cost_secs = Uneven::even(0.073);
        environment.read_share = 0.9;
        environment.reads = ReadIndex;
        environment.timeout = ms(3400);
        environment.deadline = ms(11_700);
        environment.clients = 145;
        environment.upset = Upset::Failover(ms(9600));
    });
    lab_test!(options(), body);
}

/// If a follower handled pipelined requests out of order, the leader would have to resend them.
#[test]
fn pipelined_requests_do_not_swap_places() {
    let body = run_with::<Costly>(|environment| {
        environment.network = Network::Wire;
        environment.sync_times = vec![ms(3); 5];
        environment.latency = ms(1) / 10;
        environment.value_bytes = Uneven::even(37e3);
        environment.cost_secs = Uneven::even(0.011);
        environment.read_share = 0.1;
        environment.clients = 136;
        environment.upset = Upset::Burst(376);
    });
    lab_test!(options(), body);
}

#[test]
fn clerks_wait_for_the_reply_to_their_retry() {
    let body = run_with::<Costly>(|environment| {
        environment.network = Network::Wire;
        environment.sync_times = vec![ms(301); 3];
        environment.read_share = 0.1;
        environment.reads = ReadIndex;
        environment.cost_secs = Uneven { usual: 0.001, high: 0.368, high_share: 0.09 };
        environment.clients = 88;
        environment.deadline = ms(4800);
        environment.upset = Upset::Burst(279);
        // Each heavy request that misses its deadline would take a large part of a short
        // measurement, whose result would then depend mostly on the seed.
        environment.measured_requests = 500;
    });
    lab_test!(options(), body);
}

/// Behind a costly write and a costly read, each write was answered just after its clerk had left.
/// The retry was admitted immediately, and met the same delay.
#[test]
fn answers_do_not_keep_coming_too_late() {
    let body = run_with::<Costly>(|environment| {
        environment.sync_times = vec![ms(131); 3];
        environment.latency = ms(108);
        environment.cost_secs = Uneven { usual: 0.021, high: 0.884, high_share: 0.37 };
        environment.read_share = 0.9;
        environment.reads = ReadIndex;
        environment.clients = 13;
        environment.deadline = ms(9600);
        // The clerks fall into step only now and then, so even this long run shows the fault under
        // only a third of the seeds. The full CI runs twenty.
        environment.measured_requests = 800;
    });
    lab_test!(options(), body);
}

/// The followers' replies waited for their disks. The leader then sent heartbeats that need no
/// save, but a large value delayed them, and it stepped down.
#[test]
fn a_leader_of_distant_servers_with_slow_disks_stays() {
    let body = run_with::<Kvraft>(|environment| {
        environment.network = Network::Wire;
        environment.sync_times = vec![SECOND; 5];
        environment.latency = ms(195);
        environment.bandwidth = 17 * MBIT;
        environment.value_bytes = Uneven { usual: 2256.0, high: MIB, high_share: 0.5 };
        environment.timeout = ms(4400);
        *environment = environment.clone().with_load(0.2);
    });
    lab_test!(options(), body);
}

/// With a fixed send window of 256 KiB, each value needed five round trips, which took longer than
/// the timeout.
#[test]
fn large_values_are_answered_between_distant_sites() {
    let body = run_with::<Kvraft>(|environment| {
        environment.network = Network::Wire;
        environment.latency = ms(200);
        environment.bandwidth = 1000 * MBIT;
        environment.value_bytes = Uneven::even(MIB);
        let one_call_per_second = 1.0 / environment.capacity();
        *environment = environment.clone().with_load(one_call_per_second);
    });
    lab_test!(options(), body);
}

/// The controller was too impatient for such a group. It waited only 500 ms for a sign that the
/// group is up, and no longer for a chunk of a shard than a client waits for a request.
#[test]
fn a_distant_group_takes_shards_while_it_is_overloaded() {
    let body = run_with::<Shardkv>(|environment| {
        environment.latency = ms(200);
        environment.value_bytes = Uneven::even(50e3);
        environment.state_bytes = 4 << 20;
        environment.clients = 50;
        environment.deadline = 4 * SECOND;
        environment.upset = Upset::Leave;
    });
    lab_test!(options(), body);
}
