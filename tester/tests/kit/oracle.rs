//! The oracle checks availability and the use of resources. It must find each kind of waste, on
//! servers that do nothing else. (`raft/tests/lab/library/oracle.rs` applies it to Raft.)

use std::time::Duration;

use labrpc::{ClientEnd, Method, Responder, Service};
use labrt::{Persister, Write};
use tester::nemesis::{Limits, Nemesis, Schedule};
use tester::oracle::Budgets;
use tester::{Backend, Cluster, ClusterOptions, GROUP_0, ServerSetup, TestOptions, hosted};

/// Takes bytes.
enum Sink {}
impl Method for Sink {
    const SERVICE: &'static str = "Sink";
    const METHOD: &'static str = "Take";
    type Args = Vec<u8>;
    type Reply = ();
}

/// Takes bytes and never answers.
enum Abyss {}
impl Method for Abyss {
    const SERVICE: &'static str = "Sink";
    const METHOD: &'static str = "Swallow";
    type Args = Vec<u8>;
    type Reply = ();
}

/// How server 0 wastes resources.
#[derive(Clone, Copy, Debug)]
enum Waste {
    Nothing,
    /// Small calls, 500 a second.
    Calls,
    /// 100 kB with each heartbeat.
    Bytes,
    /// Makes ten calls per second to a server that does not answer.
    OpenCalls,
    /// The same with 50 kB each.
    OpenBytes,
    /// Thirty tasks a second that never end.
    Tasks,
    /// A log that is never cut.
    Log,
}

fn waste(waste: Waste, peer: &ClientEnd, disk: &Persister) {
    let bytes = |n: usize| vec![7_u8; n];
    loop {
        match waste {
            Waste::Nothing => return,
            Waste::Calls => {
                (0..50).for_each(|_| peer.call_then::<Sink>(&bytes(10), drop));
            }
            Waste::Bytes => peer.call_then::<Sink>(&bytes(100_000), drop),
            Waste::OpenCalls => {
                (0..2).for_each(|_| peer.call_then::<Abyss>(&bytes(10), drop));
            }
            Waste::OpenBytes => peer.call_then::<Abyss>(&bytes(50_000), drop),
            Waste::Tasks => (0..3).for_each(|_| {
                drop(labrt::spawn(|| labrt::sleep(Duration::from_secs(1000))));
            }),
            Waste::Log => {
                let write = Write { append: vec![bytes(1000).into()], ..Write::default() };
                disk.write(write).unwrap();
            }
        }
        labrt::sleep(Duration::from_millis(100));
    }
}

/// The report of a run of 15 s in which server 0 wastes resources in the given way, and a client
/// waits for the given time.
fn report(how: Waste, waits: Duration) -> String {
    let run = tester::run(Backend::Sim, 1, &TestOptions::default(), move || {
        let start = move |setup: ServerSetup| {
            let (peer, disk) = (setup.peers[1].clone(), setup.persister.clone());
            if setup.me == 0 {
                labrt::spawn(move || {
                    labrt::sleep(Duration::from_millis(10));
                    waste(how, &peer, &disk);
                });
            }
            let unanswered = labrt::Mutex::new(Vec::new());
            let service = Service::new("Sink").method::<Sink>(|_| ()).deferred_method::<Abyss>(
                move |_, caller: Responder<Abyss>| unanswered.lock().push(caller),
            );
            vec![hosted([service], || {})]
        };
        let cluster = Cluster::new(ClusterOptions::new(3), start);
        let schedule = Schedule {
            servers: 3,
            clients: 1,
            duration_ms: 15_000,
            value_bytes: 0,
            faults: Vec::new(),
            ..Schedule::generate(1, &Limits::default())
        };
        let mut budgets = Budgets::of(&schedule);
        if let Waste::OpenBytes = how {
            budgets.bytes = 1 << 40; // or it would be exceeded first
        }
        let nemesis = Nemesis::start_within(&cluster, GROUP_0, &schedule, Some(budgets), || None);
        let waiting = cluster.group(GROUP_0).waiting(|| "a client".to_owned());
        labrt::sleep(waits);
        drop(waiting);
        nemesis.finish();
    });
    run.verdict.report().to_owned()
}

#[test]
fn a_cluster_within_its_limits_passes() {
    assert_eq!(report(Waste::Nothing, Duration::from_secs(5)), "");
}

/// The report of a violation names the limit, the server, the figures and the faults.
#[test]
fn each_waste_is_found_and_named() {
    for (how, what) in [
        (Waste::Calls, "RPCs"),
        (Waste::Bytes, "bytes"),
        (Waste::OpenCalls, "RPCs without an answer"),
        (Waste::OpenBytes, "bytes in memory for RPCs"),
        (Waste::Tasks, "tasks"),
        (Waste::Log, "log bytes"),
    ] {
        let report = report(how, Duration::ZERO);
        let line = report.lines().next().unwrap_or_default();
        assert!(line.contains(&format!("limit on {what} exceeded: S0 has ")), "{how:?}: {line}");
        assert!(line.contains(" are allowed; nobody leads; faults in force: none"), "{line}");
    }
}

#[test]
fn a_client_that_waits_too_long_is_found() {
    let report = report(Waste::Nothing, Duration::from_secs(12));
    let line = report.lines().next().unwrap_or_default();
    assert!(line.contains("limit on waiting time exceeded: a client has waited for "), "{line}");
}
