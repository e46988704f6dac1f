//! What waits for a stuck disk, for a slow service or for Raft's lock. The first two backlogs are
//! bounded, and the last one loses nothing.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use crc32fast::hash;
use labrpc::Network;
use labrt::{Persister, sleep};
use raft::rpc::AppendEntries;
use raft::{ApplyMsg, Command, Index, LogPosition, Options, ProposeError, Raft, Term, Tuning};

use crate::support::{
    ANY_SEED, Follower, T1, append_args, await_commit, commit, connect_to_peers, new_disk,
    simulate, start_group,
};

/// Enough for a round trip and a write, but too short for a heartbeat to repeat a lost message.
const MOMENT: Duration = Duration::from_millis(10);

#[test]
fn a_leader_queues_64_mib_for_its_disk_and_resumes_once_they_are_saved() {
    simulate(ANY_SEED, || {
        // The limit on uncommitted bytes gives the same error, and would hide a missing bound here.
        // It does not protect a leader whose followers commit without it.
        let tuning = Tuning { max_uncommitted_bytes: usize::MAX, ..Tuning::default() };
        let disk = new_disk();
        let peers = connect_to_peers(&Network::new(), 0, 1);
        let (raft, applied) =
            Raft::start(Options { peers, me: 0, persister: disk.clone(), tuning }).unwrap();
        commit(&raft, &applied, 1);

        disk.set_hanging(true);
        let mebibyte = Command::from(vec![0; 1 << 20]);
        for _ in 0..64 {
            raft.propose(mebibyte.clone()).unwrap();
        }
        assert_eq!(raft.propose("x"), Err(ProposeError::Overloaded));

        disk.set_hanging(false);
        sleep(MOMENT);
        assert_eq!(commit(&raft, &applied, 1), 66);
    });
}

#[test]
fn a_follower_holds_10_000_replies_for_its_disk_and_drops_further_requests() {
    simulate(ANY_SEED, || {
        let disk = Persister::new();
        let follower = Follower::start(&disk);
        disk.set_hanging(true);

        let args = append_args(T1, LogPosition::ZERO, &[T1]);
        let (sender, reply_terms) = labrt::channel::unbounded();
        for _ in 0..10_001 {
            let sender = sender.clone();
            follower.end.call_then::<AppendEntries>(&args, move |reply| {
                if let Ok(reply) = reply {
                    let _ = sender.send(reply.term); // the test may have failed
                }
            });
        }
        sleep(MOMENT);
        assert_eq!(reply_terms.try_recv(), Ok(Term::ZERO), "the last request is dropped");
        assert!(reply_terms.try_recv().is_err(), "the others wait for the disk");

        disk.set_hanging(false);
        sleep(MOMENT);
        for _ in 0..10_000 {
            assert_eq!(reply_terms.try_recv(), Ok(T1));
        }
    });
}

/// A follower with two committed entries that its service has not received.
fn follower_with_undelivered_entries() -> Follower {
    let follower = Follower::start(&Persister::new());
    let mut args = append_args(T1, LogPosition::ZERO, &[T1, T1]);
    args.leader_commit = Index::new(2);
    follower.end.call::<AppendEntries>(&args).unwrap();
    follower
}

#[test]
fn a_snapshot_replaces_the_entries_that_wait_for_the_service() {
    simulate(ANY_SEED, || {
        let follower = follower_with_undelivered_entries();
        follower.install(b"state", hash(b"state"));
        assert_matches!(follower.applied.try_recv(), Ok(ApplyMsg::Snapshot { .. }));
    });
}

#[test]
fn a_killed_server_delivers_none_of_the_entries_that_wait() {
    simulate(ANY_SEED, || {
        let follower = follower_with_undelivered_entries();
        follower.raft.kill();
        assert!(follower.applied.recv().is_err());
    });
}

#[test]
fn a_request_that_finds_the_lock_held_is_answered() {
    simulate(ANY_SEED, || {
        let follower = Arc::new(Follower::start(&Persister::new()));
        let caller = Arc::clone(&follower);
        let call = follower.raft.inspect(|_| {
            let call = labrt::spawn(move || caller.append(T1, LogPosition::ZERO, &[T1]));
            sleep(MOMENT);
            call
        });

        call.join().unwrap();
        assert_eq!(follower.raft.inspect(|node| node.last().index), Index::new(1));
    });
}

#[test]
fn an_acknowledgement_that_finds_the_lock_held_commits_its_entry() {
    simulate(ANY_SEED, || {
        let network = Network::new();
        let group = start_group(&network, &[0, 0, 0]);
        let leader = await_commit(&group);
        sleep(MOMENT);

        let proposed = leader.propose("x").unwrap();
        leader.inspect(|_| sleep(MOMENT));
        sleep(MOMENT);
        assert_eq!(leader.inspect(|node| node.commit()), proposed.index);
    });
}
