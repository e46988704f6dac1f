//! Two deadlines that hold while a leader stays in office and can reach all connected servers:
//!
//! * A follower that comes back hears from its leader (3A, requirement 8).
//! * Every server delivers a command within 2 s, even if no further command follows (3B,
//!   requirement 4).
//!
//! `Fixture::commit` checks neither, because it proposes its command again and again for 10 s. An
//! election may lose a command, so the checks return `None` if there is one.

use std::time::Duration;

use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::evidence::ServerEvidence;
use crate::harness::{Fixture, heartbeats, holds_within, random_command, secs};
use crate::servers::Cmd;

pub const DELIVERY_TIME: Duration = secs(2);

/// The time for which a call to an unreachable server can block.
const LONGEST_CALL: Duration = secs(7);

/// A leader and its term.
#[derive(Clone, Copy)]
pub struct Leadership {
    pub leader: usize,
    pub term: u64,
}

impl Leadership {
    /// `None` if the server does not lead.
    pub fn of(fixture: &Fixture, leader: usize) -> Option<Leadership> {
        Some(Leadership { leader, term: fixture.led_term(leader)? })
    }

    /// Whether the server still leads this term, and no connected one has started a later one.
    pub fn lasts(self, fixture: &Fixture) -> bool {
        fixture.led_term(self.leader) == Some(self.term)
            && fixture.reachable_servers().all(|server| fixture.term_of(server) <= self.term)
    }
}

/// A command that a leader has accepted.
pub struct Accepted {
    pub command: Cmd,
    pub index: u64,
    pub at: Duration,
}

impl Accepted {
    /// Proposes a random command. `None` unless the leader accepts it in its term.
    pub fn propose(fixture: &Fixture, leadership: Leadership) -> Option<Accepted> {
        let command = random_command();
        let proposal = fixture.propose(leadership.leader, &command)?;
        let accepted = Accepted { command, index: proposal.index, at: run_time() };
        (proposal.term == leadership.term).then_some(accepted)
    }

    /// The first connected server that has not delivered the command.
    pub fn missing_at(&self, fixture: &Fixture) -> Option<usize> {
        fixture.reachable_servers().find(|&server| fixture.peers.last_applied(server) < self.index)
    }
}

/// Checks that a request reaches `follower`, whose outage has just ended. Its clock must be slow,
/// or it would start an election before the test can tell.
pub fn expect_heartbeat(fixture: &Fixture, leadership: Leadership, follower: usize) -> Option<()> {
    let returned_at = run_time();
    let requests_before = fixture.requests_received(follower);
    if holds_within(secs(1), || fixture.requests_received(follower) > requests_before) {
        return Some(());
    }
    if !leadership.lasts(fixture) {
        return None;
    }

    let Leadership { leader, term } = leadership;
    let observed = format!(
        "S{follower} has had no request in the 1 s since its outage ended, although S{leader} \
         leads T{term} and can reach it"
    );
    let mut finding = Finding::new("a leader keeps sending heartbeats to every follower", observed)
        .not_safety()
        .servers([leader, follower])
        .event(returned_at, follower, format!("S{leader} can reach S{follower} again"));
    if has_open_calls(fixture, leader) {
        finding = finding.hint(
            "does the leader wait for an earlier call to that follower? A lost call can block for \
             7 s, and heartbeats must go on meanwhile",
        );
    }
    Findings::of_run().fail(finding)
}

/// Checks that all connected servers deliver the `last` command within [`DELIVERY_TIME`] from now.
/// `situation` says what has happened before, for the report.
pub fn expect_delivery(
    fixture: &Fixture,
    leadership: Leadership,
    last: &Accepted,
    situation: &str,
) -> Option<()> {
    let silent_since = run_time();
    holds_within(DELIVERY_TIME, || last.missing_at(fixture).is_none());
    let Some(server) = last.missing_at(fixture) else { return Some(()) };
    if !leadership.lasts(fixture) {
        return None;
    }

    let leader = leadership.leader;
    let finding = describe_late_delivery(fixture, leadership, last, server, silent_since)
        .event(last.at, leader, format!("S{leader} accepts entry {}", last.index))
        .event(silent_since, leader, "from now on, no fault begins and no command follows")
        .scenario(situation);
    Findings::of_run().fail(finding)
}

/// Describes a missed deadline. If calls are still blocked, this first waits for them to end, to
/// see whether they have held the entry up.
fn describe_late_delivery(
    fixture: &Fixture,
    leadership: Leadership,
    last: &Accepted,
    server: usize,
    silent_since: Duration,
) -> Finding {
    let leader = leadership.leader;
    let index = last.index;
    let applied = || fixture.peers.last_applied(server);
    let waited = || (run_time() - silent_since).as_secs_f64();

    let is_making_progress =
        applied() > 0 && run_time() < fixture.peers.delivered_at(server, applied()) + heartbeats(2);
    if is_making_progress && applied() + 1 < index {
        let observed = format!(
            "S{server} has not delivered entry {index} after 2 s, and is still working through \
             earlier ones; {}",
            fixture.peers.applied_up_to()
        );
        return missed_deadline(observed, leader, server)
            .hint("are entries sent, committed or delivered only one at a time, with a pause?");
    }

    let may_be_blocked = server != leader || fixture.count_applied(index) == 0;
    if may_be_blocked
        && has_open_calls(fixture, leader)
        && holds_within(LONGEST_CALL, || applied() >= index)
        && leadership.lasts(fixture)
    {
        let observed = format!(
            "S{server} has needed {:.1} s to deliver entry {index}, while calls of the leader \
             S{leader} were blocked",
            waited()
        );
        return missed_deadline(observed, leader, server)
            .event(run_time(), server, format!("S{server} delivers entry {index}"))
            .hint(
                "do entries or a snapshot wait for the end of an earlier call? A lost call can \
                 block for 7 s, so send them again with a heartbeat",
            );
    }

    let progress = fixture.describe_progress(index, Some(&last.command.encode()));
    let observed =
        format!("S{server} has not delivered entry {index} after {:.1} s: {progress}", waited());
    missed_deadline(observed, leader, server)
}

/// The finding for a `server` that has not delivered a command of `leader` in time.
pub fn missed_deadline(observed: String, leader: usize, server: usize) -> Finding {
    Finding::new("every connected server delivers a command within 2 s", observed)
        .not_safety()
        .servers([leader, server])
}

fn has_open_calls(fixture: &Fixture, server: usize) -> bool {
    let name = fixture.group().server_name(server).to_string();
    fixture.cluster.network().traffic_of(&name).open_calls > 0
}
