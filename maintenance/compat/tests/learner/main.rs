//! Our solution of lab 3 from an earlier release, which stands in for a learner's `raft.rs` and is
//! never edited. The files around it are those that a handout has today.

#[path = "../../../../raft/src/apply_msg.rs"]
mod apply_msg;
#[path = "../../../../lab/handout/data/course/raft/src/beyond.rs"]
mod beyond;
#[path = "../../../../lab/handout/data/course/raft/src/options.rs"]
mod options;
#[path = "../../80358a1/learner/raft.rs"]
mod raft;
#[path = "../../../../raft/src/status.rs"]
mod status;
#[path = "../../../../raft/core/src/types.rs"]
mod types;

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted, lab_test};

use crate::apply_msg::ApplyMsg;
use crate::options::{Options, Tuning};
use crate::raft::Raft;

/// The numbers that a server has applied, and the server.
#[derive(Clone)]
struct Server {
    raft: Raft,
    applied: Arc<Mutex<Vec<u64>>>,
}

/// The service of the tests: a list of numbers, and a snapshot after each ten.
fn start(setup: ServerSetup) -> Server {
    let ServerSetup { peers, me, persister, .. } = setup;
    let snapshot = beyond::read_snapshot(&persister).unwrap();
    let numbers = snapshot.map_or(Vec::new(), |bytes| labgob::decode(&bytes).unwrap());
    let options = Options { peers, me, persister, tuning: Tuning::default() };
    let (raft, messages) = Raft::start(options).unwrap();
    let server = Server { raft, applied: Arc::new(Mutex::new(numbers)) };
    let reader = server.clone();
    labrt::spawn_named("reader", move || {
        while let Ok(message) = messages.recv() {
            let index = message.index();
            let mut applied = reader.applied.lock();
            match message {
                ApplyMsg::Command { command, .. } => {
                    applied.push(labgob::decode(command.as_bytes()).unwrap());
                    if applied.len() % 10 == 0 {
                        let snapshot = labgob::encode(&*applied).unwrap();
                        drop(applied);
                        reader.raft.snapshot(index, snapshot);
                    }
                }
                ApplyMsg::Snapshot { data, .. } => *applied = labgob::decode(&data).unwrap(),
            }
        }
    });
    server
}

/// Elections, replication, restarts and snapshots: all parts of lab 3.
#[test]
fn a_learners_raft_still_works() {
    lab_test!(|| {
        let servers: Arc<Mutex<Vec<Option<Server>>>> = Arc::new(Mutex::new(vec![None; 3]));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3).reliable(false), move |setup| {
            let me = setup.me;
            let server = start(setup);
            started.lock()[me] = Some(server.clone());
            vec![hosted([server.raft.service()], move || server.raft.kill())]
        });
        cluster.begin("Test: a learner's Raft");
        let all = || servers.lock().iter().flatten().cloned().collect::<Vec<Server>>();
        for number in 0..40_u64 {
            if number % 8 == 0 {
                let group = cluster.group(0);
                let server = number as usize / 8 % 3;
                group.shutdown_server(server);
                group.start_server(server);
                group.connect_all();
            }
            // A proposal may be lost with its leader.
            while !all().iter().any(|server| server.applied.lock().contains(&number)) {
                let command = labgob::encode(&number).unwrap();
                let _ = all().iter().find_map(|server| server.raft.propose(command.clone()).ok());
                labrt::sleep(Duration::from_millis(100));
            }
        }
        labrt::sleep(Duration::from_secs(2));
        let lists: Vec<Vec<u64>> = all().iter().map(|it| it.applied.lock().clone()).collect();
        assert!(lists.iter().all(|list| list == &lists[0] && list.len() >= 40), "{lists:?}");
        cluster.end();
    });
}
