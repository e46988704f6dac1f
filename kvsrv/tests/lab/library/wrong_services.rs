//! The reports of a clerk that sends too few requests, and of a server that accepts too many Puts.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Put, PutReply, Version};
use labrpc::{Method, Service};
use tester::safety::Findings;
use tester::{Cluster, ClusterOptions, ServerName, fatal, hosted};

use super::{assert_in_order, full_report};
use crate::extra::retries::check_retries;
use crate::harness::{Network, set_up};
use crate::witness::ServerWitness;

/// The report of a call that has 10 s, sends nothing, and gives up after `seconds`.
fn report_of_timeout(seconds: u64) -> String {
    full_report("few_requests", move || {
        let harness = set_up("Test: few requests", Network::Reliable);
        check_retries(&harness.cluster().group(0), "Get", |_| {
            labrt::sleep(Duration::from_secs(seconds));
            Err(Error::TimedOut)
        });
    })
}

#[test]
fn pauses_are_blamed_only_if_the_call_lasts_until_its_deadline() {
    let early = report_of_timeout(5);
    assert_in_order(&early, &["after 5.0 s", "a clerk retries until its deadline"]);
    assert!(!early.contains("a clerk pauses"), "{early}");

    assert_in_order(&report_of_timeout(10), &["a clerk pauses for at most 100 ms"]);
}

/// The report of a test that fails after its server has accepted Puts with these versions.
fn report_of_puts(versions: [u64; 2]) -> String {
    full_report("accepted_puts", move || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| {
            let accept = |_| PutReply { outcome: Ok(()) };
            vec![hosted([Service::new(Put::SERVICE).method::<Put>(accept)], || {})]
        });
        let client = cluster.make_client();
        let witness = ServerWitness::new(Findings::of_run());
        let clerk = kvsrv::Clerk::new(witness.watch(&client, client.end_to(ServerName::new(0, 0))));

        for version in versions {
            clerk.put("k", "v", Version::new(version)).unwrap();
        }
        fatal!("the end");
    })
}

#[test]
fn a_put_that_the_server_had_to_reject_leads_the_report() {
    assert_in_order(&report_of_puts([0, 0]), &["the same version, 0", "then: the end"]);
    assert_in_order(&report_of_puts([0, 1 << 32]), &["far above", "then: the end"]);

    // The replies to the Puts in between may have been lost.
    let innocent = report_of_puts([0, 5]);
    assert!(!innocent.contains("has accepted"), "{innocent}");
}
