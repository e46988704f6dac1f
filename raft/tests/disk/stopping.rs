//! A server that was killed, dropped or replaced changes its disk no more and sends nothing, and a
//! start that is refused leaves a running server alone.

use std::assert_matches;
use std::time::Duration;

use labrpc::Group;
use labrt::{Node, Persister, TornWrite, WriteError, sleep};
use raft::messages::{RequestVoteArgs, VoteKind};
use raft::rpc::RequestVote;
use raft::{Error, Index, LogPosition, Options, ProposeError, Raft, ReadError, ServerId, Tuning};

use crate::hosts::{self, Identity, try_commit, try_start};
use crate::support::{
    ANY_SEED, Follower, T1, T2, commit, new_disk, position, simulate, start_alone,
};

const WRITE_TIME: Duration = Duration::from_millis(20);

/// Long enough for everything that a stopped server could still do.
const A_WHILE: Duration = Duration::from_secs(10);

/// Starts a group of one on a slow disk, and returns when an entry and a snapshot are half written.
fn start_busy_server(disk: &Persister) -> Raft {
    disk.set_write_time(WRITE_TIME);
    let (raft, applied) = start_alone(disk).unwrap();
    let last = commit(&raft, &applied, 3);

    raft.snapshot(Index::new(last), b"state".to_vec());
    raft.propose("in progress").unwrap();
    sleep(WRITE_TIME / 2);
    raft
}

/// Options for a group of one.
fn options_on(disk: &Persister) -> Options {
    let peers = Group::new(1).ends();
    Options { peers, me: 0, persister: disk.clone(), tuning: Tuning::default() }
}

#[test]
fn the_writes_of_a_killed_or_dropped_server_do_not_land() {
    let kill: fn(Raft) = |raft| raft.kill();
    for stop in [kill, drop] {
        simulate(ANY_SEED, move || {
            let disk = new_disk();
            let raft = start_busy_server(&disk);
            stop(raft);

            let saved_state = disk.read_raft_state();
            sleep(A_WHILE);
            assert_eq!(disk.read_raft_state(), saved_state);
            assert_eq!(disk.stored_snapshot(), None);
        });
    }
}

#[test]
fn a_fault_that_is_planned_for_the_successor_waits_for_it() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        start_busy_server(&disk).kill();
        disk.fail_write(1, WriteError::Io, TornWrite::Nothing);

        sleep(A_WHILE);
        assert_eq!(disk.failure(), None);
        assert!(disk.has_faults());
    });
}

#[test]
fn stopping_a_predecessor_leaves_its_successor_alone() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        let old = start_busy_server(&disk);
        let (new, applied) = start_alone(&disk).unwrap();
        assert!(old.state().is_stopped());
        assert_eq!(old.propose("late"), Err(ProposeError::ShutDown));

        old.kill();
        drop(old);
        assert_eq!(commit(&new, &applied, 1), 4, "it has the three entries that were saved");
    });
}

/// The idle leader of a group of one takes no step by itself, in which it could notice.
#[test]
fn a_replaced_server_ends_its_tasks_while_it_is_still_held() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        let node = Node::new("old");
        let (old, applied) = node.enter(|| start_alone(&disk)).unwrap();
        commit(&old, &applied, 1);

        let _successor = start_alone(&disk).unwrap();
        sleep(A_WHILE);
        assert_eq!(node.live_tasks(), 0);
        assert!(applied.recv().is_err(), "the apply channel is disconnected");
    });
}

/// `vec![Persister::new(); 3]` makes three handles of one disk. That is a mistake, but none of the
/// servers is the successor of another.
#[test]
fn different_servers_do_not_replace_each_other() {
    simulate(ANY_SEED, || {
        let group = Group::new(3);
        let disk = Persister::new();
        let start = |host| hosts::start_on(host, disk.clone());
        let servers: Vec<Raft> = group.hosts().iter().map(start).collect();
        assert!(servers.iter().all(|server| !server.state().is_stopped()));
    });
}

/// The successor may vote for another leader, so its predecessor must not confirm reads any more,
/// although that takes no write.
#[test]
fn a_replaced_leader_sends_nothing_and_confirms_no_read() {
    simulate(ANY_SEED, || {
        let group = Group::new(3);
        let servers: Vec<Raft> = group.hosts().iter().map(hosts::start).collect();
        let leader = try_commit(&servers).unwrap();

        // The successor has other ends, so that its calls do not count.
        let identity = Identity { me: leader, group_size: 3 };
        let _successor = try_start(identity, &group.hosts()[leader].disk()).unwrap();
        let calls_of_leader = || group.network().traffic_of(&format!("S{leader}")).calls;
        let calls_before = calls_of_leader();

        assert_eq!(servers[leader].read_index(A_WHILE), Err(ReadError::ShutDown));
        sleep(A_WHILE);
        assert_eq!(calls_of_leader(), calls_before);
    });
}

#[test]
fn a_refused_start_leaves_the_running_server_alone() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        let (raft, applied) = start_alone(&disk).unwrap();
        commit(&raft, &applied, 1);

        let other_server = try_start(Identity { me: 1, group_size: 3 }, &disk);
        assert_matches!(other_server, Err(Error::OtherServer { .. }));

        // The running server even commits while the check takes its time.
        let unreadable = Raft::start_if(options_on(&disk), |_| {
            commit(&raft, &applied, 1);
            Err("another build".to_owned())
        });
        assert_matches!(unreadable, Err(Error::Unreadable(_)));
        assert_eq!(commit(&raft, &applied, 1), 3);
    });
}

#[test]
fn a_successor_keeps_what_was_committed_while_it_started() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        let (old, old_applied) = start_alone(&disk).unwrap();
        commit(&old, &old_applied, 1);

        let slow_check = |_: &mut dyn Iterator<Item = (Index, &raft::Command)>| {
            commit(&old, &old_applied, 2);
            Ok(())
        };
        let (new, applied) = Raft::start_if(options_on(&disk), slow_check).unwrap();
        assert_eq!(commit(&new, &applied, 1), 4);
    });
}

/// A vote changes no record of the log.
#[test]
fn a_successor_keeps_a_vote_that_was_granted_while_it_started() {
    simulate(ANY_SEED, || {
        let disk = new_disk();
        let old = Follower::start(&disk);
        old.append(T1, LogPosition::ZERO, &[T1]);
        sleep(A_WHILE); // it refuses votes while it hears from a leader

        let candidate = ServerId::new(2);
        let vote_during_check = |_: &mut dyn Iterator<Item = (Index, &raft::Command)>| {
            let last = position(1, T1);
            let request = RequestVoteArgs {
                term: T2,
                candidate,
                last,
                kind: VoteKind::Vote,
                is_member: true,
            };
            assert!(old.end.call::<RequestVote>(&request).unwrap().granted);
            Ok(())
        };
        let options = Options { peers: Group::new(3).ends(), ..options_on(&disk) };
        let (new, _applied) = Raft::start_if(options, vote_during_check).unwrap();

        let view = new.inspect(|node| node.view());
        assert_eq!((view.term, view.voted_for), (T2, Some(candidate)));
    });
}

/// A group whose leader has just sent the first of the five parts of a snapshot.
struct SnapshotTransfer {
    group: Group,
    servers: Vec<Raft>,
    leader: usize,
    follower: usize,
}

impl SnapshotTransfer {
    /// Each part takes a second.
    const SNAPSHOT_BYTES: usize = 20 << 20;
    const BYTES_PER_SECOND: u64 = 4 << 20;

    fn begin() -> SnapshotTransfer {
        // A follower lacks entries that the leader has replaced with a snapshot.
        let group = Group::new(3);
        let servers: Vec<Raft> = group.hosts().iter().map(hosts::start).collect();
        let leader = try_commit(&servers).unwrap();
        let follower = (leader + 1) % 3;
        group.partition(&[follower]);
        let last = servers[leader].propose("missed").unwrap().index;
        sleep(Duration::from_millis(100));
        servers[leader].snapshot(last, vec![7; Self::SNAPSHOT_BYTES]);

        // It returns, over a narrow link.
        let network = group.network();
        let name = format!("S{leader}");
        network.set_bandwidth(&name, format!("S{follower}"), Some(Self::BYTES_PER_SECOND));
        let parts = || network.calls_of(&name, "SnapshotPart");
        let parts_before = parts();
        group.partition(&[]);
        while parts() == parts_before {
            sleep(Duration::from_millis(10));
        }
        SnapshotTransfer { group, servers, leader, follower }
    }
}

#[test]
fn a_killed_leader_sends_no_more_parts_of_a_snapshot() {
    simulate(ANY_SEED, || {
        let SnapshotTransfer { group, servers, leader, .. } = SnapshotTransfer::begin();
        servers[leader].kill();

        let calls = || group.network().traffic_of(&format!("S{leader}")).calls;
        let calls_before = calls();
        sleep(A_WHILE);
        assert_eq!(calls(), calls_before);
    });
}

/// A leader sends InstallSnapshot only after all parts have been accepted.
#[test]
fn a_killed_follower_accepts_no_more_parts_of_a_snapshot() {
    simulate(ANY_SEED, || {
        let SnapshotTransfer { group, servers, leader, follower } = SnapshotTransfer::begin();
        servers[follower].kill();

        sleep(A_WHILE);
        assert_eq!(group.network().calls_of(&format!("S{leader}"), "InstallSnapshot"), 0);
    });
}
