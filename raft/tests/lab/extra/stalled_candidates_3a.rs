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

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::{self, Pauses};
use raft::{Role, Tuning};
use tester::{ClusterOptions, Finding, Findings, lab_test, run_time, stall_tasks};

use super::{STALL, name, took_role_at};
use crate::harness::{Fixture, ms};

struct Scene {
    f: Fixture,
    candidate: usize,
    ahead: usize,
    voters: [usize; 2],
}

impl Scene {
    /// Starts the servers, and cuts all links once they have a leader.
    fn new(title: &str) -> Scene {
        // With pre-vote, an isolated server would not get ahead.
        let options = ClusterOptions::new(4).tuning(Tuning::paper());
        let f = Fixture::with_options(title, options, 4, false);
        let leader = f.leader();
        let [candidate, ahead, voter] = [1, 2, 3].map(|i| (leader + i) % 4);
        f.cluster.set_long_delays(false); // otherwise thousands of calls would be blocked
        f.split(&[&[0], &[1], &[2], &[3]]);
        Scene { f, candidate, ahead, voters: [leader, voter] }
    }

    fn term(&self, i: usize) -> u64 {
        self.f.peers.state(i).map_or(0, |(term, _)| term)
    }

    /// The term of a server, if it is a follower.
    fn follows_in(&self, i: usize) -> Option<u64> {
        let status = self.f.peers.raft(i)?.state();
        (status.role == Role::Follower).then(|| status.term.get())
    }

    /// Stalls the candidate's tasks, and fails if the candidate sends a voter a request of a term
    /// in which the candidate is only a follower.
    fn watch_for_requests_of_a_follower(&self) {
        let Scene { candidate, ahead, voters, .. } = *self;
        // The terms that the candidate has entered as a follower, and when.
        let (mut adopted, mut last) = (BTreeMap::new(), self.term(candidate));
        let stalling = stall_tasks("raft/src", 2, STALL);
        watch(ms(10_000), ms(2), || {
            let before = std::mem::replace(&mut last, self.term(candidate));
            // Only a jump of several terms proves that the candidate has adopted the term, and that
            // the voters cannot have reached it through elections of their own.
            let is_far = |from: u64| last > from + 2;
            let is_jump = is_far(before) && voters.iter().all(|&voter| is_far(self.term(voter)));
            if is_jump && self.follows_in(candidate) == Some(last) {
                adopted.insert(last, run_time());
            }
            for voter in voters {
                let Some(term) = self.follows_in(voter) else { continue };
                let Some(&since) = adopted.get(&term) else { continue };
                let observed = format!(
                    "S{candidate} has sent S{voter} a request of T{term}, although it was only a \
                     follower when it entered that term (Figure 2, Rules for Servers)"
                );
                let since = took_role_at(&self.f, candidate, term, Role::Follower).min(since);
                let learnt = format!("S{candidate} has learnt of T{term} from S{ahead}'s reply");
                let finding = Finding::new("a follower sends no requests", observed)
                    .nodes([candidate, voter].map(name))
                    .step(since, [name(candidate)], learnt)
                    .last_call(name(candidate), name(voter))
                    .hint(
                        "are the arguments of a request built under the same lock as the role is \
                         checked? Does a candidate check its term when it becomes leader?",
                    );
                Findings::of_run().fail(finding);
            }
        });
        drop(stalling);
    }

    fn finish(&self) {
        (0..4).for_each(|i| self.f.set_clock_rate(i, 100));
        self.f.split(&[&[0, 1, 2, 3]]);
        self.f.leader();
        self.f.finish();
    }
}

/// Calls `check` at this interval for `time`.
fn watch(time: Duration, interval: Duration, mut check: impl FnMut()) {
    let end = labrt::now() + time;
    while labrt::now() < end {
        labrt::sleep(interval);
        check();
    }
}

/// The deciding vote arrives just before the candidate moves to a later term, because of a reply or
/// of its own election timer. The votes do not count in the next term (Figure 2, Candidates). A
/// voter adopts the term in which it votes, so a leader cannot have won a term that no majority has
/// reached. Catches: a candidate that counts its votes, releases the lock, and becomes leader
/// without checking its term again.
#[test]
fn a_candidate_leads_only_the_term_that_it_won_3a() {
    lab_test!(|| {
        let scene = Scene::new("Test (3A): a term ends while its winner stalls");
        let Scene { f, candidate, ahead, voters } = &scene;
        let link = |to, latency| {
            f.set_link(*candidate, to, LinkFaults { latency, ..LinkFaults::default() });
        };
        // The latency lets the test see a leader before the voters hear from it.
        voters.iter().for_each(|&voter| link(voter, ms(5)));
        link(*ahead, ms(9));
        f.set_clock_rate(*candidate, 1500); // an election times out after about one stall
        f.set_clock_rate(*ahead, 6000);
        sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
        watch(ms(10_000), ms(2), || {
            let Some((term, true)) = f.peers.state(*candidate) else { return };
            let [a, b] = *voters;
            assert!(
                scene.term(a) >= term || scene.term(b) >= term,
                "S{candidate} leads T{term} without the votes of a majority: S{a} and S{b}, half \
                 of the group, have not reached that term (§5.2)\n\
                 hint: is half of the group taken for a majority? Or is the lock released between \
                 the count of the votes and the change of the role?"
            );
        });
        sim::set_pauses(None);
        scene.finish();
    });
}

/// The candidate steps down before one of its tasks has sent its RequestVote. That request may
/// still go out with the term of the election, but not with the new term, in which the server is a
/// follower (Figure 2, Candidates). Catches: arguments that are built by the task that sends them.
#[test]
fn a_follower_asks_for_no_votes_3a() {
    lab_test!(|| {
        let scene = Scene::new("Test (3A): a term ends while a request stalls");
        let Scene { f, candidate, ahead, voters } = &scene;
        voters.iter().for_each(|&voter| f.lose_answers(*candidate, voter));
        f.set_requests(*candidate, *ahead, true);
        f.set_clock_rate(*candidate, 200);
        f.set_clock_rate(*ahead, 1000);
        scene.watch_for_requests_of_a_follower();
        scene.finish();
    });
}

/// The candidate wins, and steps down before one of its tasks has sent its first heartbeat. That
/// heartbeat must not go out with the new term, which belongs to another leader (§5.2). Catches: a
/// task that reads the term for its AppendEntries without checking the role again.
#[test]
fn a_follower_sends_no_heartbeats_3a() {
    lab_test!(|| {
        let scene = Scene::new("Test (3A): a term ends while a heartbeat stalls");
        let Scene { f, candidate, ahead, voters } = &scene;
        voters.iter().for_each(|&voter| f.set_requests(*candidate, voter, true));
        // The votes usually arrive first, and the higher term less than a stall later.
        let latency = STALL / 2;
        f.set_link(*candidate, *ahead, LinkFaults { latency, ..LinkFaults::default() });
        f.set_clock_rate(*candidate, 400);
        f.set_clock_rate(*ahead, 3000);
        scene.watch_for_requests_of_a_follower();
        scene.finish();
    });
}
