//! The failure reports for the tests of roles in `roles_3a.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.
//!
//! A test sees a new role only when it polls, so `took_role_at` supplies the earlier, exact time
//! where the simulator has recorded it.

use std::time::Duration;

use raft::{Role, Status};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::{IMMEDIATELY, Message};
use crate::extra::evidence::{ServerEvidence, server_name, took_role_at};
use crate::harness::Fixture;

/// Fails the test because a new server is not a follower in term 0.
pub(super) fn report_wrong_start(
    fixture: &Fixture,
    server: usize,
    state: Status,
    started_at: Duration,
) {
    let term = state.term.get();
    let role = state.role;
    let age = (run_time() - started_at).as_millis();
    let observed = format!("S{server} is a {role:?} in T{term}, {age} ms after its start");

    let finding = Finding::new("servers start as followers in term 0", observed)
        .not_safety()
        .servers([server])
        .event(started_at, server, format!("S{server} starts with an empty disk"))
        .event(
            took_role_at(fixture, server, term, role),
            server,
            format!("S{server} is a {role:?} in T{term}"),
        );
    Findings::of_run().fail(finding);
}

/// A follower has had too many requests in two idle seconds.
pub(super) struct FrequentHeartbeats {
    pub leader: usize,
    pub follower: usize,
    pub term: u64,
    /// The number of requests up to `started_at`.
    pub requests_before: u64,
    /// The number of requests since then.
    pub requests: u64,
    pub started_at: Duration,
}

impl FrequentHeartbeats {
    pub fn report(self) {
        let Self { leader, follower, term, requests_before, requests, .. } = self;
        let observed = format!(
            "S{follower} gets {requests} requests in 2 s while S{leader} leads T{term}, which is \
             one every {} ms",
            2000 / requests
        );

        let finding = Finding::new("heartbeats are at least 50 ms apart", observed)
            .not_safety()
            .servers([leader, follower])
            .event(self.started_at, leader, format!("S{leader} leads T{term}, and nothing fails"))
            .event(
                self.started_at,
                follower,
                format!("S{follower} has had {requests_before} requests"),
            )
            .event(run_time(), follower, format!("S{follower} has had {requests} more"));
        Findings::of_run().fail(finding);
    }
}

/// Describes a leader whose status has changed from `before` to `after`, although nothing failed.
pub(super) fn describe_lost_leadership(
    fixture: &Fixture,
    leader: usize,
    before: Status,
    after: Status,
) -> Finding {
    let led_term = before.term.get();
    let term = after.term.get();
    let elected_at = took_role_at(fixture, leader, led_term, Role::Leader);
    let changed_at = took_role_at(fixture, leader, term, after.role);
    let hint = if term > led_term && after.role == Role::Follower {
        "does every heartbeat reset the election timer, and arrive well before it expires?"
    } else {
        "does a timer end the leadership? A term lasts until the leader sees a higher one"
    };

    let observed =
        format!("S{leader} has lost the leadership of T{led_term}, although nothing has failed");

    Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .servers([leader])
        .event(elected_at, leader, format!("S{leader} leads T{led_term}"))
        .event(changed_at, leader, format!("S{leader} is a {:?} in T{term}", after.role))
        .hint(hint)
}

/// A candidate has adopted a later term without becoming a follower.
pub(super) struct StillCandidate {
    pub candidate: usize,
    /// The server that was in `later_term`.
    pub ahead: usize,
    pub message: Message,
    /// The term in which the candidate ran for election.
    pub own_term: u64,
    pub later_term: u64,
    pub adopted_term: u64,
    /// When the test opened the link between the two servers.
    pub connected_at: Duration,
}

impl StillCandidate {
    pub fn report(self, fixture: &Fixture) {
        let Self { candidate, ahead, message, own_term, later_term, adopted_term, .. } = self;
        let (message, caller, callee) = match message {
            Message::Reply => ("reply", candidate, ahead),
            Message::Request => ("request", ahead, candidate),
        };
        let observed = format!(
            "S{candidate} has gone from T{own_term} to T{adopted_term} since the test let a \
             {message} of S{ahead} reach it, and is still a candidate (Figure 2, All Servers)"
        );

        let finding = Finding::new("a later term makes a server a follower", observed)
            .not_safety()
            .servers([candidate, ahead])
            .event(
                self.connected_at,
                candidate,
                format!("S{candidate} is a candidate in T{own_term}"),
            )
            .event(
                self.connected_at,
                ahead,
                format!("S{ahead} is in T{later_term}; S{caller} can reach S{callee}"),
            )
            .event(
                took_role_at(fixture, candidate, adopted_term, Role::Candidate),
                candidate,
                format!("S{candidate} is a candidate in T{adopted_term}"),
            );
        Findings::of_run().fail(finding);
    }
}

/// A leader has stepped down, and has started an election without waiting for a timeout.
pub(super) struct HastyElection {
    pub leader: usize,
    /// The server whose reply brought `later_term`.
    pub ahead: usize,
    pub led_term: u64,
    pub later_term: u64,
    /// The term of the election that came too soon.
    pub next_term: u64,
    pub led_at: Duration,
    /// When the test let the leader reach `ahead`.
    pub connected_at: Duration,
    /// When the test saw that the leader had stepped down.
    pub noticed_at: Duration,
}

impl HastyElection {
    pub fn describe(self, fixture: &Fixture) -> Finding {
        let Self { leader, ahead, led_term, later_term, next_term, noticed_at, .. } = self;
        let observed = format!(
            "S{leader} stepped down as leader of T{led_term}, and started the election of \
             T{next_term} within {} ms",
            IMMEDIATELY.as_millis()
        );
        let deposed_at =
            took_role_at(fixture, leader, next_term - 1, Role::Follower).min(noticed_at);
        let ran_at = took_role_at(fixture, leader, next_term, Role::Candidate);

        Finding::new("a leader that steps down restarts its election timer", observed)
            .not_safety()
            .servers([leader, ahead])
            .caused_at(deposed_at)
            .event(self.led_at, leader, format!("S{leader} leads T{led_term}"))
            .event(
                self.connected_at,
                ahead,
                format!("S{leader} can reach S{ahead}, in T{later_term}"),
            )
            .event(deposed_at, leader, format!("S{leader} has stepped down"))
            .event(ran_at, leader, format!("S{leader} starts the election of T{next_term}"))
            .hint("does the election deadline pass while the server leads?")
    }
}

/// The moment at which the test has killed two of three servers.
pub(super) struct Kill {
    pub killed: [usize; 2],
    pub survivor: usize,
    pub killed_at: Duration,
}

impl Kill {
    /// Fails the test because a killed server has a role other than `Stopped`.
    pub fn report_revival(self, fixture: &Fixture, revived: usize) {
        let event = format!("S{revived} is a {:?}", fixture.status(revived).role);
        let finding = self
            .finding(fixture, "a killed server does nothing more", revived, event)
            .hint("does a later term change the role of a killed server?");
        Findings::of_run().fail(finding);
    }

    /// Fails the test because the survivor has won `term`, although no live server voted for it.
    pub fn report_election(self, fixture: &Fixture, term: u64) {
        let survivor = self.survivor;
        let event = format!("S{survivor} has been elected in T{term}");
        let finding = self
            .finding(fixture, "only live servers elect a leader", survivor, event)
            .hint("does a killed server still grant a vote, or does a refusal count as one?");
        Findings::of_run().fail(finding);
    }

    /// Fails the test because the killed `follower` has sent a request.
    pub fn report_request(self, follower: usize) {
        let Kill { survivor, killed_at, .. } = self;
        let observed = format!("S{follower} has sent a request after it was killed");
        let finding = Finding::new("a killed server does nothing more", observed)
            .not_safety()
            .servers([follower, survivor])
            .event(killed_at, follower, format!("S{follower} is killed"))
            .hint("does the ticker check for the kill after it has slept, before an election?");
        Findings::of_run().fail(finding);
    }

    /// Describes how `server` has broken `rule` with a change of its role after the kill.
    fn finding(
        self,
        fixture: &Fixture,
        rule: &'static str,
        server: usize,
        event: String,
    ) -> Finding {
        let Kill { killed, survivor, killed_at } = self;
        let [first, second] = killed;
        let Status { term, role } = fixture.status(server);
        let changed_at = took_role_at(fixture, server, term.get(), role).max(killed_at);

        let observed = format!("{event}, although S{first} and S{second} have been killed");
        Finding::new(rule, observed)
            .not_safety()
            .servers([first, second, survivor])
            .step(killed_at, killed.map(server_name), format!("S{first} and S{second} are killed"))
            .event(killed_at, survivor, format!("S{survivor} still reaches both"))
            .event(changed_at, server, event)
    }
}
