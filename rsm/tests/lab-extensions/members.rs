//! Groups whose members change (§6).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::ClientEnd;
use labrt::Mutex;
use raft::consensus::{ChangeRejected, Member, MemberKind};
use raft::{Change, ChangeError, ChangeMembers, Directory, ListMembers, ServerId};
use rsm::{Options, Rsm, SubmitError};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, assert_eq, hosted, lab_test};

use crate::counter::{Counter, Reply, Request};

/// S0, S1 and S2 are the first members. S3 and S4 run, too.
const SERVERS: usize = 5;

/// A leader commits a request in this time, or steps down.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

type Servers = Arc<Mutex<Vec<Option<Rsm<Counter>>>>>;

fn id(number: usize) -> ServerId {
    ServerId::new(number as u32)
}

fn start(setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers: Vec::new(), me, persister, max_raft_state: Some(500), tuning };
    let member =
        |number| Member { id: id(number), kind: MemberKind::Voter, address: number.to_string() };
    let first = if me < 3 { (0..3).map(member).collect() } else { Vec::new() };
    let connect = move |list: &[Member]| list.iter().map(|it| peers[it.id.get()].clone()).collect();
    let directory = Directory { first, connect: Arc::new(connect) };
    let rsm = Rsm::start_changing(options, directory, Counter::default())
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    servers.lock()[me] = Some(rsm.clone());
    let services = rsm.services(labrpc::Service::new("None"));
    vec![hosted(services, move || rsm.kill())]
}

struct Fixture {
    cluster: Cluster,
    servers: Servers,
    /// Client ends to all servers.
    ends: Vec<ClientEnd>,
}

impl Fixture {
    fn new(title: &str) -> Fixture {
        let servers: Servers = Arc::new(Mutex::new(vec![None; SERVERS]));
        let started = Arc::clone(&servers);
        let options = ClusterOptions::new(SERVERS).tuning(raft::Tuning::default());
        let cluster = Cluster::new(options, move |setup| start(setup, &started));
        cluster.begin(title);
        let ends = cluster.make_client().ends_to(&cluster.group(0).server_names());
        Fixture { cluster, servers, ends }
    }

    fn rsm(&self, server: usize) -> Rsm<Counter> {
        self.servers.lock()[server].clone().expect("all servers were started")
    }

    /// The server that leads. Waits for one.
    fn leader(&self) -> usize {
        for _ in 0..1000 {
            let leads = |server: &usize| self.rsm(*server).raft().state().is_leader();
            if let Some(leader) = (0..SERVERS).find(leads) {
                return leader;
            }
            labrt::sleep(Duration::from_millis(10));
        }
        panic!("no server leads for 10 s")
    }

    /// Asks all servers for the change, until it is committed.
    fn change(&self, change: &Change) {
        let mut last = None;
        for end in self.ends.iter().cycle().take(200 * SERVERS) {
            match end.call::<ChangeMembers>(change) {
                Ok(Ok(())) => return,
                Ok(Err(ChangeError::Rejected(ChangeRejected::NotLeader))) | Err(_) => {}
                Ok(Err(error)) => last = Some(error),
            }
            labrt::sleep(Duration::from_millis(20));
        }
        panic!("{change:?} is not accepted: {last:?}")
    }

    fn restart(&self, server: usize) {
        let group = self.cluster.group(0);
        group.shutdown_server(server);
        group.start_server(server);
        group.connect_one(server);
    }

    /// Adds one on any server. Returns the sum.
    fn add(&self) -> u64 {
        for server in (0..SERVERS).cycle().take(300 * SERVERS) {
            match self.rsm(server).submit_within(REQUEST_TIMEOUT, Request::Inc) {
                Ok(Reply::Inc(sum)) => return sum,
                Err(SubmitError::TimedOut) => {
                    let voters = self.voters(server);
                    panic!(
                        "S{server} leads, but commits nothing in {REQUEST_TIMEOUT:?}; voters: {voters:?}"
                    )
                }
                _ => {}
            }
            labrt::sleep(Duration::from_millis(5));
        }
        panic!("no request is accepted")
    }

    fn voters(&self, server: usize) -> Vec<usize> {
        let members = self.rsm(server).raft().inspect(|node| node.members());
        members.voters.iter().map(ServerId::get).collect()
    }

    fn add_voter(&self, server: usize) {
        self.change(&Change::Add { id: id(server), address: server.to_string() });
        self.change(&Change::Promote(id(server)));
    }
}

/// Three servers become five, and two of the first ones leave. The leader crashes after each step. A
/// client adds all the time: each sum that it gets is larger than the last one, so none is lost.
#[test]
fn a_group_grows_and_shrinks_while_leaders_crash() {
    lab_test!(|| {
        let f = Arc::new(Fixture::new("Test: members come and go while leaders crash"));
        let is_over = Arc::new(AtomicBool::new(false));
        let (adding, stop) = (Arc::clone(&f), Arc::clone(&is_over));
        let client = tester::spawn(move || {
            let mut last = 0;
            while !stop.load(Ordering::Relaxed) {
                let sum = adding.add();
                assert!(sum > last, "{last} was acknowledged, and then {sum}: an entry is lost");
                last = sum;
            }
            last
        });
        let add = |number: usize| Change::Add { id: id(number), address: number.to_string() };
        let promote = |number| Change::Promote(id(number));
        let remove = |number| Change::Remove(id(number));
        for step in [add(3), promote(3), add(4), promote(4), remove(0), remove(1)] {
            f.change(&step);
            f.restart(f.leader());
        }
        is_over.store(true, Ordering::Relaxed);
        let last = client.join().expect("all sums grow");
        let leader = f.leader();
        assert_eq!(f.voters(leader), [2, 3, 4]);
        // The others do not know that they have left. They depose nobody.
        let term = f.rsm(leader).raft().state().term;
        labrt::sleep(Duration::from_secs(10));
        assert_eq!(f.rsm(leader).raft().state().term, term, "a former member deposes the leader");
        // Two of the three are a majority, and have everything.
        f.cluster.group(0).shutdown_server(leader);
        assert!(f.add() > last, "an entry is lost");
        f.cluster.end();
    });
}

/// The leader is cut off, and appends a change. The others elect another leader, which replaces the
/// entry. So the members before the change count again.
#[test]
fn a_change_that_is_replaced_does_not_count() {
    lab_test!(|| {
        let f = Fixture::new("Test: a change of the members that is not committed");
        // Before the first change, a leader asks all others for their build.
        f.change(&Change::Move { id: id(0), address: "0".to_owned() });
        let (old, group) = (f.leader(), f.cluster.group(0));
        group.disconnect_all(old);
        let all = || f.rsm(old).raft().inspect(|node| node.members().all().len());
        let change = Change::Add { id: id(3), address: "3".to_owned() };
        let changed = f.rsm(old).raft().change_members(&change, Duration::from_millis(100));
        assert_eq!(changed, Err(ChangeError::TimedOut));
        assert_eq!(all(), 4, "a server uses the latest members in its log");
        labrt::sleep(Duration::from_secs(2));
        f.add();
        group.connect_one(old);
        labrt::sleep(Duration::from_secs(1));
        assert_eq!(all(), 3, "the members of a change that was replaced");
        f.cluster.end();
    });
}

/// A new server gets the members with the snapshot, because the log no longer has their entry.
/// Catches: a new leader that changes the voters before it has committed an entry of its term.
#[test]
fn a_snapshot_contains_the_members() {
    lab_test!(|| {
        let f = Fixture::new("Test: members in a snapshot");
        f.add_voter(3);
        for _ in 0..50 {
            f.add();
        }
        f.change(&Change::Add { id: id(4), address: "4".to_owned() });
        f.restart(f.leader()); // the next leader has no entry of its term
        f.change(&Change::Promote(id(4)));
        for server in 0..SERVERS {
            f.restart(server);
            f.add();
        }
        for server in 0..SERVERS {
            assert_eq!(f.voters(server), [0, 1, 2, 3, 4], "the members that S{server} knows");
        }
        f.cluster.end();
    });
}

/// All entries for the service are in the snapshot, and the only later one changes the members.
#[test]
fn a_read_is_answered_after_a_restart_and_a_change() {
    lab_test!(|| {
        let f = Fixture::new("Test: a read after a restart and a change of the members");
        f.leader();
        (0..3).for_each(|server| f.rsm(server).take_snapshot());
        f.add();
        labrt::sleep(Duration::from_secs(1));
        (0..3).for_each(|server| f.restart(server));
        f.change(&Change::Add { id: id(3), address: "3".to_owned() });
        assert_eq!(f.rsm(f.leader()).read(REQUEST_TIMEOUT, |_| ()), Ok(()));
        f.cluster.end();
    });
}

/// A learner counts towards no majority. So a dead learner and a dead voter do not stop three voters.
#[test]
fn a_learner_does_not_count() {
    lab_test!(|| {
        let f = Fixture::new("Test: a dead learner");
        f.cluster.group(0).shutdown_server(3);
        f.change(&Change::Add { id: id(3), address: "3".to_owned() });
        f.cluster.group(0).shutdown_server((f.leader() + 1) % 3);
        f.add();
        f.cluster.end();
    });
}

/// Each error names the server and the way out.
#[test]
fn errors_name_the_obstacle() {
    lab_test!(|| {
        let f = Fixture::new("Test: errors of changes");
        f.add();
        f.cluster.group(0).shutdown_server(3);
        f.change(&Change::Add { id: id(3), address: "3".to_owned() });
        let at = f.leader();
        let leader = f.rsm(at);
        let change = |change| {
            let changed = leader.raft().change_members(&change, Duration::from_millis(500));
            changed.expect_err("the change is not possible")
        };
        assert_eq!(change(Change::Promote(id(3))), ChangeRejected::Unreachable(id(3)).into());
        assert_eq!(change(Change::Promote(id(4))), ChangeError::NoMember(id(4)));
        let elsewhere = Change::Add { id: id(3), address: "4".to_owned() };
        assert_eq!(change(elsewhere), ChangeError::Exists(id(3)));
        let beyond = Change::Add { id: id(128), address: String::new() };
        assert_eq!(change(beyond), ChangeRejected::Id(id(128)).into());
        let list = f.ends[at].call::<ListMembers>(&()).expect("it runs");
        let kinds = Member::decode(&list).expect("a list").into_iter().map(|member| member.kind);
        let (voter, learner) = (MemberKind::Voter, MemberKind::Learner);
        assert_eq!(kinds.collect::<Vec<_>>(), [voter, voter, voter, learner]);
        f.cluster.end();
    });
}

/// A server of an older build would hand the new entries to its service. So nothing changes while
/// there is one.
#[test]
fn an_older_build_is_named() {
    lab_test!(|| {
        let servers: Servers = Arc::new(Mutex::new(vec![None; SERVERS]));
        let started = Arc::clone(&servers);
        let options = ClusterOptions::new(SERVERS).tuning(raft::Tuning::default());
        let cluster = Cluster::new(options, move |setup| match setup.me {
            2 => vec![hosted([labrpc::Service::new("Raft")], || {})],
            _ => start(setup, &started),
        });
        cluster.begin("Test: an older build cannot change members");
        let ends = cluster.make_client().ends_to(&cluster.group(0).server_names());
        let f = Fixture { cluster, servers, ends };
        let leader = (0..1000).find_map(|_| {
            labrt::sleep(Duration::from_millis(10));
            [0, 1].into_iter().find(|server| f.rsm(*server).raft().state().is_leader())
        });
        let leader = f.rsm(leader.expect("S0 and S1 are a majority"));
        let change = Change::Add { id: id(3), address: "3".to_owned() };
        let changed = leader.raft().change_members(&change, Duration::from_secs(1));
        assert_eq!(changed, Err(ChangeError::OlderBuild(id(2))));
        f.cluster.end();
    });
}
