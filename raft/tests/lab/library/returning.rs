//! How many elections and terms a server causes when it reconnects, or when it receives nothing.
//! Beyond the course (Ongaro's dissertation §6.2, §9.6).
//!
//! Two extensions keep that number low. With *pre-vote*, a server asks whether it could win before
//! it enters a new term. With *check-quorum*, a leader steps down if no majority answers it.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Server
//! numbers wrap around, so `leader + 1` is always another server.

use tester::lab_test;

use super::start_with_pre_vote;
use crate::harness::{holds_within, ms, random_command, secs};

/// A server that receives no requests cannot know that there is a leader. Its requests for
/// pre-votes must change nothing, even once it receives requests again, because the others still
/// hear from the leader.
///
/// Catches: pre-votes that are granted although the leader is alive, pre-votes that raise the term.
#[test]
fn a_server_that_hears_nobody_deposes_nobody() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a server that hears nobody", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let before = fixture.peers.state(leader);

        // One follower gets no requests for many election timeouts, but can still send its own.
        let deaf = fixture.next_server(leader);
        for other in (0..3).filter(|&other| other != deaf) {
            fixture.block_requests(other, deaf);
        }
        labrt::sleep(secs(5));
        fixture.heal();
        labrt::sleep(ms(500));

        let after = fixture.peers.state(leader);
        assert_eq!(after, before, "term and role of S{leader}: S{deaf} has deposed a live leader");
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A server returns after 20 s without contact. The group keeps its leader and its term.
///
/// Catches: a server that starts election after election while nobody can vote for it.
#[test]
fn a_returning_server_costs_no_election() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a server that returns", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let before = fixture.peers.state(leader);

        for away in [leader + 1, leader + 2] {
            fixture.disconnect(away);
            labrt::sleep(ms(if labrt::is_simulated() { 20_000 } else { 2000 }));
            fixture.reconnect(away);
            fixture.commit_on_all();
        }

        let after = fixture.peers.state(leader);
        assert_eq!(after, before, "term and role of S{leader} after the return of another server");
        fixture.finish();
    });
}

/// A leader that reaches no majority steps down within two election timeouts, so its clients look
/// for another one (check-quorum).
///
/// Catches: a leader that leads until it learns of a later term.
#[test]
fn a_leader_without_a_majority_steps_down() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a leader without a majority", 5);
        let leader = fixture.leader();

        // One follower remains. The longest election timeout is 600 ms.
        for follower in fixture.others::<3>(leader) {
            fixture.disconnect(follower);
        }
        labrt::sleep(ms(1200));
        assert!(
            fixture.is_up(leader) && !fixture.is_leader(leader),
            "S{leader} still leads 1.2 s after it has lost its majority (check-quorum)"
        );

        for follower in fixture.others::<3>(leader) {
            fixture.reconnect(follower);
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// A server that has priority in an election asks for pre-votes again and again, but gets no
/// replies. Another server defers to it only once, and is then elected.
///
/// Catches: deferring for ever.
#[test]
fn a_rival_that_cannot_win_holds_up_nobody() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a rival that cannot win", 3);
        fixture.commit_on_all();

        // With equal logs, the smaller id has priority.
        let rival = 0;
        let up_to_date = 1;
        let behind = 2;
        fixture.disconnect(behind);
        fixture.commit_on_majority();

        // The rival's requests keep arriving, but it never learns the result.
        fixture.partition(&[&[rival], &[up_to_date], &[behind]]);
        fixture.drop_replies(rival, up_to_date);
        fixture.reconnect(behind);
        labrt::sleep(ms(1500)); // nobody leads any more

        // The third server would vote for any up-to-date server that asks.
        fixture.allow_requests(up_to_date, behind);
        assert!(
            holds_within(secs(3), || fixture.is_leader(up_to_date)),
            "S{up_to_date} is not elected within 3 s, although it reaches S{behind}, whose log is \
             older\n\
             hint: does it give way again and again to S{rival}, which cannot win? Or has the old \
             leader stayed without a majority?"
        );
        fixture.finish();
    });
}

/// Two servers are left. One has the later term, the other the longer log, so each rejects the
/// pre-votes of the other. Only an answer shows the later term (Figure 2, All Servers).
#[test]
fn an_answer_to_a_pre_vote_brings_the_later_term() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a later term against a longer log", 3);
        fixture.try_scenario(2, |fixture| {
            let longer_log = fixture.leader();
            let [later_term, gone] = fixture.others(longer_log);

            // The old leader gets the longer log, and its successor the later term.
            fixture.partition(&[&[longer_log], &[later_term, gone]]);
            fixture.propose(longer_log, &random_command())?;
            fixture.elect(later_term, &[later_term, gone])?;
            fixture.isolate_all();
            labrt::sleep(secs(1)); // nobody leads any more

            fixture.partition(&[&[longer_log, later_term], &[gone]]);
            assert!(
                holds_within(secs(3), || fixture.leader_now().is_some()),
                "no leader within 3 s, although S{longer_log} and S{later_term} are connected\n\
                 hint: does S{longer_log} enter the later term of the answers to its pre-votes \
                 (Figure 2, All Servers)?"
            );
            Some(())
        });
        fixture.finish();
    });
}
