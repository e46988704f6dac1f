//! Figure 2, "Rules for Servers: Followers", and §5.2 on the election timer.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::{Config, Event, Node, RoleKind};
use raft_core::timing::{Time, Timing, TimingError};

use crate::harness::{ELECTION_TIMEOUT, MAX_ELECTION_TIMEOUT, TestServer, lowest_rng};
use crate::notation::{
    LOG_START, S0, S1, S2, T1, T2, T3, T9, append, at, heartbeat, install, snapshot_at,
    vote_request,
};

/// "If election timeout elapses without receiving AppendEntries RPC from current leader or granting
/// vote to candidate: convert to candidate". This happens exactly at the timeout, not earlier.
#[test]
fn silence_makes_a_candidate() {
    let mut server = TestServer::follower(&[1]);
    assert_eq!(server.node.wake_at(), Time::new(ELECTION_TIMEOUT));
    assert!(server.tick_after(ELECTION_TIMEOUT - 1).messages.is_empty());
    assert_eq!(server.role(), RoleKind::Follower);

    let effects = server.tick_after(1);
    assert_eq!(effects.new_role, Some(RoleKind::Candidate));
}

/// Every AppendEntries request of the current leader restarts the timer, with or without entries,
/// accepted or rejected. So does a snapshot of this leader.
#[test]
fn the_current_leader_restarts_the_timer() {
    let with_entry = append(T1).entries(&[1]).into();
    let accepted_heartbeat = heartbeat(T1).into();
    let rejected_heartbeat = heartbeat(T1).after(7, T1).into();
    let snapshot = install(T1, snapshot_at(5, T1));

    for request in [with_entry, accepted_heartbeat, rejected_heartbeat, snapshot] {
        let mut follower = TestServer::follower(&[1]);
        follower.wait(ELECTION_TIMEOUT - 1);
        follower.receive(request);
        assert_eq!(follower.node.wake_at(), follower.now + ELECTION_TIMEOUT);

        // The original deadline passes without an election.
        follower.tick_after(1);
        assert_eq!(follower.role(), RoleKind::Follower);
    }
}

/// Granting a vote restarts the timer.
#[test]
fn granting_a_vote_restarts_the_timer() {
    let mut follower = TestServer::follower(&[1]);
    follower.wait(ELECTION_TIMEOUT - 1);
    assert!(follower.grants(vote_request(S2, T2, at(1, T1))));
    assert_eq!(follower.node.wake_at(), follower.now + ELECTION_TIMEOUT);
}

/// Rejecting a vote does not restart the timer, even if the request has a later term. Otherwise a
/// server that cannot win would prevent elections that others can win.
#[test]
fn refusing_a_vote_does_not_restart_the_timer() {
    let mut follower = TestServer::follower(&[1]);
    follower.wait(ELECTION_TIMEOUT - 1);
    let election_due = follower.node.wake_at();
    assert!(!follower.grants(vote_request(S2, T2, LOG_START)));
    assert_eq!(follower.node.term(), T2);
    assert_eq!(follower.node.wake_at(), election_due);
}

/// A leader has no election timer, so a deposed leader starts a full one. Otherwise there might
/// never be another election.
#[test]
fn a_deposed_leader_starts_a_timer() {
    let (mut leader, _) = TestServer::leader_of(3, &[1]);
    leader.wait(2 * MAX_ELECTION_TIMEOUT); // its timer as a candidate would have expired by now

    // The request deposes the leader. The vote is refused, so that does not start the timer.
    assert!(!leader.grants(vote_request(S2, T9, LOG_START)));
    assert_eq!(leader.node.wake_at(), leader.now + ELECTION_TIMEOUT);
}

/// §5.2: election timeouts are "chosen randomly from a fixed interval", again for each election.
/// The core gets the random numbers from the driver.
#[test]
fn election_timeouts_are_drawn_from_the_generator() {
    let timeouts = [310, 320, 330];
    let mut unused_timeouts = timeouts.into_iter();
    let mut rng = |low: u64, high: u64| {
        assert_eq!(low..=high, ELECTION_TIMEOUT..=MAX_ELECTION_TIMEOUT);
        unused_timeouts.next().expect("one draw at the start, and one for each election")
    };

    let mut node = Node::new(Config::paper(S0, 3), Time::ZERO, &mut rng).unwrap();
    assert_eq!(node.wake_at(), Time::new(timeouts[0]));
    node.step(node.wake_at(), Event::Tick, &mut rng);
    assert_eq!(node.role(), RoleKind::Candidate);

    let second_election = timeouts[0] + timeouts[1];
    node.step(Time::new(second_election - 1), Event::Tick, &mut rng);
    assert_eq!(node.term(), T1);
    node.step(Time::new(second_election), Event::Tick, &mut rng);
    assert_eq!(node.term(), T2);
    assert_eq!(unused_timeouts.next(), None, "the second election draws a timeout too");
}

/// A random number outside the range is replaced by the nearest value inside it.
#[test]
fn timeouts_stay_in_range_with_a_faulty_generator() {
    for (drawn, expected_timeout) in [(0, ELECTION_TIMEOUT), (u64::MAX, MAX_ELECTION_TIMEOUT)] {
        let mut rng = |_low: u64, _high: u64| drawn;
        let node = Node::new(Config::paper(S0, 3), Time::ZERO, &mut rng).unwrap();
        assert_eq!(node.wake_at(), Time::new(expected_timeout));
    }
}

/// §5.6: "broadcastTime << electionTimeout", as far as the configured values can show it.
#[test]
fn intervals_that_cannot_work_are_refused() {
    let valid = Timing::default();
    assert_eq!(valid.validate(), Ok(()));

    let election_min = valid.election_min;
    let slow_heartbeat = election_min / 2 + 1;
    let cases = [
        (Timing { heartbeat: 0, ..valid }, TimingError::NoHeartbeat),
        (
            Timing { heartbeat: slow_heartbeat, ..valid },
            TimingError::ImpatientElection { election_min, heartbeat: slow_heartbeat },
        ),
        (
            Timing { election_max: election_min, ..valid },
            TimingError::NoElectionRange { election_min, election_max: election_min },
        ),
    ];
    for (timing, error) in cases {
        assert_eq!(timing.validate(), Err(error));
        let config = Config { timing, ..Config::paper(S0, 3) };
        assert!(Node::new(config, Time::ZERO, &mut lowest_rng()).is_err());
    }
}

/// §5.1: followers "issue no requests on their own". They reject commands but know the leader.
#[test]
fn a_follower_takes_no_commands_and_names_the_leader() {
    let mut follower = TestServer::follower(&[1]);
    assert_eq!(follower.node.leader(), None);
    follower.receive(heartbeat(T2).after(1, T1));
    assert_eq!(follower.node.leader(), Some(S1));
    let effects = follower.propose("x");
    assert_eq!(effects.proposed, None);
    assert!(effects.messages.is_empty());
    assert!(effects.save.is_empty());
    assert_eq!(follower.log_terms(), [1]);

    // A later term has a different leader, which is not known yet.
    follower.receive(vote_request(S2, T3, at(1, T1)));
    assert_eq!(follower.node.leader(), None);
}
