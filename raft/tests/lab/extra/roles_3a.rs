//! Part 3A: what a server does first in each role, from its start until it is killed.
//!
//! In the fixture (`harness.rs`), `split` partitions the network, and `soon` waits up to a second
//! for a condition.

use std::time::Duration;

use raft::{Role, Status};
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{server_name, status, three_servers, took_role_at};
use crate::harness::{ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, ms};

/// A server with an empty disk is a follower in term 0 until its first timeout (Figure 2).
///
/// Catches: a first term of 1, and an election timer that has already expired at the start.
#[test]
fn a_server_starts_as_a_follower_in_term_0_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        // A loaded machine can delay a thread for a whole election timeout.
        tester::require_simulator("measure short times");
        let fixture = three_servers("Test (3A): new servers");
        let started_at = run_time();

        // All three checks come well before the shortest election timeout.
        for server in 0..3 {
            labrt::sleep(ms(20));
            let state = status(&fixture, server);
            if state.term.get() != 0 || state.role != Role::Follower {
                report_wrong_start(&fixture, server, state, started_at);
            }
        }
        fixture.leader();
        fixture.finish();
    });
}

/// Fails the test because a new server is not a follower in term 0.
fn report_wrong_start(fixture: &Fixture, server: usize, state: Status, started_at: Duration) {
    let term = state.term.get();
    let role = state.role;
    let age = (run_time() - started_at).as_millis();
    let observed = format!("S{server} is a {role:?} in T{term}, {age} ms after its start");

    let finding = Finding::new("servers start as followers in term 0", observed)
        .not_safety()
        .nodes([server_name(server)])
        .step(started_at, [server_name(server)], format!("S{server} starts with an empty disk"))
        .step(
            took_role_at(fixture, server, term, role),
            [server_name(server)],
            format!("S{server} is a {role:?} in T{term}"),
        );
    Findings::of_run().fail(finding);
}

/// An idle leader sends each follower at most 20 requests a second.
///
/// Catches: a leader that sends heartbeats at each tick of a fast timer, and one that starts
/// another heartbeat task for each vote beyond the majority.
#[test]
fn heartbeats_are_not_too_frequent_3a() {
    /// One request every 50 ms for two seconds, and a few for rounding.
    const MAX_REQUESTS: u64 = 44;
    lab_test!(|| {
        tester::require_simulator("measure short times");
        let fixture = Fixture::reliable("Test (3A): the rate of heartbeats", 5);
        let leader = fixture.leader();
        let follower = (leader + 1) % 5;

        let before = status(&fixture, leader);
        let started_at = run_time();
        let requests_before = fixture.group().rpc_count(follower);
        labrt::sleep(ms(2000));
        let requests = fixture.group().rpc_count(follower) - requests_before;

        // An election would add requests, so the count is valid only if the leader has stayed.
        if requests > MAX_REQUESTS && status(&fixture, leader) == before {
            let term = before.term.get();
            let failure = FrequentHeartbeats {
                leader,
                follower,
                term,
                requests_before,
                requests,
                started_at,
            };
            failure.report();
        }
        fixture.finish();
    });
}

/// A follower has had too many requests in two idle seconds.
struct FrequentHeartbeats {
    leader: usize,
    follower: usize,
    term: u64,
    requests_before: u64,
    requests: u64,
    started_at: Duration,
}

impl FrequentHeartbeats {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self) {
        let Self { leader, follower, term, requests_before, requests, .. } = self;
        let observed = format!(
            "S{follower} gets {requests} requests in 2 s while S{leader} leads T{term}, which is \
             one every {} ms",
            2000 / requests
        );

        let finding = Finding::new("heartbeats are at least 50 ms apart", observed)
            .not_safety()
            .nodes([leader, follower].map(server_name))
            .step(
                self.started_at,
                [server_name(leader)],
                format!("S{leader} leads T{term}, and nothing fails"),
            )
            .step(
                self.started_at,
                [server_name(follower)],
                format!("S{follower} has had {requests_before} requests"),
            )
            .step(
                run_time(),
                [server_name(follower)],
                format!("S{follower} has had {requests} more"),
            );
        Findings::of_run().fail(finding);
    }
}

/// A term has no fixed length (requirement 3). One change of leader is tolerated, because a rival
/// from the first election may still depose the winner.
///
/// Catches: a leader that resigns after a while, and a follower whose timer expires now and then in
/// spite of heartbeats.
#[test]
fn a_leader_stays_in_office_3a() {
    const QUIET_TIME: Duration = Duration::from_secs(8);
    lab_test!(TestOptions::default().without_pauses(), || {
        // A loaded machine can delay a thread for a whole election timeout.
        tester::require_simulator("rule out late heartbeats");
        let fixture = Fixture::reliable("Test (3A): a leader stays in office", 3);
        if watch_leader(&fixture, QUIET_TIME).is_some()
            && let Some(finding) = watch_leader(&fixture, QUIET_TIME)
        {
            Findings::of_run().fail(finding.scenario("the same happened to an earlier leader"));
        }
        fixture.finish();
    });
}

/// Watches the leader for `time`. Returns the finding if it loses its role or leaves its term.
fn watch_leader(fixture: &Fixture, time: Duration) -> Option<Finding> {
    let leader = fixture.leader();
    let before = status(fixture, leader);
    fixture.within_secs(time.as_secs(), || status(fixture, leader) != before)?;

    let after = status(fixture, leader);
    let led_term = before.term.get();
    let term = after.term.get();
    let elected_at = took_role_at(fixture, leader, led_term, Role::Leader);
    let changed_at = took_role_at(fixture, leader, term, after.role);
    let hint = if term > led_term && after.role == Role::Follower {
        "does every heartbeat reset the election timer, and arrive well before it expires?"
    } else {
        "does a timer end the leadership? A term lasts until the leader sees a higher one"
    };

    let nodes = [server_name(leader)];
    let observed =
        format!("S{leader} has lost the leadership of T{led_term}, although nothing has failed");

    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .nodes(nodes)
        .step(elected_at, nodes, format!("S{leader} leads T{led_term}"))
        .step(changed_at, nodes, format!("S{leader} is a {:?} in T{term}", after.role))
        .hint(hint);
    Some(finding)
}

/// The kind of message from which a candidate learns of a later term.
#[derive(Clone, Copy)]
enum Message {
    Reply,
    Request,
}

/// An isolated candidate learns of a later term, first from a reply and then from a request. It has
/// not run for election in that term (Figure 2, All Servers).
///
/// Catches: a Raft in which a later term makes only leaders step down.
#[test]
fn a_later_term_makes_a_candidate_a_follower_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3A): a candidate learns of a later term");
        for message in [Message::Reply, Message::Request] {
            let _ = tell_a_candidate(&fixture, message);
            fixture.reset_clocks();
            fixture.heal();
        }
        fixture.leader();
        fixture.finish();
    });
}

/// Checks that a candidate becomes a follower when this message brings a later term. Returns `None`
/// if the terms are not as planned.
fn tell_a_candidate(fixture: &Fixture, message: Message) -> Option<()> {
    let term = |server| status(fixture, server).term.get();
    let leader = fixture.leader();
    let [candidate, ahead] = fixture.others(leader);

    // One server gets so far ahead that the candidate cannot reach its term by timing out.
    fixture.isolate_all();
    fixture.set_clock_rate(ahead, 8 * NORMAL_CLOCK);
    fixture.within_secs(3, || term(ahead) >= term(candidate) + 5)?;
    fixture.set_clock_rate(ahead, NORMAL_CLOCK);
    fixture.soon(|| fixture.peers.is_candidate(candidate))?;

    // Open one link between the two, in the direction that produces the message.
    let own_term = term(candidate);
    let later_term = term(ahead);
    let connected_at = run_time();
    let (caller, callee) = match message {
        Message::Reply => (candidate, ahead),
        Message::Request => (ahead, candidate),
    };
    fixture.allow_requests(caller, callee);
    fixture.soon(|| term(candidate) >= later_term)?;

    let adopted_term = term(candidate);
    if fixture.peers.is_candidate(candidate) && adopted_term <= term(ahead) {
        let failure = StillCandidate {
            candidate,
            ahead,
            message,
            own_term,
            later_term,
            adopted_term,
            connected_at,
        };
        failure.report(fixture);
    }
    Some(())
}

/// A candidate has adopted a later term without becoming a follower.
struct StillCandidate {
    candidate: usize,
    ahead: usize,
    message: Message,
    own_term: u64,
    later_term: u64,
    adopted_term: u64,
    connected_at: Duration,
}

impl StillCandidate {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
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
            .nodes([candidate, ahead].map(server_name))
            .step(
                self.connected_at,
                [server_name(candidate)],
                format!("S{candidate} is a candidate in T{own_term}"),
            )
            .step(
                self.connected_at,
                [server_name(ahead)],
                format!("S{ahead} is in T{later_term}; S{caller} can reach S{callee}"),
            )
            .step(
                took_role_at(fixture, candidate, adopted_term, Role::Candidate),
                [server_name(candidate)],
                format!("S{candidate} is a candidate in T{adopted_term}"),
            );
        Findings::of_run().fail(finding);
    }
}

/// A leader learns of a later term from a reply, and must then wait before it runs for election.
///
/// Catches: a deadline that passes while the server leads, and is not renewed when it steps down.
///
/// A timer that keeps running on a leader does no harm, but now and then it expires just after the
/// leader steps down. So the test fails only if the election comes immediately in every attempt.
#[test]
fn a_deposed_leader_waits_for_its_timer_3a() {
    const ATTEMPTS: usize = 10;
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("measure short times");
        let fixture = three_servers("Test (3A): the timer of a deposed leader");
        for attempt in 1..=ATTEMPTS {
            let Some(finding) = depose_by_a_reply(&fixture) else { break };
            if attempt == ATTEMPTS {
                let scenario = format!("the same happened to each of {ATTEMPTS} deposed leaders");
                Findings::of_run().fail(finding.scenario(scenario));
            }
        }
        fixture.leader();
        fixture.finish();
    });
}

/// One attempt. Returns the finding if the deposed leader starts an election immediately.
fn depose_by_a_reply(fixture: &Fixture) -> Option<Finding> {
    const IMMEDIATELY: Duration = ms(50);
    let leader = fixture.leader();
    let [ahead, follower] = fixture.others(leader);
    let before = status(fixture, leader);
    let led_at = run_time();

    // An isolated server enters a later term, and reveals it in its reply to a heartbeat.
    fixture.split(&[&[leader, follower], &[ahead]]);
    labrt::sleep(ms(1000)); // longer than any election timeout
    let later_term = status(fixture, ahead).term.get();
    let connected_at = run_time();
    fixture.allow_requests(leader, ahead);
    let deposed = fixture.soon(|| status(fixture, leader) != before);
    let noticed_at = run_time();

    // Isolate the deposed leader, so that no message restarts its timer.
    fixture.isolate_all();
    labrt::sleep(IMMEDIATELY);
    let after = status(fixture, leader);
    fixture.heal();
    let has_started_election = after.role != Role::Follower && after.term.get() > later_term;
    if deposed.is_none() || !has_started_election {
        return None;
    }

    let led_term = before.term.get();
    let next_term = after.term.get();
    let observed = format!(
        "S{leader} steps down as leader of T{led_term}, and starts the election of T{next_term} \
         within {} ms",
        IMMEDIATELY.as_millis()
    );
    let deposed_at = took_role_at(fixture, leader, next_term - 1, Role::Follower).min(noticed_at);
    let ran_at = took_role_at(fixture, leader, next_term, Role::Candidate);
    let of_leader = [server_name(leader)];
    let of_ahead = [server_name(ahead)];

    let finding = Finding::new("a leader that steps down restarts its election timer", observed)
        .not_safety()
        .nodes([leader, ahead].map(server_name))
        .caused_at(deposed_at)
        .step(led_at, of_leader, format!("S{leader} leads T{led_term}"))
        .step(connected_at, of_ahead, format!("S{leader} can reach S{ahead}, in T{later_term}"))
        .step(deposed_at, of_leader, format!("S{leader} has stepped down"))
        .step(ran_at, of_leader, format!("S{leader} starts the election of T{next_term}"))
        .hint("does the election deadline pass while the server leads?");
    Some(finding)
}

/// The leader and a follower are killed, but requests still reach them.
///
/// Catches: a RequestVote handler that does not check for the kill, and a later term that revives a
/// stopped server.
#[test]
fn a_killed_server_grants_no_vote_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): killed servers are asked for votes");
        let leader = fixture.leader();
        let killed = [leader, (leader + 1) % 3];
        let survivor = (leader + 2) % 3;
        for server in killed {
            fixture.peers.raft(server).expect("the server is running").kill();
        }
        let killed_at = run_time();

        // A vote from before the kill may still be in flight, but only for this term.
        let before = status(&fixture, survivor).term;
        labrt::sleep(2 * ELECTION_TIMEOUT);

        let after = status(&fixture, survivor);
        let kill = Kill { killed, survivor, killed_at };
        if let Some(revived) =
            killed.into_iter().find(|&server| status(&fixture, server).role != Role::Stopped)
        {
            let event = format!("S{revived} is a {:?}", status(&fixture, revived).role);
            let finding = kill
                .finding(&fixture, "a killed server does nothing more", revived, event)
                .hint("does a later term change the role of a killed server?");
            Findings::of_run().fail(finding);
        } else if after.is_leader() && after.term > before {
            let event = format!("S{survivor} has been elected in T{}", after.term.get());
            let finding = kill
                .finding(&fixture, "only live servers elect a leader", survivor, event)
                .hint("does a killed server still grant a vote, or does a refusal count as one?");
            Findings::of_run().fail(finding);
        }
        fixture.finish();
    });
}

/// The moment at which the test has killed two of three servers.
struct Kill {
    killed: [usize; 2],
    survivor: usize,
    killed_at: Duration,
}

impl Kill {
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
        let Status { term, role } = status(fixture, server);
        let changed_at = took_role_at(fixture, server, term.get(), role).max(killed_at);

        let observed = format!("{event}, although S{first} and S{second} have been killed");
        Finding::new(rule, observed)
            .not_safety()
            .nodes([first, second, survivor].map(server_name))
            .step(killed_at, killed.map(server_name), format!("S{first} and S{second} are killed"))
            .step(killed_at, [server_name(survivor)], format!("S{survivor} still reaches both"))
            .step(changed_at, [server_name(server)], event)
    }
}
