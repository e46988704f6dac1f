//! What the handles of a server promise: callbacks, errors, and the end of the server's tasks.
//!
//! A `Raft` value is a handle, and its clones share one server. The server runs until it is killed,
//! or until the last handle and its RPC service are dropped. An `unowned` handle does not keep it
//! alive.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Node, Persister, channel, sleep};
use raft::consensus::{Member, MemberKind};
use raft::timing::Timing;
use raft::{Error, Options, Raft, ServerId, TransferError, Tuning};

use crate::support::{
    ANY_SEED, await_commit, commit, new_disk, simulate, start_alone, start_group, wait_to_lead,
};

/// Three disks that are slow enough for a test to act while a request is in progress.
const WRITE_TIMES_MS: [u64; 3] = [10; 3];

/// A second callback does not replace the first. Both are called, in the order of registration.
#[test]
fn every_callback_hears_of_a_new_term() {
    simulate(ANY_SEED, || {
        let (raft, _applied) = start_alone(&new_disk()).unwrap();
        let (sender, calls) = channel::unbounded();
        for name in ["first", "second"] {
            let sender = sender.clone();
            raft.on_new_term(move |term| sender.send((name, term.get())).unwrap());
        }
        drop(sender);

        wait_to_lead(&raft);
        raft.kill();
        assert_eq!(calls.iter().collect::<Vec<_>>(), [("first", 1), ("second", 1)]);
    });
}

#[test]
fn a_server_stops_when_its_last_handle_or_service_is_dropped() {
    simulate(ANY_SEED, || {
        let node = Node::new("server");
        let (raft, applied) = node.enter(|| start_alone(&new_disk())).unwrap();
        let clone = raft.clone();
        let service = raft.service();
        let unowned = raft.unowned();

        // The RPC service alone keeps the server running.
        for handle in [raft, clone] {
            drop(handle);
            commit(&unowned, &applied, 1);
        }

        drop(service);
        sleep(Duration::from_millis(1)); // lets the server's tasks exit
        assert!(unowned.state().is_stopped());
        assert_eq!(node.live_tasks(), 0);
        assert!(applied.recv().is_err(), "the apply channel is disconnected");
    });
}

/// This test runs outside a simulation, so its timeout is real time and allows for a busy machine.
#[test]
fn a_server_on_threads_stops_when_it_is_dropped() {
    let (raft, applied) = start_alone(&new_disk()).unwrap();
    drop(raft);
    let ended = applied.recv_timeout(Duration::from_secs(30));
    assert_eq!(ended, Err(channel::RecvTimeoutError::Disconnected));
}

/// A handle can outlive its simulation. Dropping it must not affect whichever simulation runs then.
#[test]
fn a_handle_from_an_earlier_simulation_starts_no_task_in_a_later_one() {
    let raft = simulate(ANY_SEED, || {
        let (raft, _applied) = start_alone(&new_disk()).unwrap();
        raft
    });

    let new_tasks = simulate(ANY_SEED, move || {
        let before = Node::current().live_tasks();
        drop(raft);
        Node::current().live_tasks() - before
    });
    assert_eq!(new_tasks, 0);
}

#[test]
fn invalid_timeouts_are_not_blamed_on_the_disk() {
    // Heartbeats this rare would not keep followers from timing out.
    let timing = Timing { heartbeat: 1000, ..Timing::default() };
    let peers = vec![labrpc::Network::new().make_end("self").unwrap()];
    let persister = Persister::new();
    let tuning = Tuning { timing, ..Tuning::default() };
    let started = Raft::start(Options { peers, me: 0, persister, tuning });
    assert_matches!(started, Err(Error::Timing(_)));
}

/// A second request for a leadership transfer joins the one in progress.
#[test]
fn all_callers_of_a_transfer_learn_its_result() {
    simulate(ANY_SEED, || {
        let network = labrpc::Network::new();
        let group = start_group(&network, &WRITE_TIMES_MS);
        let leader = await_commit(&group);

        let callers = [leader.clone(), leader.clone()]
            .map(|raft| labrt::spawn(move || raft.transfer_leadership(None)));
        assert_eq!(callers.map(|caller| caller.join().unwrap()), [Ok(()), Ok(())]);
    });
}

/// The caller must learn that the server has shut down, because retrying would be pointless.
#[test]
fn a_transfer_that_a_kill_interrupts_has_not_timed_out() {
    simulate(ANY_SEED, || {
        let network = labrpc::Network::new();
        let group = start_group(&network, &WRITE_TIMES_MS);
        let leader = await_commit(&group);

        let raft = leader.clone();
        let caller = labrt::spawn(move || raft.transfer_leadership(None));
        sleep(Duration::from_millis(1)); // the transfer has begun, and waits for the disks
        leader.kill();
        assert_eq!(caller.join().unwrap(), Err(TransferError::ShutDown));
    });
}

#[test]
fn a_late_reply_does_not_revive_a_killed_leader() {
    simulate(ANY_SEED, || {
        let network = labrpc::Network::new();
        let group = start_group(&network, &WRITE_TIMES_MS);
        let leader = await_commit(&group);

        leader.propose("x").unwrap(); // the followers reply once they have saved it
        leader.kill();
        sleep(Duration::from_millis(100));
        assert!(leader.state().is_stopped());
    });
}

/// A server without support for membership changes would pass a membership entry to its service as
/// a command. So a change is refused as long as the group has such a server.
#[test]
fn the_members_do_not_change_while_one_takes_them_for_fixed() {
    simulate(ANY_SEED, || {
        let group = labrpc::Group::new(2);
        let options = |me: usize| {
            let host = &group.hosts()[me];
            Options { peers: host.peers(), me, persister: host.disk(), tuning: Tuning::default() }
        };

        // Server 1 is started without support for membership changes.
        let (fixed, _applied) = Raft::start(options(1)).unwrap();
        group.hosts()[1].serve([fixed.service()]);

        // Server 0 supports them.
        let directory = directory_of_voters(options(0).peers);
        let (raft, _applied) = Raft::start_changing(options(0), directory, |_| Ok(())).unwrap();

        let fixed_id = ServerId::new(1);
        let changed = raft
            .change_members(&raft::membership::Change::Remove(fixed_id), Duration::from_secs(1));
        assert_eq!(changed, Err(raft::membership::ChangeError::OlderBuild(fixed_id)));
    });
}

/// Describes a group that begins with a voter behind each of these ends.
pub fn directory_of_voters(ends: Vec<labrpc::ClientEnd>) -> raft::membership::Directory {
    let voter = |id| Member { id, kind: MemberKind::Voter, address: String::new() };
    let first = (0..ends.len() as u32).map(ServerId::new).map(voter).collect();
    raft::membership::Directory { first, connect: Arc::new(move |_: &[Member]| ends.clone()) }
}
