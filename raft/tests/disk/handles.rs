//! What the handles of a server promise: callbacks, errors, and the end of the server's tasks.

use labrt::sleep;
use raft::TransferError;
use raft::consensus::{Member, MemberKind};
use raft::timing::Timing;

use super::*;
use crate::slow::{await_commit, group};

fn simulate(test: fn()) {
    sim::run(Config::new(1), test).result.unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn every_callback_hears_of_a_new_term() {
    simulate(|| {
        let (raft, _applied) = start(&Persister::new()).unwrap();
        let (heard, calls) = channel::unbounded();
        for name in ["first", "second"] {
            let heard = heard.clone();
            raft.on_new_term(move |term| heard.send((name, term.get())).unwrap());
        }
        drop(heard);
        wait_to_lead(&raft);
        raft.kill();
        assert_eq!(calls.iter().collect::<Vec<_>>(), [("first", 1), ("second", 1)]);
    });
}

#[test]
fn a_server_stops_when_its_last_handle_or_service_is_dropped() {
    simulate(|| {
        let node = Node::new("server");
        let (raft, applied) = node.enter(|| start(&Persister::new())).unwrap();
        let (clone, service, unowned) = (raft.clone(), raft.service(), raft.unowned());
        for handle in [raft, clone] {
            drop(handle);
            commit(&unowned, &applied, 1);
        }
        drop(service);
        sleep(Duration::from_millis(1));
        assert!(unowned.state().is_stopped());
        assert_eq!(node.live_tasks(), 0);
        assert!(applied.recv().is_err(), "the apply channel is disconnected");
    });
}

#[test]
fn a_server_on_threads_stops_when_it_is_dropped() {
    let (raft, applied) = start(&Persister::new()).unwrap();
    drop(raft);
    let ended = applied.recv_timeout(Duration::from_secs(30));
    assert_eq!(ended, Err(channel::RecvTimeoutError::Disconnected));
}

#[test]
fn a_handle_from_an_earlier_simulation_starts_no_task_in_a_later_one() {
    let earlier = sim::run(Config::new(1), || start(&Persister::new()).unwrap().0);
    let raft = earlier.result.unwrap();
    let later = sim::run(Config::new(1), move || {
        let before = Node::current().live_tasks();
        drop(raft);
        Node::current().live_tasks() - before
    });
    assert_eq!(later.result.unwrap(), 0);
}

#[test]
fn invalid_timeouts_are_not_blamed_on_the_disk() {
    let timing = Timing { heartbeat: 1000, ..Timing::default() };
    let peers = vec![labrpc::Network::new().make_end("self").unwrap()];
    let (persister, tuning) = (Persister::new(), Tuning { timing, ..Tuning::default() });
    let started = Raft::start(Options { peers, me: 0, persister, tuning });
    assert!(matches!(started, Err(Error::Timing(_))), "{started:?}");
}

#[test]
fn all_callers_of_a_transfer_learn_its_result() {
    simulate(|| {
        let network = labrpc::Network::new();
        let group = group(&network, &[10; 3]);
        let leader = await_commit(&group);
        let callers = [leader.clone(), leader.clone()]
            .map(|raft| labrt::spawn(move || raft.transfer_leadership(None)));
        assert_eq!(callers.map(|caller| caller.join().unwrap()), [Ok(()), Ok(())]);
    });
}

#[test]
fn a_transfer_that_a_kill_interrupts_has_not_timed_out() {
    simulate(|| {
        let network = labrpc::Network::new();
        let group = group(&network, &[10; 3]);
        let leader = await_commit(&group);
        let raft = leader.clone();
        let caller = labrt::spawn(move || raft.transfer_leadership(None));
        sleep(Duration::from_millis(1));
        leader.kill();
        assert_eq!(caller.join().unwrap(), Err(TransferError::ShutDown));
    });
}

#[test]
fn a_late_reply_does_not_revive_a_killed_leader() {
    simulate(|| {
        let network = labrpc::Network::new();
        let group = group(&network, &[10; 3]);
        let leader = await_commit(&group);
        leader.propose("x").unwrap(); // the followers reply once they have saved it
        leader.kill();
        sleep(Duration::from_millis(100));
        assert!(leader.state().is_stopped());
    });
}

/// Such a server would pass a membership entry to its service as a command.
#[test]
fn the_members_do_not_change_while_one_takes_them_for_fixed() {
    simulate(|| {
        let group = labrpc::Group::new(2);
        let options = |me: usize| {
            let host = &group.hosts()[me];
            Options { peers: host.peers(), me, persister: host.disk(), tuning: Tuning::default() }
        };
        let (fixed, _applied) = Raft::start(options(1)).unwrap();
        group.hosts()[1].serve([fixed.service()]);
        let (ids, ends) = ([0, 1].map(ServerId::new), options(0).peers);
        let first = ids.map(|id| Member { id, kind: MemberKind::Voter, address: String::new() });
        let connect = Arc::new(move |_: &[Member]| ends.clone());
        let directory = raft::Directory { first: first.into(), connect };
        let (raft, _applied) = Raft::start_changing(options(0), directory, |_| Ok(())).unwrap();
        let changed = raft.change_members(&raft::Change::Remove(ids[1]), Duration::from_secs(1));
        assert_eq!(changed, Err(raft::ChangeError::OlderBuild(ids[1])));
    });
}
