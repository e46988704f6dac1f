//! Rules for elections that the course's tests do not cover.

use labrpc::LinkFaults;
use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, Fixture, ms, random_command};

/// Two of four servers elect no leader (§5.2), even if a slow voter answers several requests.
/// Catches: a majority of `(n + 1) / 2`, answers that are counted instead of voters.
#[test]
fn half_of_a_group_elects_nobody_3a() {
    lab_test!(|| {
        let f = Fixture::new("Test (3A): half of an even group", 4, true);
        let leader = f.leader();
        let (with, without) = ([leader, (leader + 1) % 4], [(leader + 2) % 4, (leader + 3) % 4]);
        f.split(&[&with, &without]);
        let slow = LinkFaults { latency: ms(110), ..LinkFaults::default() };
        f.set_link(without[0], without[1], slow);
        for _ in 0..20 {
            labrt::sleep(ELECTION_TIMEOUT / 10);
            for i in without {
                if let Some((term, true)) = f.peers.state(i) {
                    tester::violation!(
                        "S{i} leads term {term} in a partition of only two of four servers"
                    );
                }
            }
        }
        f.split(&[&[0, 1, 2, 3]]);
        f.leader();
        f.finish();
    });
}

/// A leader and one follower are two of four servers, which is no majority (§5.3). Catches: a
/// commit index that is computed as a median in a way that is right only for an odd number of
/// servers.
#[test]
fn half_of_a_group_commits_nothing_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): commits in half of an even group", 4, true);
        f.one(&random_command(), 4, true);
        let leader = f.leader();
        f.split(&[&[leader, (leader + 1) % 4], &[(leader + 2) % 4, (leader + 3) % 4]]);
        if let Some((index, _)) = f.start(leader, &random_command()) {
            labrt::sleep(ms(300));
            let (count, _) = f.peers.committed(index);
            if count > 0 {
                tester::violation!(
                    "entry {index} is committed, and only two of four servers can have it"
                );
            }
        }
        f.split(&[&[0, 1, 2, 3]]);
        f.one(&random_command(), 4, true);
        f.finish();
    });
}

/// A deposed leader reconnects, but no request reaches it. Only the answers to its own heartbeats
/// show the later term (Figure 2, All Servers). Catches: terms that are compared only in requests.
#[test]
fn an_answer_of_a_later_term_deposes_a_leader_3a() {
    lab_test!(|| {
        let f = Fixture::new("Test (3A): a leader that gets answers only", 3, true);
        let old = f.leader();
        let (old_term, _) = f.peers.state(old).expect("it is up");
        f.cut(old);
        f.leader();
        (1..3).for_each(|i| f.set_requests(old + i, old, false));
        f.join(old);
        let name = f.group().server_name(old).to_string();
        let calls = || f.cluster.network().traffic_of(&name).calls;
        let calls_before = calls();
        let leads_its_old_term = || f.peers.state(old) == Some((old_term, true));
        for _ in 0..100 {
            if !leads_its_old_term() {
                break;
            }
            labrt::sleep(ms(20));
        }
        let cause = if calls() > calls_before {
            "though the servers that answer it are in a later term\n\
             hint: does a reply carry its sender's current term, and does a leader step down for \
             it (Figure 2, All Servers)?"
        } else {
            "and has sent no heartbeats for two seconds"
        };
        assert!(!leads_its_old_term(), "S{old} still leads term {old_term}, {cause}");
        f.split(&[&[0, 1, 2]]);
        f.leader();
        f.finish();
    });
}

/// One server's log is outdated, so it cannot win an election. Its clock is fast, so it asks the
/// other server for a vote again and again. The other server must still win, because only granting
/// a vote restarts its election timer (Figure 2, Followers). Catches: rejected requests that
/// restart the timer.
#[test]
fn a_server_that_cannot_win_holds_up_nobody_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): a candidate that cannot win", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let (behind, able) = (leader + 1, leader + 2);
        f.cut(behind);
        let last = f.one(&random_command(), 2, true);
        f.set_clock_rate(behind, 250);
        f.cut(leader);
        f.join(behind);
        let leads = |i: usize| f.peers.state(i % 3).is_some_and(|(_, leads)| leads);
        let elected = (0..100).any(|_| {
            labrt::sleep(ms(50));
            leads(able) || leads(behind)
        });
        // `behind` may be a legitimate leader by now, if `able` has led in between and has sent it
        // the entry. So check that it has the entry.
        if let Some((next, _)) = f.start(behind, &random_command())
            && next <= last
        {
            tester::violation!(
                "S{} was elected without entry {last}, which is committed: a vote needs a log that \
                 is up to date (§5.4.1)",
                behind % 3
            );
        }
        assert!(
            elected,
            "no leader within 5 s: S{} cannot win, and S{} is not elected\n\
             hint: does only a granted vote restart the election timer (Figure 2, Followers)?",
            behind % 3,
            able % 3
        );
        f.set_clock_rate(behind, 100);
        f.join(leader);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// A leader commits an entry and fails before its follower learns of the commit. The third server
/// lacks the entry. It must not get the follower's vote, because the logs decide, not the commit
/// indexes (§5.4.1). Catches: committed entries that are lost.
#[test]
fn a_server_without_a_committed_entry_does_not_win_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): a commit that only the leader knows", 3, true);
        f.attempts(3, |f| {
            let leader = f.leader();
            let (has_it, lacks_it) = ((leader + 1) % 3, (leader + 2) % 3);
            f.split(&[&[leader, has_it], &[lacks_it]]);
            let (index, _) = f.start(leader, &random_command())?;
            f.soon(|| f.peers.committed(index).0 > 0)?;
            f.elect(lacks_it, &[has_it, lacks_it])?;
            // This election is legitimate if `has_it` has led first and has passed the entry on. So
            // check whether the new leader has the entry.
            let (next, _) = f.start(lacks_it, &random_command())?;
            if next <= index {
                tester::violation!(
                    "S{lacks_it} was elected without entry {index}, which S{leader} committed"
                );
            }
            Some(())
        });
        f.finish();
    });
}
