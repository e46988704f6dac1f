//! The oracle checks availability and the use of resources. It must find each kind of waste, on
//! servers that do nothing else. (`raft/tests/lab/library/oracle.rs` applies it to Raft.)
//!
//! The oracle watches a cluster while a *nemesis* executes a schedule of faults. It fails the test
//! if a server exceeds one of the [`Budgets`], which are derived from that schedule.

use std::time::Duration;

use labrpc::{ClientEnd, Method, Responder, Service};
use labrt::{Persister, Write};
use tester::nemesis::{Limits, Nemesis, Schedule};
use tester::oracle::Budgets;
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, GROUP_0, ServerSetup, hosted};

use crate::support::report_of;

/// Takes bytes, and answers immediately.
enum Sink {}
impl Method for Sink {
    const SERVICE: &'static str = "Sink";
    const METHOD: &'static str = "Take";
    type Args = Vec<u8>;
    type Reply = ();
}

/// Takes bytes and never answers.
enum Unanswered {}
impl Method for Unanswered {
    const SERVICE: &'static str = "Sink";
    const METHOD: &'static str = "Swallow";
    type Args = Vec<u8>;
    type Reply = ();
}

/// How server 0 wastes resources. Each kind exceeds one budget before it exceeds any other.
#[derive(Clone, Copy, Debug)]
enum Waste {
    Nothing,
    /// Many small calls.
    Calls,
    /// A few large calls.
    Bytes,
    /// Small calls that are never answered.
    OpenCalls,
    /// Large calls that are never answered.
    OpenBytes,
    /// Tasks that never end.
    Tasks,
    /// A log that is never cut.
    Log,
}

/// Wastes a little every 100 ms, for ever.
fn keep_wasting(waste: Waste, peer: &ClientEnd, disk: &Persister) {
    let bytes = |n: usize| vec![7_u8; n];
    loop {
        match waste {
            Waste::Nothing => return,
            Waste::Calls => {
                for _ in 0..50 {
                    peer.call_then::<Sink>(&bytes(10), drop);
                }
            }
            Waste::Bytes => peer.call_then::<Sink>(&bytes(100_000), drop),
            Waste::OpenCalls => {
                for _ in 0..2 {
                    peer.call_then::<Unanswered>(&bytes(10), drop);
                }
            }
            Waste::OpenBytes => peer.call_then::<Unanswered>(&bytes(50_000), drop),
            Waste::Tasks => {
                for _ in 0..3 {
                    labrt::spawn(|| labrt::sleep(Duration::from_secs(1000)));
                }
            }
            Waste::Log => {
                let write = Write { append: vec![bytes(1000).into()], ..Write::default() };
                disk.write(write).unwrap();
            }
        }
        labrt::sleep(Duration::from_millis(100));
    }
}

/// Starts a server. Server 0 directs its waste at server 1.
fn start_server(setup: &ServerSetup, waste: Waste) -> Vec<Box<dyn Hosted>> {
    if setup.me == 0 {
        let peer = setup.peers[1].clone();
        let disk = setup.persister.clone();
        labrt::spawn(move || {
            labrt::sleep(Duration::from_millis(10)); // until the servers are connected
            keep_wasting(waste, &peer, &disk);
        });
    }

    // A call stays open for as long as its responder exists.
    let responders = labrt::Mutex::new(Vec::new());
    let service = Service::new("Sink").method::<Sink>(|_| ()).deferred_method::<Unanswered>(
        move |_, responder: Responder<Unanswered>| responders.lock().push(responder),
    );
    vec![hosted([service], || {})]
}

/// A schedule of 15 s without faults, whose only purpose is to keep the oracle running.
fn faultless_schedule() -> Schedule {
    Schedule {
        servers: 3,
        clients: 1,
        duration_ms: 15_000,
        value_bytes: 0,
        faults: Vec::new(),
        ..Schedule::generate(1, &Limits::default())
    }
}

/// The report of a run of 15 s in which server 0 wastes resources in the given way, and a client
/// waits for the given time.
fn oracle_report(waste: Waste, client_wait: Duration) -> String {
    report_of(move || {
        let cluster =
            Cluster::new(ClusterOptions::new(3), move |setup| start_server(&setup, waste));

        let schedule = faultless_schedule();
        let mut budgets = Budgets::of(&schedule);
        if let Waste::OpenBytes = waste {
            // These calls would exceed the budget for sent bytes first, so put that out of reach.
            budgets.bytes = 1 << 40;
        }
        let nemesis = Nemesis::start_within(&cluster, GROUP_0, &schedule, Some(budgets), || None);

        // The oracle counts a client as waiting for as long as this guard exists.
        let waiting = cluster.group(GROUP_0).waiting(|| "a client".to_owned());
        labrt::sleep(client_wait);
        drop(waiting);
        nemesis.finish();
    })
}

/// A client of three servers may wait for 6 s.
#[test]
fn a_cluster_within_its_limits_passes() {
    assert_eq!(oracle_report(Waste::Nothing, Duration::from_secs(5)), "");
}

/// The report of a violation names the limit, the server, the figures and the faults.
#[test]
fn each_waste_is_found_and_named() {
    for (waste, what) in [
        (Waste::Calls, "RPCs"),
        (Waste::Bytes, "bytes"),
        (Waste::OpenCalls, "RPCs without an answer"),
        (Waste::OpenBytes, "bytes in memory for RPCs"),
        (Waste::Tasks, "tasks"),
        (Waste::Log, "log bytes"),
    ] {
        let report = oracle_report(waste, Duration::ZERO);
        let line = report.lines().next().unwrap_or_default();
        assert!(line.contains(&format!("limit on {what} exceeded: S0 has ")), "{waste:?}: {line}");
        assert!(line.contains(" are allowed; nobody leads; faults in force: none"), "{line}");
    }
}

#[test]
fn a_client_that_waits_too_long_is_found() {
    let report = oracle_report(Waste::Nothing, Duration::from_secs(12));
    let line = report.lines().next().unwrap_or_default();
    assert!(line.contains("limit on waiting time exceeded: a client has waited for "), "{line}");
}
