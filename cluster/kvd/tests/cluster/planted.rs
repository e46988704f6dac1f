//! Planted bugs that only real processes can have. The checker must detect each of them.
//!
//! Each test runs twice: with the bug the verdict must be a violation, and without it there must be
//! none.

use std::time::Duration;

use kvd::client::{Client, Error};
use porcupine::{Options, Recorder, Verdict, check_operations};

use crate::clients::execute;
use crate::disturbed::{Bug, LOG_FILE_BYTES};
use crate::model::{Input, Op, Output, StoreModel};
use crate::processes::{Cluster, Program, followers_of};
use crate::schedule::{heal_links, isolate};

// The roles of the servers before a power cut, as offsets from the leader's number.
const LEADER: usize = 0;
/// The follower that has acknowledged the last write.
const UP_TO_DATE: usize = 1;
/// The follower that never received it.
const CUT_OFF: usize = 2;

/// Three servers, and the recorded history of a client that uses a single key.
struct Experiment {
    cluster: Cluster,
    recorder: Recorder<Input, Output>,
    history: porcupine::Client<Input, Output>,
}

impl Experiment {
    fn start(bug: Option<Bug>) -> Experiment {
        let cluster = Cluster::start_program(Program::Disturbed(bug), 3);
        let recorder = Recorder::new();
        let history = recorder.client();
        Experiment { cluster, recorder, history }
    }

    /// Sends an operation to this server only, and records its outcome.
    fn call(&mut self, server: usize, op: Op) -> Result<Output, Error> {
        let address = self.cluster.address(server).to_string();
        let mut client = Client::new(vec![address], Duration::from_secs(5));
        execute(&mut self.history, &mut client, Input { key: "k".to_owned(), op })
    }

    /// Waits until all servers have caught up, and returns their leader.
    fn wait_for_all(&self) -> usize {
        for server in 0..3 {
            rig::wait_until_ready(self.cluster.address(server), Duration::from_secs(30));
        }
        self.cluster.wait_for_leader()
    }

    /// Checks whether the history is linearizable.
    fn verdict(self) -> Verdict {
        check_operations(&StoreModel, &self.recorder.history(), &Options::default())
            .unwrap()
            .verdict()
    }
}

/// A client writes the `values` while one server is cut off. Then the power fails on all machines,
/// and only the servers in `restarted` return. The verdict says whether a read then finds the last.
fn power_cut(bug: Option<Bug>, values: &[&str], restarted: &[usize]) -> Verdict {
    let mut experiment = Experiment::start(bug);
    let leader = experiment.cluster.wait_for_leader();
    experiment.call(leader, Op::Put("old".into())).unwrap();
    experiment.wait_for_all();

    // Each disk has data now, and a restart switches the bug on.
    experiment.cluster.kill_all();
    for server in 0..3 {
        experiment.cluster.start_server(server);
    }
    let leader = experiment.wait_for_all();

    isolate(&experiment.cluster, (leader + CUT_OFF) % 3);
    for &value in values {
        experiment.call(leader, Op::Put(value.into())).unwrap();
    }

    // These servers keep unsynced data only in memory, so killing them acts as a power cut.
    experiment.cluster.kill_all();
    heal_links(&experiment.cluster);
    for offset in restarted {
        experiment.cluster.start_server((leader + offset) % 3);
    }

    let next_leader = experiment.cluster.wait_for_leader();
    experiment.call(next_leader, Op::Get).unwrap();
    experiment.verdict()
}

#[test]
fn a_leader_that_counts_its_copy_before_the_sync_is_caught() {
    let verdict = |bug| power_cut(bug, &["new"], &[LEADER, CUT_OFF]);
    assert_eq!(verdict(Some(Bug::ReplyBeforeSync)), Verdict::Illegal);
    assert_eq!(verdict(None), Verdict::Ok);
}

#[test]
fn a_follower_that_replies_before_its_sync_is_caught() {
    let verdict = |bug| power_cut(bug, &["new"], &[UP_TO_DATE, CUT_OFF]);
    assert_eq!(verdict(Some(Bug::FollowerRepliesBeforeSync)), Verdict::Illegal);
    assert_eq!(verdict(None), Verdict::Ok);
}

#[test]
fn a_missing_sync_of_the_directory_is_caught() {
    // The first value fills the log file, so the second one needs a new name in the directory.
    let filler = "x".repeat(LOG_FILE_BYTES as usize);
    let verdict = |bug| power_cut(bug, &[&filler, "new"], &[LEADER, UP_TO_DATE, CUT_OFF]);
    assert_eq!(verdict(Some(Bug::NoDirectorySync)), Verdict::Illegal);
    assert_eq!(verdict(None), Verdict::Ok);
}

/// Reads from a leader that is cut off, after its successor has executed a write.
fn stale_read(bug: Option<Bug>) -> Verdict {
    let mut experiment = Experiment::start(bug);
    let leader = experiment.cluster.wait_for_leader();
    experiment.call(leader, Op::Put("old".into())).unwrap();

    // Try the other two servers in turn, until they have elected a leader.
    isolate(&experiment.cluster, leader);
    let try_write = |attempt: usize| {
        let server = followers_of(leader)[attempt % 2];
        experiment.call(server, Op::Put(format!("new {attempt}"))).is_ok()
    };
    assert!((0..100).any(try_write), "the others do not serve");

    // A correct server refuses this read. An answer enters the history, and makes it illegal.
    let _ = experiment.call(leader, Op::Get);
    experiment.verdict()
}

#[test]
fn reads_without_a_majority_are_caught() {
    assert_eq!(stale_read(Some(Bug::ReadWithoutMajority)), Verdict::Illegal);
    assert_eq!(stale_read(None), Verdict::Ok);
}
