//! How many elections and terms a server causes when it reconnects, or when it receives nothing.
//! Beyond the course (Ongaro's dissertation §6.2, §9.6).

use raft::Tuning;
use raft::consensus::Rules;
use tester::{ClusterOptions, lab_test};

use crate::harness::{Fixture, ms, random_command};

/// A group with pre-vote and check-quorum, whatever `LAB_RULES` selects.
pub fn fixture(title: &str, n: usize) -> Fixture {
    let rules = Rules { pre_vote: true, check_quorum: true, recovery: false };
    let options = ClusterOptions::new(n).tuning(Tuning { rules, ..Tuning::default() });
    Fixture::with_options(title, options, n, false)
}

/// A server that receives no requests cannot know that there is a leader. Its requests for
/// pre-votes must change nothing, even once it receives requests again, because the others still
/// hear from the leader. Catches: pre-votes that are granted although the leader is alive,
/// pre-votes that raise the term.
#[test]
fn a_server_that_hears_nobody_deposes_nobody() {
    lab_test!(|| {
        let f = fixture("Test: a server that hears nobody", 3);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let before = f.peers.state(leader);
        let deaf = (leader + 1) % 3;
        (0..3).filter(|&i| i != deaf).for_each(|i| f.set_requests(i, deaf, false));
        labrt::sleep(ms(5000));
        f.split(&[&[0, 1, 2]]);
        labrt::sleep(ms(500));
        let after = f.peers.state(leader);
        assert_eq!(after, before, "term and role of S{leader}: S{deaf} has deposed a live leader");
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// A server returns after 20 s without contact. The group keeps its leader and its term.
/// Catches: a server that starts election after election while nobody can vote for it.
#[test]
fn a_returning_server_costs_no_election() {
    lab_test!(|| {
        let f = fixture("Test: a server that returns", 3);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let before = f.peers.state(leader);
        for away in [leader + 1, leader + 2] {
            f.cut(away);
            labrt::sleep(ms(if labrt::is_simulated() { 20_000 } else { 2000 }));
            f.join(away);
            f.one(&random_command(), 3, true);
        }
        let after = f.peers.state(leader);
        assert_eq!(after, before, "term and role of S{leader} after the return of another server");
        f.finish();
    });
}

/// A leader that reaches no majority steps down within two election timeouts, so its clients look
/// for another one (check-quorum). Catches: a leader that leads until it learns of a later term.
#[test]
fn a_leader_without_a_majority_steps_down() {
    lab_test!(|| {
        let f = fixture("Test: a leader without a majority", 5);
        let leader = f.leader();
        (1..=3).for_each(|i| f.cut(leader + i));
        labrt::sleep(ms(1200));
        assert!(
            f.peers.state(leader).is_some_and(|(_, leads)| !leads),
            "S{leader} still leads 1.2 s after it has lost its majority (check-quorum)"
        );
        (1..=3).for_each(|i| f.join(leader + i));
        f.leader();
        f.finish();
    });
}

/// A server that has priority in an election asks for pre-votes again and again, but gets no
/// replies. Another server defers to it only once, and is then elected. Catches: deferring for
/// ever.
#[test]
fn a_rival_that_cannot_win_holds_up_nobody() {
    lab_test!(|| {
        let f = fixture("Test: a rival that cannot win", 3);
        f.one(&random_command(), 3, true);
        // With equal logs, the smaller id has priority.
        let (rival, able, behind) = (0, 1, 2);
        f.cut(behind);
        f.one(&random_command(), 2, true);
        f.split(&[&[rival], &[able], &[behind]]);
        f.lose_answers(rival, able);
        f.join(behind);
        labrt::sleep(ms(1500)); // nobody leads any more
        f.set_requests(able, behind, true);
        let leads = || f.peers.state(able).is_some_and(|(_, leads)| leads);
        assert!(
            (0..3).any(|_| f.soon(leads).is_some()),
            "S{able} is not elected within 3 s, although it reaches S{behind}, whose log is older\n\
             hint: does it give way again and again to S{rival}, which cannot win? Or has the old \
             leader stayed without a majority?"
        );
        f.finish();
    });
}

/// Two servers are left. One has the later term, the other the longer log, so each rejects the
/// pre-votes of the other. Only an answer shows the later term (Figure 2, All Servers).
#[test]
fn an_answer_to_a_pre_vote_brings_the_later_term() {
    lab_test!(|| {
        let f = fixture("Test: a later term against a longer log", 3);
        f.attempts(2, |f| {
            let longer = f.leader();
            let (later, gone) = ((longer + 1) % 3, (longer + 2) % 3);
            f.split(&[&[longer], &[later, gone]]);
            f.start(longer, &random_command())?;
            f.elect(later, &[later, gone])?;
            f.split(&[&[0], &[1], &[2]]);
            labrt::sleep(ms(1000)); // nobody leads any more
            f.split(&[&[longer, later], &[gone]]);
            assert!(
                (0..3).any(|_| f.soon(|| f.leader_now().is_some()).is_some()),
                "no leader within 3 s, although S{longer} and S{later} are connected\n\
                 hint: does S{longer} enter the later term of the answers to its pre-votes \
                 (Figure 2, All Servers)?"
            );
            Some(())
        });
        f.finish();
    });
}
