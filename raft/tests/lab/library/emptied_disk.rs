//! A server restarts with an empty disk. This goes beyond the paper (`recovery` in raft/core).
//!
//! Such a server has forgotten its votes and the entries that it has acknowledged. So it must
//! neither vote nor count towards a majority until it has recovered the log from a current leader.
//! Where a test has no assertion, the fixture and the invariant checker notice a lost entry.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use labrpc::LinkFaults;
use raft::consensus::Rules;
use raft::{ServerId, Tuning};
use tester::nemesis::{Limits, Schedule};
use tester::{ClusterOptions, lab_test};

use super::start_tuned;
use crate::harness::{
    ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, Proposal, ms, poll, random_command, secs, slow_link,
    wait_up_to,
};
use crate::servers::{Cmd, Snapshots};

/// The default rules. They are spelt out, because these tests also run against variants of Raft
/// with other defaults (`maintenance/gallery`).
const DEFAULT_RULES: Rules = Rules { pre_vote: true, check_quorum: true, recovery: true };

/// Recovery without pre-vote and check-quorum, so a deposed leader keeps acting as the leader.
const RECOVERY_ONLY: Rules = Rules { pre_vote: false, check_quorum: false, ..DEFAULT_RULES };

fn start_with_rules(title: &str, servers: usize, rules: Rules) -> Fixture {
    start_tuned(title, servers, Tuning { rules, ..Tuning::default() })
}

/// Shuts a peer down, empties its disk, and starts it again.
fn restart_with_empty_disk(fixture: &Fixture, server: usize) {
    fixture.shut_down(server);
    fixture.disk(server).save(Vec::new(), None).expect("a disk without faults");
    fixture.restart(server);
}

/// Checks that the group waits for `leader`, which alone has the committed `command` at `index`.
fn check_group_waits_for(fixture: &Fixture, leader: usize, index: u64, command: Cmd) {
    labrt::sleep(3 * ELECTION_TIMEOUT);
    fixture.no_leader();

    fixture.restart(leader);
    fixture.commit_on_all();
    fixture.wait_until_applied(index, 3);
    if fixture.applied_command(index) != Some(command) {
        tester::safety::violation!("another command has replaced the committed entry {index}");
    }
    fixture.finish();
}

/// Two of three servers have an entry. One of them is down, and the other has lost its disk; the
/// third server never had the entry. No server may lead until the first one is back. Then nothing
/// is lost.
#[test]
fn an_emptied_disk_loses_no_committed_entry() {
    lab_test!(|| {
        let fixture = start_with_rules("Test: a disk that was emptied", 3, DEFAULT_RULES);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let [emptied, behind] = fixture.others(leader);

        fixture.disconnect(behind);
        let command = random_command();
        let index = fixture.commit(&command, 2);

        fixture.shut_down(leader);
        restart_with_empty_disk(&fixture, emptied);
        check_group_waits_for(&fixture, leader, index, command);
    });
}

/// A committed entry that only two of three servers have.
///
/// The next two tests wipe the disk of one of them, and tempt it to start an election before it has
/// heard of the group's history. After voting for itself, it would take the group for a new one,
/// and later elect the server that lacks the entry.
struct EntryOnTwoServers {
    leader: usize,
    /// The follower with the entry, which is going to lose its disk.
    emptied: usize,
    index: u64,
    command: Cmd,
}

/// Partitions one follower away, and commits an entry without it.
fn commit_on_two_servers(fixture: &Fixture) -> EntryOnTwoServers {
    fixture.commit_on_all();
    let leader = fixture.leader();
    let [emptied, behind] = fixture.others(leader);

    fixture.partition(&[&[leader, emptied], &[behind]]);
    let command = random_command();
    let index = fixture.commit(&command, 2);
    EntryOnTwoServers { leader, emptied, index, command }
}

/// The leader asks the wiped server to take over, and fails just after it has sent that request.
#[test]
fn a_transfer_to_an_emptied_server_loses_no_entry() {
    lab_test!(|| {
        let fixture = start_with_rules("Test: a transfer to an emptied server", 3, DEFAULT_RULES);
        let EntryOnTwoServers { leader, emptied, index, command } = commit_on_two_servers(&fixture);

        restart_with_empty_disk(&fixture, emptied);
        let raft = fixture.raft(leader);
        let target = ServerId::new(emptied as u32);
        fixture.group().node(leader).spawn_detached("operator", move || {
            let _ = raft.call(|raft| raft.transfer_leadership(Some(target)));
        });
        labrt::sleep(ms(20)); // for the request to leave
        fixture.shut_down(leader);

        fixture.heal();
        check_group_waits_for(&fixture, leader, index, command);
    });
}

/// Without pre-vote, nothing else keeps an isolated wiped server from running when it times out.
#[test]
fn an_emptied_server_without_pre_vote_loses_no_entry() {
    lab_test!(|| {
        let rules = Rules { pre_vote: false, ..DEFAULT_RULES };
        let fixture = start_with_rules("Test: an emptied server without pre-vote", 3, rules);
        let EntryOnTwoServers { leader, emptied, index, command } = commit_on_two_servers(&fixture);

        fixture.shut_down(leader);
        restart_with_empty_disk(&fixture, emptied);
        fixture.isolate_all();
        labrt::sleep(ELECTION_TIMEOUT);

        fixture.heal();
        check_group_waits_for(&fixture, leader, index, command);
    });
}

/// A server that has lost its disk recovers from the leader. After that it counts like any other
/// server, so the group survives the loss of another one.
#[test]
fn a_refilled_server_counts_again() {
    lab_test!(|| {
        for snapshots in [Snapshots::Off, Snapshots::On] {
            let title = "Test: a server with an emptied disk is refilled";
            let options =
                ClusterOptions::new(3).tuning(Tuning { rules: DEFAULT_RULES, ..Tuning::default() });
            let fixture = Fixture::with_options(title, options, snapshots);

            // This is enough for two snapshots, and for some entries after them.
            for _ in 0..25 {
                fixture.commit_on_all();
            }

            for _ in 0..3 {
                let leader = fixture.leader();
                restart_with_empty_disk(&fixture, fixture.next_server(leader));
                fixture.commit_on_all();
                labrt::sleep(ELECTION_TIMEOUT); // for the recovery to complete

                // Without the leader, a majority needs the recovered server.
                fixture.shut_down(leader);
                fixture.commit_on_majority();
                fixture.restart(leader);
                fixture.commit_on_all();
            }
            fixture.finish();
        }
    });
}

/// A server helps a new leader to commit an entry. Then it loses its disk, and with it the new
/// term. Only the deposed leader reaches it, and sends it another entry for the same index. This
/// copy must not count, not even after a second restart, when the disk has entries again. Nor may
/// the server confirm reads.
///
/// Catches: copies that count before the server has recovered, a server that recovers from a
/// deposed leader.
#[test]
fn a_deposed_leader_commits_nothing_with_an_emptied_server() {
    lab_test!(|| {
        for restarts in [0, 1] {
            let fixture =
                start_with_rules("Test: an emptied disk and a deposed leader", 3, RECOVERY_ONLY);
            fixture.commit_on_all();
            let _ = expose_to_deposed_leader(&fixture, restarts);

            fixture.heal();
            fixture.commit_on_all();
            fixture.finish();
        }
    });
}

/// Leaves a wiped server alone with a deposed leader, and then restarts it `restarts` times.
/// Returns `None` if the planned successor is not elected, or commits nothing.
fn expose_to_deposed_leader(fixture: &Fixture, restarts: usize) -> Option<()> {
    let deposed = fixture.leader();
    let [emptied, leader] = fixture.others(deposed);

    // A new leader commits an entry, without the old one noticing.
    fixture.elect(leader, &[emptied, leader])?;
    let index = fixture.propose(leader, &random_command())?.index;
    wait_up_to(secs(1), || fixture.count_applied(index) == 2)?;

    // The wiped server hears only the deposed leader, which tries a write and a read.
    fixture.partition(&[&[deposed, emptied], &[leader]]);
    restart_with_empty_disk(fixture, emptied);
    fixture.propose(deposed, &random_command());
    let raft = fixture.raft(deposed);
    let read = raft.call(|raft| raft.read_index(ms(700)));
    if read.is_ok() {
        tester::safety::violation!(
            "S{deposed} was deposed and answers a read, confirmed by S{emptied}, which has lost \
             its disk and with it the new term"
        );
    }

    // After each start, leave time for a wrong recovery to complete and for the write to commit.
    labrt::sleep(ms(800));
    for _ in 0..restarts {
        fixture.shut_down(emptied);
        fixture.restart(emptied);
        labrt::sleep(ms(1500));
    }
    Some(())
}

/// Commits an entry on two of three servers, and shuts the leader down. Returns that leader, the
/// other server with the entry, and the disconnected one without it.
fn lose_the_leader_after_one_entry(fixture: &Fixture) -> [usize; 3] {
    let leader = fixture.leader();
    let [with_entry, without_entry] = fixture.others(leader);

    fixture.disconnect(without_entry);
    fixture.commit_on_majority();
    fixture.shut_down(leader);
    [leader, with_entry, without_entry]
}

/// Two of three servers have an entry. One of them fails, and the other one loses its disk. The
/// third server has followed the leader but has no entries yet, so a candidate's empty log is as up
/// to date as its own. Even so, it must not vote for the server with the empty disk.
///
/// Catches: two servers without entries that elect each other.
#[test]
fn a_member_does_not_vote_for_an_emptied_server() {
    lab_test!(|| {
        let fixture = start_with_rules("Test: an emptied server asks for votes", 3, DEFAULT_RULES);
        let [leader, emptied, member] = lose_the_leader_after_one_entry(&fixture);

        // A request from `member` would show the server with the empty disk that the group is not
        // new.
        fixture.block_requests(member, emptied);
        restart_with_empty_disk(&fixture, emptied);
        labrt::sleep(3 * ELECTION_TIMEOUT);
        fixture.no_leader();

        fixture.allow_requests(member, emptied);
        fixture.restart(leader);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// The same, but an operator has taken the empty disk for that of a new server. That server runs
/// for election, and only the member's refusal saves the entry. It would also vote for the member,
/// whose requests therefore stay blocked.
///
/// Catches: a candidate that calls itself a member although it has never heard from a leader.
#[test]
fn a_member_does_not_vote_for_a_server_that_is_declared_new_by_mistake() {
    lab_test!(|| {
        let fixture = start_with_rules("Test: a server is declared new again", 3, DEFAULT_RULES);
        let [leader, emptied, member] = lose_the_leader_after_one_entry(&fixture);

        fixture.block_requests(member, emptied);
        fixture.shut_down(emptied);
        let disk = fixture.disk(emptied);
        disk.save(Vec::new(), None).expect("a disk without faults");
        disk.declare_new().expect("the disk is empty");
        fixture.restart(emptied);
        labrt::sleep(3 * ELECTION_TIMEOUT);
        fixture.no_leader();

        fixture.restart(leader);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// The leader fails while a server is recovering from it over a slow link. The third server lacks
/// committed entries, too. Neither of them may lead before the leader is back.
///
/// Catches: a server that votes before it has the whole log.
#[test]
fn a_half_refilled_server_elects_nobody() {
    lab_test!(|| {
        // One request of 1,024 entries for each round trip, so that the recovery takes a while.
        let mut tuning = Tuning { rules: DEFAULT_RULES, ..Tuning::default() };
        tuning.timing.pipeline_above = u64::MAX;
        let fixture = start_tuned("Test: a server that is half refilled", 3, tuning);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let [emptied, behind] = fixture.others(leader);

        // Two servers commit a log that takes ten requests to send.
        fixture.disconnect(behind);
        let mut last = 0;
        for number in 0..10_000 {
            let Some(Proposal { index, .. }) = fixture.propose(leader, &Cmd::Int(number)) else {
                break;
            };
            last = index;
        }
        fixture.wait_until_applied(last, 2);

        // Ten round trips take 1.2 s, so the leader fails shortly before the recovery ends.
        let slow = slow_link(ms(60));
        for server in [emptied, behind] {
            fixture.set_link(leader, server, slow.clone());
        }
        restart_with_empty_disk(&fixture, emptied);
        labrt::sleep(ms(1200));
        fixture.shut_down(leader);
        labrt::sleep(2 * ELECTION_TIMEOUT);
        if fixture.count_applied(last) == 1 {
            fixture.no_leader(); // nobody else has got the whole log meanwhile
        }

        for server in [emptied, behind] {
            fixture.set_link(leader, server, LinkFaults::default());
        }
        fixture.restart(leader);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A server votes for a candidate, and loses its disk while the vote is in flight. The old leader
/// sends it the log immediately. If the server counted towards majorities from then on, an entry
/// could be committed with its copy, while the candidate, which lacks that entry, wins with its
/// vote. So the server waits for the longest election timeout before it completes its recovery.
///
/// Catches: a recovery that ends while earlier votes are still in flight.
///
/// ```text
///   leader, T1        follower, emptied ── commit an entry?
///   candidate, T2     emptied (a late vote), voter ── without the entry
/// ```
#[test]
fn a_vote_of_before_the_loss_costs_no_entry() {
    lab_test!(|| {
        let fixture = start_with_rules("Test: a vote of before the loss", 5, RECOVERY_ONLY);
        fixture.try_scenario(15, lose_disk_while_vote_is_in_flight);
        fixture.finish();
    });
}

/// Plays the diagram. The network delays the vote at random, so this takes many attempts.
fn lose_disk_while_vote_is_in_flight(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader_now()?;
    let [follower, voter, emptied, candidate] = fixture.others(leader);
    let term = fixture.term_if_up(leader)?;

    // The candidate times out, and can ask only the server that will lose its disk.
    fixture.partition(&[&[leader, follower, voter], &[emptied], &[candidate]]);
    fixture.allow_requests(candidate, emptied);
    fixture.set_clock_rate(leader, 4 * NORMAL_CLOCK); // for frequent heartbeats
    fixture.cluster.set_long_reordering(true); // holds back the vote
    let is_in_later_term = |server: usize| fixture.term_of(server) > term;
    let asked = poll(ms(1), ms(700), || is_in_later_term(candidate));
    fixture.cluster.set_long_reordering(false);
    labrt::sleep(ms(2)); // for the request to be handled

    // That server gets the log from the old leader, which then tries to commit with it.
    // Finally the candidate asks for the last vote that it needs.
    if asked && is_in_later_term(emptied) {
        restart_with_empty_disk(fixture, emptied);
        fixture.allow_requests(leader, emptied);
        labrt::sleep(ms(150)); // for the log to arrive
        fixture.block_requests(leader, voter);
        fixture.propose(leader, &random_command());
        labrt::sleep(ms(10)); // for a wrong commit
        fixture.allow_requests(candidate, voter);
        labrt::sleep(ms(500)); // for the election to end
    }
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    Some(())
}

/// A wiped server knows least just after its restart, so about a quarter of the random schedules
/// must begin a fault at the moment of a restart.
#[test]
fn some_schedules_follow_a_restart_with_a_fault() {
    lab_test!(|| {
        let has_fault_at_restart = |seed: &u64| {
            let schedule = Schedule::generate(*seed, &Limits::harsh());
            let begins = |at| schedule.faults.iter().any(|fault| ms(fault.at_ms) == at);
            schedule.restarts().into_iter().any(|(at, _)| begins(at))
        };
        let count = (0..200).filter(has_fault_at_restart).count();
        assert!((30..=70).contains(&count), "{count} of 200 schedules");
    });
}
