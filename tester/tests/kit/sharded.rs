//! What the test of a sharded service needs without a harness: the leader of a group, servers that
//! call other groups, and a small contradiction in a history over several keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrpc::CallError;
use labrt::Mutex;
use porcupine::{Model, Step};
use raft::{Raft, Tuning};
use tester::nemesis::{LIVENESS, within};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, Group, History, ServerSetup, hosted, lab_test};

use crate::service::{call_counter, counter_cluster};
use crate::support::{assert_contains, assert_passes, idle_cluster, run_test_with_seed};

// ---- the leader of a group ----

fn start_raft(setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, checks, .. } = setup;
    let (raft, applied) = Raft::start(raft::Options { peers, me, persister, tuning }).unwrap();
    checks.watch(&raft);
    labrt::spawn(move || applied.iter().for_each(drop));
    vec![hosted([raft.service()], move || raft.kill())]
}

/// Starts three servers under the paper's rules, by which a leader in a minority keeps its role.
fn raft_group() -> Group {
    Cluster::new(ClusterOptions::new(3).tuning(Tuning::paper()), start_raft).group(0)
}

/// Waits for a leader other than `previous`.
fn next_leader(group: &Group, previous: Option<usize>) -> usize {
    let mut leader = None;
    within(LIVENESS, "there is no new leader", || {
        leader = group.leader();
        leader.is_some() && leader != previous
    });
    leader.unwrap()
}

/// Over several rounds, the deposed leader has a higher index than the new one as well as a lower.
#[test]
fn a_group_names_the_leader_with_the_highest_term() {
    lab_test!(|| {
        let group = raft_group();
        let mut leader = next_leader(&group, None);
        for _ in 0..4 {
            group.disconnect_all(leader);
            let deposed = leader;
            leader = next_leader(&group, Some(deposed));
            group.connect_one(deposed);
            labrt::sleep(Duration::from_secs(1));
            leader = group.leader().unwrap_or(leader);
        }
    });
}

#[test]
fn a_group_asks_only_the_running_incarnations_that_can_answer() {
    assert_passes(|| {
        let group = raft_group();
        let leader = next_leader(&group, None);

        group.pause(leader);
        assert_eq!(group.leader(), None);
        group.resume(leader);
        assert_eq!(group.leader(), Some(leader));

        group.shutdown();
        assert_eq!(group.leader(), None);
        group.start_servers();
        next_leader(&group, None);
    });
}

#[test]
fn a_group_without_raft_has_no_leader() {
    lab_test!(|| assert_eq!(idle_cluster(3).group(0).leader(), None));
}

// ---- calls to other groups ----

#[test]
fn the_client_of_a_server_shares_its_faults_and_ends_with_it() {
    lab_test!(|| {
        let cluster = counter_cluster(1);
        let clients = Arc::new(Mutex::new(Vec::new()));
        let callers = cluster.make_group_start(1, 1, {
            let clients = Arc::clone(&clients);
            move |setup| {
                clients.lock().push(setup.client());
                Vec::new()
            }
        });
        let first = clients.lock()[0].clone();
        assert_eq!(call_counter(&first, 0), Ok(1));

        callers.disconnect_all(0);
        assert_eq!(call_counter(&first, 0), Err(CallError::NoReply));

        callers.shutdown();
        callers.start_servers();
        let second = clients.lock()[1].clone();
        assert_eq!(call_counter(&first, 0), Err(CallError::NoReply));
        assert_eq!(call_counter(&second, 0), Ok(2));
    });
}

// ---- a history over several keys ----

/// A map that is written key by key, and read as a whole.
struct WholeMap;

impl Model for WholeMap {
    type State = BTreeMap<u64, u64>;
    /// A key and its new value, or `None` for a read.
    type Input = Option<(u64, u64)>;
    /// What a read has found. A write finds nothing.
    type Output = Self::State;

    fn init(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        write: &Self::Input,
        found: Option<&Self::Output>,
    ) -> Step<Self::State> {
        match *write {
            Some((key, value)) => {
                let mut next = state.clone();
                next.insert(key, value);
                Step::To(next)
            }
            None if found.is_none_or(|found| found == state) => Step::Unchanged,
            None => Step::Illegal,
        }
    }
}

/// Ignoring the answers of all writes leaves too many orders, so the search has to take the older
/// ones as given.
#[test]
fn a_read_of_many_keys_is_contradicted_by_the_one_write_that_it_has_missed() {
    const KEYS: u64 = 24;

    let judgement = run_test_with_seed("missed_write", 1, || {
        let history = History::new(&idle_cluster(1), WholeMap);
        let client = history.new_client();
        let record = |input, found| history.record(client, input, |_| Ok::<_, ()>(found));
        for key in 0..KEYS {
            record(Some((key, 1)), BTreeMap::new()).unwrap();
        }
        record(None, (0..KEYS - 1).map(|key| (key, 1)).collect()).unwrap();
        history.check();
    });

    assert_contains(&judgement.text, "this is one of 2 operations that contradict each other");
    assert!(!judgement.text.contains("out of budget"), "{}", judgement.text);
}
