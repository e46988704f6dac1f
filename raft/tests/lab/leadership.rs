//! Rules for elections that the course's tests do not cover.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, `split` partitions the network, `soon` waits up to
//! a second for a condition, and `attempts` repeats a scenario, which may give up by returning
//! `None`.

use tester::lab_test;

use crate::harness::{
    ELECTION_TIMEOUT, FAST_CLOCK, Fixture, NORMAL_CLOCK, ms, poll, random_command, slow_link,
};

/// Two of four servers elect no leader (§5.2), even if a slow voter answers several requests.
///
/// Catches: a majority of `(n + 1) / 2`, answers that are counted instead of voters.
#[test]
fn half_of_a_group_elects_nobody_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): half of an even group", 4);
        let leader = fixture.leader();

        // A round trip between the two leaderless servers takes long enough for a repeated request.
        let with_leader = [leader, (leader + 1) % 4];
        let leaderless = [(leader + 2) % 4, (leader + 3) % 4];
        fixture.split(&[&with_leader, &leaderless]);
        fixture.set_link(leaderless[0], leaderless[1], slow_link(ms(110)));

        // Watch them for two election timeouts.
        for _ in 0..20 {
            labrt::sleep(ELECTION_TIMEOUT / 10);
            for server in leaderless {
                if let Some(term) = fixture.led_term(server) {
                    tester::violation!(
                        "S{server} leads term {term} in a partition of only two of four servers"
                    );
                }
            }
        }

        fixture.heal();
        fixture.leader();
        fixture.finish();
    });
}

/// A leader and one follower are two of four servers, which is no majority (§5.3).
///
/// Catches: a commit index that is computed as a median in a way that is right only for an odd
/// number of servers.
#[test]
fn half_of_a_group_commits_nothing_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): commits in half of an even group", 4);
        fixture.commit_on_all();
        let leader = fixture.leader();

        fixture.split(&[&[leader, (leader + 1) % 4], &[(leader + 2) % 4, (leader + 3) % 4]]);
        if let Some((index, _)) = fixture.start(leader, &random_command()) {
            labrt::sleep(ms(300));
            let count = fixture.count_applied(index);
            if count > 0 {
                tester::violation!(
                    "entry {index} is committed, and only two of four servers can have it"
                );
            }
        }

        fixture.heal();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A deposed leader reconnects, but no request reaches it. Only the answers to its own heartbeats
/// show the later term (Figure 2, All Servers).
///
/// Catches: terms that are compared only in requests.
#[test]
fn an_answer_of_a_later_term_deposes_a_leader_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): a leader that gets answers only", 3);
        let old = fixture.leader();
        let (old_term, _) = fixture.peers.state(old).expect("the server is running");

        // The others elect a new leader. The old one can then call them, but they cannot call it.
        fixture.cut(old);
        fixture.leader();
        for other in fixture.others::<2>(old) {
            fixture.block_requests(other, old);
        }
        fixture.join(old);

        // It has two seconds to step down. Its calls are counted only to explain a failure.
        let name = fixture.group().server_name(old).to_string();
        let calls = || fixture.cluster.network().traffic_of(&name).calls;
        let calls_before = calls();
        let leads_its_old_term = || fixture.led_term(old) == Some(old_term);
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

        fixture.heal();
        fixture.leader();
        fixture.finish();
    });
}

/// One server's log is outdated, so it cannot win an election. Its clock is fast, so it asks the
/// other server for a vote again and again. The other server must still win, because only granting
/// a vote restarts its election timer (Figure 2, Followers).
///
/// Catches: rejected requests that restart the timer.
#[test]
fn a_server_that_cannot_win_holds_up_nobody_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): a candidate that cannot win", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let [behind, up_to_date] = fixture.others(leader);

        // One follower misses an entry, and returns with a fast clock when the leader is gone.
        fixture.cut(behind);
        let last = fixture.commit_on_majority();
        fixture.set_clock_rate(behind, FAST_CLOCK);
        fixture.cut(leader);
        fixture.join(behind);
        let elected =
            poll(ms(50), ms(5000), || fixture.is_leader(up_to_date) || fixture.is_leader(behind));

        // `behind` may be a legitimate leader by now, if `up_to_date` has led in between and has
        // sent it the entry. So check that it has the entry.
        if let Some((next_index, _)) = fixture.start(behind, &random_command())
            && next_index <= last
        {
            tester::violation!(
                "S{behind} was elected without entry {last}, which is committed: a vote needs a \
                 log that is up to date (§5.4.1)",
            );
        }
        assert!(
            elected,
            "no leader within 5 s: S{behind} cannot win, and S{up_to_date} is not elected\n\
             hint: does only a granted vote restart the election timer (Figure 2, Followers)?",
        );

        fixture.set_clock_rate(behind, NORMAL_CLOCK);
        fixture.join(leader);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A leader commits an entry and fails before its follower learns of the commit. The third server
/// lacks the entry. It must not get the follower's vote, because the logs decide, not the commit
/// indexes (§5.4.1).
///
/// Catches: committed entries that are lost.
#[test]
fn a_server_without_a_committed_entry_does_not_win_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): a commit that only the leader knows", 3);
        fixture.attempts(3, |fixture| {
            let leader = fixture.leader();
            let [up_to_date, behind] = fixture.others(leader);

            // Take the leader away as soon as it has committed, before its next heartbeat.
            fixture.split(&[&[leader, up_to_date], &[behind]]);
            let (index, _) = fixture.start(leader, &random_command())?;
            fixture.soon(|| fixture.count_applied(index) > 0)?;
            fixture.elect(behind, &[up_to_date, behind])?;

            // This election is legitimate if `up_to_date` has led first and has passed the entry
            // on. So check whether the new leader has the entry.
            let (next_index, _) = fixture.start(behind, &random_command())?;
            if next_index <= index {
                tester::violation!(
                    "S{behind} was elected without entry {index}, which S{leader} committed"
                );
            }
            Some(())
        });
        fixture.finish();
    });
}
