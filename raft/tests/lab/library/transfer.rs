//! Leadership transfer: beyond the course (Ongaro's dissertation §3.10).

use std::collections::BTreeMap;
use std::sync::Arc;

use labrpc::LinkFaults;
use labrt::Mutex;
use raft::{ProposeError, ServerId, TransferError};
use tester::{assert_eq, lab_test};

use super::returning;
use crate::harness::{Fixture, ms, random_command};

/// When the call returns, the named server leads, and no acknowledged command is lost. No election
/// timeout passes in between.
#[test]
fn leadership_moves_to_the_server_that_is_named() {
    lab_test!(|| {
        let f = Fixture::new("Test: leadership transfer", 3, true);
        f.one(&random_command(), 3, true);
        for round in 1..=6 {
            let leader = f.leader();
            let target = (leader + 1 + round % 2) % 3;
            let raft = f.peers.raft(leader).expect("it leads");
            let began = labrt::now();
            assert_eq!(
                raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target as u32)))),
                Ok(())
            );
            let took = began.elapsed();
            assert!(took < ms(100), "the transfer took {took:?}");
            assert!(f.start(target, &random_command()).is_some(), "{target} leads");
            assert_eq!(raft.propose("late"), Err(ProposeError::NotLeader));
            f.one(&random_command(), 3, true);
        }
        f.finish();
    });
}

/// The target does not receive the leader's messages. The transfer ends after the longest election
/// timeout, and the leader accepts proposals again.
#[test]
fn a_transfer_to_a_server_that_is_cut_off_ends() {
    lab_test!(|| {
        let f = Fixture::new("Test: leadership transfer to a server that is cut off", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let target = (leader + 1) % 3;
        f.cut(target);
        let raft = f.peers.raft(leader).expect("it leads");
        let to = ServerId::new(target as u32);
        let asking = raft.clone();
        let transfer =
            tester::spawn(move || asking.call(|raft| raft.transfer_leadership(Some(to))));
        labrt::sleep(ms(100));
        assert_eq!(raft.propose("meanwhile"), Err(ProposeError::Transferring));
        let began = labrt::now();
        let ended = transfer.join().unwrap();
        assert_eq!(
            ended,
            Err(TransferError::TimedOut(to)),
            "a transfer to a server that is cut off, after which S{leader} {}",
            if matches!(f.peers.state(leader), Some((_, true))) {
                "leads"
            } else {
                "has stepped down"
            }
        );
        let took = began.elapsed();
        assert!(
            took <= ms(700),
            "a transfer needs more than {took:?} to fail, longer than an election timeout"
        );
        f.one(&random_command(), 2, false);
        f.join(target);
        f.finish();
    });
}

/// The first request to take over (TimeoutNow) is lost. The leader repeats it with the next
/// heartbeat.
#[test]
fn a_lost_request_to_take_over_is_repeated() {
    lab_test!(|| {
        let f = Fixture::new("Test: leadership transfer with a lost request", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let (raft, target) = (f.peers.raft(leader).expect("it leads"), (leader + 1) % 3);
        f.set_requests(leader, target, false);
        let to = ServerId::new(target as u32);
        let transfer = tester::spawn(move || raft.call(|raft| raft.transfer_leadership(Some(to))));
        labrt::sleep(ms(20));
        f.set_requests(leader, target, true);
        assert_eq!(transfer.join().unwrap(), Ok(()), "a transfer whose first TimeoutNow is lost");
        f.finish();
    });
}

/// The target has missed commands. The leader must first send them, because nobody votes for a
/// server that lacks committed entries. Catches: a request to take over that is sent too early, and
/// costs an election.
#[test]
fn a_target_that_lags_gets_the_log_first() {
    lab_test!(|| {
        let f = returning::fixture("Test: leadership transfer to a server that lags", 3);
        // After a short absence, the leader has not noticed yet that its requests were lost.
        for lag in [1, 1, 1, 20] {
            f.one(&random_command(), 3, true);
            let leader = f.leader();
            let target = (leader + 1) % 3;
            f.cut(target);
            (0..lag).for_each(|_| _ = f.one(&random_command(), 2, true));
            f.join(target);
            let (term, _) = f.peers.state(leader).expect("it runs");
            let raft = f.peers.raft(leader).expect("it runs");
            let moved =
                raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target as u32))));
            assert_eq!(moved, Ok(()), "the transfer to S{target}, which lacks {lag} entries");
            assert_eq!(
                f.peers.state(target),
                Some((term + 1, true)),
                "term and role of S{target}, which must have the whole log before it takes over"
            );
        }
        f.finish();
    });
}

/// The request to take over arrives after the leader has given up the transfer and has committed
/// further commands. The target starts an election at once, and lacks these commands. The others
/// must compare its log as in any election (§5.4.1). Catches: votes for any server that the leader
/// has chosen.
#[test]
fn a_target_that_learns_of_it_late_does_not_win() {
    lab_test!(|| {
        // Use pre-vote and check-quorum. With the paper's rules, a server on a link this slow would
        // time out and depose the leader without being asked to.
        let f = returning::fixture("Test: a late leadership transfer", 3);
        for _ in 0..3 {
            f.one(&random_command(), 3, true);
            let leader = f.leader();
            let target = (leader + 1) % 3;
            let slow = LinkFaults { latency: ms(900), ..LinkFaults::default() };
            f.set_link(leader, target, slow);
            let raft = f.peers.raft(leader).expect("it runs");
            let to = ServerId::new(target as u32);
            assert!(
                raft.call(|raft| raft.transfer_leadership(Some(to))).is_err(),
                "S{target} has deposed a live leader before it was asked to take over (§4.2.3, \
                 §9.6 of the dissertation)"
            );
            let command = random_command();
            let index = f.one(&command, 2, true);
            labrt::sleep(ms(600));
            f.set_link(leader, target, LinkFaults::default());
            f.one(&random_command(), 3, true);
            assert_eq!(f.wait(index, 3, None), Some(command), "the entry at {index}");
        }
        f.finish();
    });
}

/// A follower dies while the group is idle, so it has the whole log. Without a target, the leader
/// must choose the other one, which answers. Catches: an orderly shutdown that waits for a dead
/// server.
#[test]
fn a_transfer_without_a_target_chooses_a_server_that_answers() {
    lab_test!(|| {
        for offset in [1, 2] {
            let f = Fixture::new("Test: leadership transfer without a target", 3, true);
            f.one(&random_command(), 3, true);
            let leader = f.leader();
            let dead = (leader + offset) % 3;
            f.down(dead);
            labrt::sleep(ms(500));
            let moved =
                f.peers.raft(leader).expect("it runs").call(|raft| raft.transfer_leadership(None));
            assert_eq!(moved, Ok(()), "a transfer to any server, while S{dead} is down");
            f.finish();
        }
    });
}

/// A leader that shuts down in an orderly way transfers its leadership first. The others have a
/// leader at once, long before the shortest election timeout.
#[test]
fn a_polite_shutdown_hands_over_first() {
    lab_test!(|| {
        let f = Fixture::new("Test: polite shutdown", 5, true);
        f.one(&random_command(), 5, true);
        for up in [4, 3] {
            let leader = f.leader();
            let began = labrt::now();
            f.peers.raft(leader).expect("it leads").call(raft::Raft::shutdown);
            f.down(leader);
            let leads = |i: &usize| f.is_up(*i) && f.start(*i, &random_command()).is_some();
            assert!((0..5).any(|i| leads(&i)), "nobody has taken over");
            let took = began.elapsed();
            assert!(
                took < ms(100),
                "{took:?} without a leader\nhint: does the old one transfer first?"
            );
            f.one(&random_command(), up, true);
        }
        f.finish();
    });
}

/// Many tasks ask for the leader while leadership changes every few milliseconds. Term and role
/// must be consistent: in each term, only one server ever claims to lead.
#[test]
fn one_leader_in_a_term_at_any_moment() {
    lab_test!(|| {
        const ASKING: usize = 4;
        let f = Fixture::new("Test: asking for the leader during transfers", 3, true);
        f.one(&random_command(), 3, true);
        let leaders: Arc<Mutex<BTreeMap<u64, usize>>> = Arc::default();
        let over = Arc::new(Mutex::new(false));
        let ask = |server: usize| {
            let (peers, leaders, over) =
                (Arc::clone(&f.peers), Arc::clone(&leaders), Arc::clone(&over));
            tester::spawn(move || {
                while !*over.lock() {
                    if let Some((term, true)) = peers.state(server) {
                        let leader = *leaders.lock().entry(term).or_insert(server);
                        assert_eq!(leader, server, "term {term} has two leaders");
                    }
                    labrt::sleep(ms(1));
                }
            })
        };
        let asking: Vec<_> = (0..3 * ASKING).map(|i| ask(i % 3)).collect();
        let mut leader = f.leader();
        for _ in 0..30 {
            let target = (leader + 1) % 3;
            let raft = f.peers.raft(leader).expect("it runs");
            // There may have been an election in the meantime.
            match raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target as u32)))) {
                Ok(()) => leader = target,
                Err(_) => leader = f.leader(),
            }
        }
        *over.lock() = true;
        asking.into_iter().for_each(|task| task.join().unwrap());
        f.finish();
    });
}
