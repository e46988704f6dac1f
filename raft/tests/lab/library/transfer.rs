//! Leadership transfer: beyond the course (Ongaro's dissertation §3.10).
//!
//! The leader stops accepting proposals, brings the target's log up to date, and sends it a
//! TimeoutNow request, which makes it start an election immediately.
//!
//! Server numbers wrap around, so `leader + 1` is always another server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::Mutex;
use raft::{ProposeError, Raft, ServerId, TransferError};
use tester::parts::OnNode;
use tester::{assert_eq, lab_test};

use super::start_with_pre_vote;
use crate::harness::{Fixture, heartbeats, ms, random_command, slow_link};
use crate::servers::Peers;

/// The longest election timeout, after which a leader gives up a transfer.
const TRANSFER_TIMEOUT: Duration = ms(600);
/// Well below the shortest election timeout, so only a transfer changes the leader this quickly.
const MAX_HANDOVER_TIME: Duration = ms(100);

fn server_id(server: usize) -> ServerId {
    ServerId::new(server as u32)
}

/// Asks a leader to transfer its leadership to `target`, and waits for the result.
fn transfer_to(leader: &OnNode<Raft>, target: usize) -> Result<(), TransferError> {
    leader.call(|raft| raft.transfer_leadership(Some(server_id(target))))
}

/// When the call returns, the named server leads, and no acknowledged command is lost. No election
/// timeout passes in between.
#[test]
fn leadership_moves_to_the_server_that_is_named() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: leadership transfer", 3);
        fixture.commit_on_all();
        for round in 1..=6 {
            let leader = fixture.leader();
            let target = (leader + 1 + round % 2) % 3;
            let raft = fixture.peers.raft(leader).expect("it leads");

            let started_at = labrt::now();
            assert_eq!(transfer_to(&raft, target), Ok(()));
            let took = started_at.elapsed();
            assert!(took < MAX_HANDOVER_TIME, "the transfer took {took:?}");

            // The roles have changed by the time that the call returns.
            assert!(fixture.propose(target, &random_command()).is_some(), "{target} leads");
            assert_eq!(raft.propose("late"), Err(ProposeError::NotLeader));
            fixture.commit_on_all();
        }
        fixture.finish();
    });
}

/// The target does not receive the leader's messages. The transfer ends after the longest election
/// timeout, and the leader accepts proposals again.
#[test]
fn a_transfer_to_a_server_that_is_cut_off_ends() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: leadership transfer to a server that is cut off", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let target = fixture.next_server(leader);
        fixture.disconnect(target);
        let raft = fixture.peers.raft(leader).expect("it leads");

        // While the transfer is in progress, the leader rejects proposals.
        let transfer = {
            let raft = raft.clone();
            tester::spawn(move || transfer_to(&raft, target))
        };
        labrt::sleep(ms(100));
        assert_eq!(raft.propose("meanwhile"), Err(ProposeError::Transferring));

        let started_at = labrt::now();
        let result = transfer.join().unwrap();
        assert_eq!(
            result,
            Err(TransferError::TimedOut(server_id(target))),
            "a transfer to a server that is cut off, after which S{leader} {}",
            if fixture.is_leader(leader) { "leads" } else { "has stepped down" }
        );
        let took = started_at.elapsed();
        assert!(
            took <= TRANSFER_TIMEOUT + ms(100),
            "a transfer needs more than {took:?} to fail, longer than an election timeout"
        );

        fixture.commit_without_retry(&random_command(), 2);
        fixture.reconnect(target);
        fixture.finish();
    });
}

/// The first request to take over (TimeoutNow) is lost. The leader repeats it with the next
/// heartbeat.
#[test]
fn a_lost_request_to_take_over_is_repeated() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: leadership transfer with a lost request", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let raft = fixture.peers.raft(leader).expect("it leads");
        let target = fixture.next_server(leader);

        // The link is cut only while the first request is sent.
        fixture.block_requests(leader, target);
        let transfer = tester::spawn(move || transfer_to(&raft, target));
        labrt::sleep(ms(20));
        fixture.allow_requests(leader, target);
        assert_eq!(transfer.join().unwrap(), Ok(()), "a transfer whose first TimeoutNow is lost");
        fixture.finish();
    });
}

/// The target has missed commands. The leader must first send them, because nobody votes for a
/// server that lacks committed entries.
///
/// Catches: a request to take over that is sent too early, and costs an election.
#[test]
fn a_target_that_lags_gets_the_log_first() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: leadership transfer to a server that lags", 3);
        // After a short absence, the leader has not noticed yet that its requests were lost.
        for lag in [1, 1, 1, 20] {
            fixture.commit_on_all();
            let leader = fixture.leader();
            let target = fixture.next_server(leader);
            fixture.disconnect(target);
            for _ in 0..lag {
                fixture.commit_on_majority();
            }
            fixture.reconnect(target);

            // The target must win the very next term.
            let term = fixture.term_if_up(leader).expect("the server is running");
            let raft = fixture.raft(leader);
            let result = transfer_to(&raft, target);
            assert_eq!(result, Ok(()), "the transfer to S{target}, which lacks {lag} entries");
            assert_eq!(
                fixture.peers.state(target),
                Some((term + 1, true)),
                "term and role of S{target}, which must have the whole log before it takes over"
            );
        }
        fixture.finish();
    });
}

/// The request to take over arrives after the leader has given up the transfer and has committed
/// further commands. The target starts an election at once, and lacks these commands. The others
/// must compare its log as in any election (§5.4.1).
///
/// Catches: votes for any server that the leader has chosen.
#[test]
fn a_target_that_learns_of_it_late_does_not_win() {
    lab_test!(|| {
        // Use pre-vote and check-quorum. With the paper's rules, a server on a link this slow would
        // time out and depose the leader without being asked to.
        let fixture = start_with_pre_vote("Test: a late leadership transfer", 3);
        for _ in 0..3 {
            fixture.commit_on_all();
            let leader = fixture.leader();
            let target = fixture.next_server(leader);

            // The request takes longer than the leader waits for the transfer.
            fixture.set_link(leader, target, slow_link(TRANSFER_TIMEOUT + ms(300)));
            let raft = fixture.raft(leader);
            assert!(
                transfer_to(&raft, target).is_err(),
                "S{target} has deposed a live leader before it was asked to take over (§4.2.3, \
                 §9.6 of the dissertation)"
            );

            // This command is committed before the request arrives, and must survive the election.
            let command = random_command();
            let index = fixture.commit(&command, 2);
            labrt::sleep(ms(600)); // for the request to arrive, and the election to end
            fixture.set_link(leader, target, LinkFaults::default());
            fixture.commit_on_all();
            fixture.wait_until_applied(index, 3);
            if fixture.applied_command(index) != Some(command) {
                tester::safety::violation!(
                    "another command has replaced the committed entry {index}"
                );
            }
        }
        fixture.finish();
    });
}

/// A follower dies while the group is idle, so it has the whole log. Without a target, the leader
/// must choose the other one, which answers.
///
/// Catches: an orderly shutdown that waits for a dead server.
#[test]
fn a_transfer_without_a_target_chooses_a_server_that_answers() {
    lab_test!(|| {
        for offset in [1, 2] {
            let fixture = Fixture::reliable("Test: leadership transfer without a target", 3);
            fixture.commit_on_all();
            let leader = fixture.leader();
            let dead = (leader + offset) % 3;
            fixture.shut_down(dead);
            labrt::sleep(heartbeats(5)); // for the leader to notice the silence

            let result = fixture.raft(leader).call(|raft| raft.transfer_leadership(None));
            assert_eq!(result, Ok(()), "a transfer to any server, while S{dead} is down");
            fixture.finish();
        }
    });
}

/// A leader that shuts down in an orderly way transfers its leadership first. The others have a
/// leader at once, long before the shortest election timeout.
#[test]
fn a_polite_shutdown_hands_over_first() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: polite shutdown", 5);
        fixture.commit_on_all();
        for remaining in [4, 3] {
            let leader = fixture.leader();
            let started_at = labrt::now();
            fixture.peers.raft(leader).expect("it leads").call(Raft::shutdown);
            fixture.shut_down(leader);

            // Another server must accept a command without any waiting.
            let leads = |server| {
                fixture.is_up(server) && fixture.propose(server, &random_command()).is_some()
            };
            assert!((0..5).any(leads), "nobody has taken over");
            let took = started_at.elapsed();
            assert!(
                took < MAX_HANDOVER_TIME,
                "{took:?} without a leader\nhint: does the old one transfer first?"
            );
            fixture.commit(&random_command(), remaining);
        }
        fixture.finish();
    });
}

/// Many tasks ask for the leader while leadership changes every few milliseconds. Term and role
/// must be consistent: in each term, only one server ever claims to lead.
#[test]
fn one_leader_in_a_term_at_any_moment() {
    lab_test!(|| {
        const OBSERVERS_PER_SERVER: usize = 4;
        let fixture = Fixture::reliable("Test: asking for the leader during transfers", 3);
        fixture.commit_on_all();

        let watch = Arc::new(LeaderWatch::default());
        let mut observers = Vec::new();
        for server in [0, 1, 2].repeat(OBSERVERS_PER_SERVER) {
            let peers = Arc::clone(&fixture.peers);
            let watch = Arc::clone(&watch);
            observers.push(tester::spawn(move || watch.observe(&peers, server)));
        }

        // Pass the leadership round in a circle.
        let mut leader = fixture.leader();
        for _ in 0..30 {
            let target = fixture.next_server(leader);
            let raft = fixture.raft(leader);
            // There may have been an election in the meantime.
            match transfer_to(&raft, target) {
                Ok(()) => leader = target,
                Err(_) => leader = fixture.leader(),
            }
        }

        *watch.should_stop.lock() = true;
        for task in observers {
            task.join().unwrap();
        }
        fixture.finish();
    });
}

/// What the tasks that observe the servers' roles share.
#[derive(Default)]
struct LeaderWatch {
    leader_by_term: Mutex<BTreeMap<u64, usize>>,
    should_stop: Mutex<bool>,
}

impl LeaderWatch {
    /// Polls one server, and fails if it claims a term that another server has claimed.
    fn observe(&self, peers: &Peers, server: usize) {
        while !*self.should_stop.lock() {
            if let Some((term, true)) = peers.state(server) {
                let leader = *self.leader_by_term.lock().entry(term).or_insert(server);
                if leader != server {
                    tester::safety::violation!(
                        "term {term} has two leaders: {leader} and {server}"
                    );
                }
            }
            labrt::sleep(ms(1));
        }
    }
}
