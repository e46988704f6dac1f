//! A cluster of one server with a test harness.

use kvsrv::KvServer;
use labrpc::ClientEnd;
use tester::kv::KvHarness;
use tester::{Client, Cluster, ClusterOptions, Findings, hosted};

use crate::witness::CheckedClerk;

/// Sets up a test and prints its first line.
pub fn set_up(title: &str, reliable: bool) -> KvHarness {
    start(title, reliable, false)
}

/// Like [`set_up`], for a test of the clerk: it fails as soon as the witness sees a broken rule.
pub fn set_up_strict(title: &str, reliable: bool) -> KvHarness {
    start(title, reliable, true)
}

fn start(title: &str, reliable: bool, is_strict: bool) -> KvHarness {
    let cluster = Cluster::new(ClusterOptions::new(1).reliable(reliable), |_setup| {
        vec![hosted([KvServer::new().service()], || {})]
    });
    cluster.begin(title);
    let findings = Findings::of_run();
    let clerk = move |client: &Client, servers: Vec<ClientEnd>| {
        CheckedClerk::new(client, servers[0].clone(), findings.clone(), is_strict)
    };
    KvHarness::new(cluster, clerk, false)
}
