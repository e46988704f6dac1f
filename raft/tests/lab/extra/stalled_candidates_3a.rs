//! Part 3A: a server's term changes while one of its tasks is stalled between releasing a lock and
//! taking it again.
//!
//! The tests let one of four servers run for election again and again. This candidate reaches two
//! voters and a fourth server, which is always some terms ahead. So the reply of the fourth server
//! ends each candidacy:
//!
//! ```text
//!   voter ◀── candidate ──▶ ahead (fast clock)
//!   voter ◀───╯
//! ```
//!
//! No other request arrives anywhere, so only the candidate can tell the voters about a term.
//!
//! Figures and sections are those of the extended Raft paper.

use std::collections::BTreeMap;
use std::time::Duration;

use labrt::sim::{self, Pauses};
use raft::Role;
use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::stalls::stall_tasks;
use tester::timeline::run_time;

use super::STALL;
use super::evidence::{ServerEvidence, server_name, took_role_at};
use crate::harness::{ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, ms, secs, slow_link, wait_up_to};

/// For how long a test watches the elections.
const WATCH_TIME: Duration = Duration::from_secs(10);
/// Much shorter than a stall, so that the test sees short-lived roles.
const POLL_INTERVAL: Duration = ms(2);

/// The four servers of the diagram.
struct Scenario {
    fixture: Fixture,
    candidate: usize,
    ahead: usize,
    voters: [usize; 2],
}

impl Scenario {
    /// Starts the servers, and cuts all links once they have a leader.
    fn new(title: &str) -> Scenario {
        // With pre-vote, an isolated server would not get ahead.
        let fixture = Fixture::with_paper_rules(title, 4);
        let leader = fixture.leader();
        let [candidate, ahead, voter] = fixture.others(leader);
        fixture.fail_lost_calls_quickly(); // otherwise thousands of calls would be blocked
        fixture.isolate_all();
        Scenario { fixture, candidate, ahead, voters: [leader, voter] }
    }

    /// The term of a server, if it is a follower.
    fn term_as_follower(&self, server: usize) -> Option<u64> {
        let state = self.fixture.peers.raft(server)?.state();
        (state.role == Role::Follower).then(|| state.term.get())
    }

    /// Stalls the candidate's tasks, and fails if the candidate sends a voter a request of a term
    /// in which the candidate is only a follower.
    fn watch_for_requests_of_a_follower(&self) {
        let Scenario { candidate, voters, .. } = *self;
        // The terms that the candidate has entered as a follower, and when.
        let mut adopted = BTreeMap::new();
        let mut current_term = self.fixture.term_of(candidate);

        // Raft's tasks stall at half of the points where they can.
        let stalling = stall_tasks("raft/src", 2, STALL);
        watch(|| {
            let previous_term = current_term;
            current_term = self.fixture.term_of(candidate);
            if self.has_adopted(previous_term, current_term) {
                adopted.insert(current_term, run_time());
            }

            // A voter can learn such a term only from a request of the candidate.
            for voter in voters {
                let Some(term) = self.term_as_follower(voter) else { continue };
                if let Some(&adopted_at) = adopted.get(&term) {
                    self.report_request(voter, term, adopted_at);
                }
            }
        });
        drop(stalling);
    }

    /// Whether the candidate has certainly entered `current_term` as a follower. Only a jump of
    /// several terms proves this, and also that the voters cannot have reached that term through
    /// elections of their own.
    fn has_adopted(&self, previous_term: u64, current_term: u64) -> bool {
        let is_far_behind = |term: u64| current_term > term + 2;
        is_far_behind(previous_term)
            && self.voters.iter().all(|&voter| is_far_behind(self.fixture.term_of(voter)))
            && self.term_as_follower(self.candidate) == Some(current_term)
    }

    /// Fails the test because the candidate has sent `voter` a request of a `term` in which it was
    /// a follower.
    fn report_request(&self, voter: usize, term: u64, adopted_at: Duration) {
        let Scenario { candidate, ahead, .. } = *self;
        let observed = format!(
            "S{candidate} has sent S{voter} a request of T{term}, although it was only a follower \
             when it entered that term (Figure 2, Rules for Servers)"
        );
        let adopted_at =
            took_role_at(&self.fixture, candidate, term, Role::Follower).min(adopted_at);
        let learnt = format!("S{candidate} has learnt of T{term} from S{ahead}'s reply");

        let finding = Finding::new("a follower sends no requests", observed)
            .not_safety()
            .servers([candidate, voter])
            .event(adopted_at, candidate, learnt)
            .last_call(server_name(candidate), server_name(voter))
            .hint(
                "are the arguments of a request built under the same lock as the role is checked? \
                 Does a candidate check its term when it becomes leader?",
            );
        self.fixture.fail_after_playing_on(finding, |_| self.run_with_one_voter(voter));
    }

    /// Stalls the candidate's tasks for longer than an election lasts. If a stalled request then
    /// goes out with the term of the next election, `voter` is asked twice there, and may be
    /// counted twice. Returns `None` if the candidate does not win.
    fn run_with_one_voter(&self, voter: usize) -> Option<()> {
        let Scenario { ref fixture, candidate, .. } = *self;
        fixture.isolate_all();
        // The election for the next term may have begun already, without `state` showing it.
        let last_open_term = fixture.term_of(candidate) + 1;

        // One request has to stall once, and the next one not at all, so stalls are rarer now.
        let _stalling = stall_tasks("raft/src", 6, ELECTION_TIMEOUT);
        fixture.allow_requests(candidate, voter);
        fixture.set_clock_rate(candidate, 10 * NORMAL_CLOCK);
        wait_up_to(secs(10), || fixture.leads_after(candidate, last_open_term))?;

        let term = fixture.led_term(candidate)?;
        let observed = format!(
            "S{candidate} leads T{term} without the votes of a majority: it can reach only \
             S{voter}, and the group has four servers"
        );
        let finding =
            Finding::new("a leader needs a majority", observed).servers([candidate, voter]).hint(
                "are the arguments of a request built under the same lock as the election is \
                 started? Otherwise a voter can be asked twice in one term, and counted twice",
            );
        Findings::of_run().fail(finding)
    }

    /// Ends all faults, and checks that the servers can still elect a leader.
    fn finish(&self) {
        self.fixture.reset_clocks();
        self.fixture.heal();
        self.fixture.leader();
        self.fixture.finish();
    }
}

/// Calls `check` again and again, for [`WATCH_TIME`].
fn watch(mut check: impl FnMut()) {
    let end = labrt::now() + WATCH_TIME;
    while labrt::now() < end {
        labrt::sleep(POLL_INTERVAL);
        check();
    }
}

/// The deciding vote arrives just before the candidate moves to a later term, because of a reply or
/// of its own election timer. The votes do not count in the next term (Figure 2, Candidates). A
/// voter adopts the term in which it votes, so a leader cannot have won a term that no majority has
/// reached.
///
/// Catches: a candidate that counts its votes, releases the lock, and becomes leader without
/// checking its term again.
#[test]
fn a_candidate_leads_only_the_term_that_it_won_3a() {
    lab_test!(|| {
        let scenario = Scenario::new("Test (3A): a term ends while its winner stalls");
        let Scenario { ref fixture, candidate, ahead, voters } = scenario;

        // The latency lets the test see a leader before the voters hear from it. The later term
        // arrives a few milliseconds after the votes.
        for voter in voters {
            fixture.set_link(candidate, voter, slow_link(ms(5)));
        }
        fixture.set_link(candidate, ahead, slow_link(ms(9)));
        // An election times out after about one stall.
        fixture.set_clock_rate(candidate, 15 * NORMAL_CLOCK);
        fixture.set_clock_rate(ahead, 60 * NORMAL_CLOCK);

        sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
        watch(|| {
            let Some(term) = fixture.led_term(candidate) else { return };
            let [first_voter, second_voter] = voters;
            if fixture.term_of(first_voter) < term && fixture.term_of(second_voter) < term {
                tester::safety::violation!(
                    "S{candidate} leads T{term} without the votes of a majority: S{first_voter} \
                     and S{second_voter}, half of the group, have not reached that term (§5.2)\n\
                     hint: is half of the group taken for a majority? Or is the lock released \
                     between the count of the votes and the change of the role?"
                );
            }
        });
        sim::set_pauses(None);
        scenario.finish();
    });
}

/// The candidate steps down before one of its tasks has sent its RequestVote. That request may
/// still go out with the term of the election, but not with the new term, in which the server is a
/// follower (Figure 2, Candidates).
///
/// Catches: arguments that are built by the task that sends them.
#[test]
fn a_follower_asks_for_no_votes_3a() {
    lab_test!(|| {
        let scenario = Scenario::new("Test (3A): a term ends while a request stalls");
        let Scenario { ref fixture, candidate, ahead, voters } = scenario;

        // The votes are lost, so the candidate never wins, and sends only RequestVote.
        for voter in voters {
            fixture.drop_replies(candidate, voter);
        }
        fixture.allow_requests(candidate, ahead);
        fixture.set_clock_rate(candidate, 2 * NORMAL_CLOCK);
        fixture.set_clock_rate(ahead, 10 * NORMAL_CLOCK);

        scenario.watch_for_requests_of_a_follower();
        scenario.finish();
    });
}

/// The candidate wins, and steps down before one of its tasks has sent its first heartbeat. That
/// heartbeat must not go out with the new term, which belongs to another leader (§5.2).
///
/// Catches: a task that reads the term for its AppendEntries without checking the role again.
#[test]
fn a_follower_sends_no_heartbeats_3a() {
    lab_test!(|| {
        let scenario = Scenario::new("Test (3A): a term ends while a heartbeat stalls");
        let Scenario { ref fixture, candidate, ahead, voters } = scenario;

        for voter in voters {
            fixture.allow_requests(candidate, voter);
        }
        // The votes usually arrive first, and the higher term less than a stall later.
        let latency = STALL / 2;
        fixture.set_link(candidate, ahead, slow_link(latency));
        fixture.set_clock_rate(candidate, 4 * NORMAL_CLOCK);
        fixture.set_clock_rate(ahead, 30 * NORMAL_CLOCK);

        scenario.watch_for_requests_of_a_follower();
        scenario.finish();
    });
}
