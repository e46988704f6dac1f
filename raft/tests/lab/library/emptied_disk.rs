//! A server restarts with an empty disk. This goes beyond the paper (`recovery` in raft/core).

use labrpc::LinkFaults;
use raft::consensus::Rules;
use raft::{ServerId, Tuning};
use tester::nemesis::{Limits, Schedule};
use tester::{ClusterOptions, assert_eq, lab_test};

use crate::harness::{Fixture, ms, random_command};
use crate::servers::Cmd;

/// The default rules. They are spelt out, because the gallery also tries other defaults.
const RULES: Rules = Rules { pre_vote: true, check_quorum: true, recovery: true };

fn options(n: usize, rules: Rules) -> ClusterOptions {
    ClusterOptions::new(n).tuning(Tuning { rules, ..Tuning::default() })
}

/// Three servers with the default rules, under which an empty disk counts as lost.
fn fixture(title: &str, snapshots: bool) -> Fixture {
    Fixture::with_options(title, options(3, RULES), 3, snapshots)
}

/// The same without pre-vote and check-quorum, so a deposed leader keeps acting as the leader.
fn fixture_of_the_paper(title: &str, n: usize) -> Fixture {
    let rules = Rules { pre_vote: false, check_quorum: false, ..RULES };
    Fixture::with_options(title, options(n, rules), n, false)
}

/// Shuts a peer down, empties its disk, and starts it again.
fn empty(f: &Fixture, i: usize) {
    f.down(i);
    f.cluster.group(0).persister(i).save(Vec::new(), None).expect("a disk without faults");
    f.restart(i);
}

/// Checks that the group waits for `leader`, which alone has the committed `command` at `index`.
fn nobody_leads_until_it_is_back(f: &Fixture, leader: usize, index: u64, command: Cmd) {
    labrt::sleep(ms(3000));
    f.no_leader();
    f.restart(leader);
    f.one(&random_command(), 3, true);
    assert_eq!(f.wait(index, 3, None), Some(command));
    f.finish();
}

/// Two of three servers have an entry. One of them is down, and the other has lost its disk; the
/// third server never had the entry. No server may lead until the first one is back. Then nothing
/// is lost.
#[test]
fn an_emptied_disk_loses_no_committed_entry() {
    lab_test!(|| {
        let f = fixture("Test: a disk that was emptied", false);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let (emptied, behind) = ((leader + 1) % 3, (leader + 2) % 3);
        f.cut(behind);
        let command = random_command();
        let index = f.one(&command, 2, true);
        f.down(leader);
        empty(&f, emptied);
        nobody_leads_until_it_is_back(&f, leader, index, command);
    });
}

/// As above, but the wiped server is led to start an election before it has heard of the group's
/// history. With its own vote, it would take itself for new, and later elect the server that lacks
/// the entry. `provoke` wipes the second server that it is given, and stops the first, which leads.
fn own_vote_loses_no_entry(title: &str, rules: Rules, provoke: fn(&Fixture, usize, usize)) {
    let f = Fixture::with_options(title, options(3, rules), 3, false);
    f.one(&random_command(), 3, true);
    let leader = f.leader();
    let (emptied, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    f.split(&[&[leader, emptied], &[behind]]);
    let command = random_command();
    let index = f.one(&command, 2, true);
    provoke(&f, leader, emptied);
    f.split(&[&[0, 1, 2]]);
    nobody_leads_until_it_is_back(&f, leader, index, command);
}

#[test]
fn a_transfer_to_an_emptied_server_loses_no_entry() {
    lab_test!(|| {
        let title = "Test: a transfer to an emptied server";
        own_vote_loses_no_entry(title, RULES, |f, leader, emptied| {
            empty(f, emptied);
            let (raft, target) = (f.peers.raft(leader).expect("it runs"), emptied as u32);
            f.cluster.group(0).node(leader).spawn_detached("operator", move || {
                let _ = raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target))));
            });
            labrt::sleep(ms(20));
            f.down(leader);
        });
    });
}

#[test]
fn an_emptied_server_without_pre_vote_loses_no_entry() {
    lab_test!(|| {
        let rules = Rules { pre_vote: false, ..RULES };
        own_vote_loses_no_entry(
            "Test: an emptied server without pre-vote",
            rules,
            |f, leader, emptied| {
                f.down(leader);
                empty(f, emptied);
                f.split(&[&[0], &[1], &[2]]);
                labrt::sleep(ms(1000));
            },
        );
    });
}

/// A server that has lost its disk recovers from the leader. After that it counts like any other
/// server, so the group survives the loss of another one.
#[test]
fn a_refilled_server_counts_again() {
    lab_test!(|| {
        for snapshots in [false, true] {
            let title = "Test: a server with an emptied disk is refilled";
            let f = fixture(title, snapshots);
            for _ in 0..25 {
                f.one(&random_command(), 3, true);
            }
            for _ in 0..3 {
                let leader = f.leader();
                empty(&f, (leader + 1) % 3);
                f.one(&random_command(), 3, true);
                labrt::sleep(ms(1000));
                f.down(leader);
                f.one(&random_command(), 2, true);
                f.restart(leader);
                f.one(&random_command(), 3, true);
            }
            f.finish();
        }
    });
}

/// A server helps a new leader to commit an entry. Then it loses its disk, and with it the new
/// term. Only the deposed leader reaches it, and sends it another entry for the same index. This
/// copy must not count, not even after a second restart, when the disk has entries again. Nor may
/// the server confirm reads. Catches: copies that count before the server has recovered, a server
/// that recovers from a deposed leader.
#[test]
fn a_deposed_leader_commits_nothing_with_an_emptied_server() {
    lab_test!(|| {
        for restarts in [0, 1] {
            let f = fixture_of_the_paper("Test: an emptied disk and a deposed leader", 3);
            f.one(&random_command(), 3, true);
            let deposed = f.leader();
            let (emptied, leader) = ((deposed + 1) % 3, (deposed + 2) % 3);
            if f.elect(leader, &[emptied, leader]).is_some()
                && let Some((index, _)) = f.start(leader, &random_command())
                && f.soon(|| f.peers.committed(index).0 == 2).is_some()
            {
                f.split(&[&[deposed, emptied], &[leader]]);
                empty(&f, emptied);
                let _ = f.start(deposed, &random_command());
                let raft = f.peers.raft(deposed).expect("it runs");
                let read = raft.call(|raft| raft.read_index(ms(700)));
                assert!(
                    read.is_err(),
                    "S{deposed} was deposed and answers a read, confirmed by S{emptied}, which has \
                     lost its disk and with it the new term"
                );
                labrt::sleep(ms(800));
                for _ in 0..restarts {
                    f.down(emptied);
                    f.restart(emptied);
                    labrt::sleep(ms(1500));
                }
            }
            f.split(&[&[0, 1, 2]]);
            f.one(&random_command(), 3, true);
            f.finish();
        }
    });
}

/// Two of three servers have an entry. One of them fails, and the other one loses its disk. The
/// third server has followed the leader but has no entries yet, so a candidate's empty log is as up
/// to date as its own. Even so, it must not vote for the server with the empty disk. Catches: two
/// servers without entries that elect each other.
#[test]
fn a_member_does_not_vote_for_an_emptied_server() {
    lab_test!(|| {
        let f = fixture("Test: an emptied server asks for votes", false);
        let leader = f.leader();
        let (emptied, member) = ((leader + 1) % 3, (leader + 2) % 3);
        f.cut(member);
        f.one(&random_command(), 2, true);
        f.down(leader);
        // A request from `member` would show the server with the empty disk that the group is not
        // new.
        f.set_requests(member, emptied, false);
        empty(&f, emptied);
        labrt::sleep(ms(3000));
        f.no_leader();
        f.set_requests(member, emptied, true);
        f.restart(leader);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// The leader fails while a server is recovering from it over a slow link. The third server lacks
/// committed entries, too. Neither of them may lead before the leader is back. Catches: a server
/// that votes before it has the whole log.
#[test]
fn a_half_refilled_server_elects_nobody() {
    lab_test!(|| {
        // One request of 1,024 entries for each round trip, so that the recovery takes a while.
        let mut tuning = Tuning { rules: RULES, ..Tuning::default() };
        tuning.timing.pipeline_above = u64::MAX;
        let options = ClusterOptions::new(3).tuning(tuning);
        let f = Fixture::with_options("Test: a server that is half refilled", options, 3, false);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let (emptied, behind) = ((leader + 1) % 3, (leader + 2) % 3);
        f.cut(behind);
        let mut last = 0;
        for number in 0..10_000 {
            let Some((index, _)) = f.start(leader, &Cmd::Int(number)) else { break };
            last = index;
        }
        f.wait(last, 2, None);
        let slow = LinkFaults { latency: ms(60), ..LinkFaults::default() };
        [emptied, behind].into_iter().for_each(|i| f.set_link(leader, i, slow.clone()));
        empty(&f, emptied);
        labrt::sleep(ms(1200));
        f.down(leader);
        labrt::sleep(ms(2000));
        if f.peers.committed(last).0 == 1 {
            f.no_leader(); // nobody else has got the whole log meanwhile
        }
        [emptied, behind].into_iter().for_each(|i| f.set_link(leader, i, LinkFaults::default()));
        f.restart(leader);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// A server votes for a candidate, and loses its disk while the vote is in flight. The old leader
/// sends it the log immediately. If the server counted towards majorities from then on, an entry
/// could be committed with its copy, while the candidate, which lacks that entry, wins with its
/// vote. So the server waits for the longest election timeout before it completes its recovery.
/// Catches: a recovery that ends while earlier votes are still in flight.
///
/// ```text
///   leader, T1        a, emptied ── commit an entry?
///   candidate, T2     emptied (a late vote), c ── without the entry
/// ```
#[test]
fn a_vote_of_before_the_loss_costs_no_entry() {
    lab_test!(|| {
        let f = fixture_of_the_paper("Test: a vote of before the loss", 5);
        f.attempts(15, |f| {
            let leader = f.leader_now()?;
            let [a, c, emptied, candidate] = [1, 2, 3, 4].map(|i| (leader + i) % 5);
            let (term, _) = f.peers.state(leader)?;
            f.split(&[&[leader, a, c], &[emptied], &[candidate]]);
            f.set_requests(candidate, emptied, true);
            f.set_clock_rate(leader, 400);
            f.cluster.set_long_reordering(true); // holds back the vote
            let is_next = |i: usize| f.peers.state(i).is_some_and(|(later, _)| later > term);
            let asked = (0..700).any(|_| {
                labrt::sleep(ms(1));
                is_next(candidate)
            });
            f.cluster.set_long_reordering(false);
            labrt::sleep(ms(2));
            if asked && is_next(emptied) {
                empty(f, emptied);
                f.set_requests(leader, emptied, true);
                labrt::sleep(ms(150));
                f.set_requests(leader, c, false);
                let _ = f.start(leader, &random_command());
                labrt::sleep(ms(10));
                f.set_requests(candidate, c, true);
                labrt::sleep(ms(500));
            }
            f.set_clock_rate(leader, 100);
            Some(())
        });
        f.finish();
    });
}

/// A wiped server is at its most ignorant just after its restart, so the nemesis must aim at that.
#[test]
fn some_schedules_follow_a_restart_with_a_fault() {
    lab_test!(|| {
        let follows = |seed: &u64| {
            let schedule = Schedule::generate(*seed, &Limits::default());
            let begins = |at| schedule.faults.iter().any(|fault| ms(fault.at_ms) == at);
            schedule.restarts().into_iter().any(|(at, _)| begins(at))
        };
        let count = (0..200).filter(follows).count();
        assert!((30..=70).contains(&count), "{count} of 200 schedules");
    });
}
