//! Part 3A: what a server does first in each role, from its start until it is killed.

use std::time::Duration;

use raft::{Role, Status};
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms};

/// Catches: a first term of 1, and an election timer that has already expired at the start.
#[test]
fn a_server_starts_as_a_follower_in_term_0_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        // A loaded machine can delay a thread for a whole election timeout.
        tester::require_simulator("measure short times");
        let f = three_servers("Test (3A): new servers", false);
        let started = run_time();
        for i in 0..3 {
            labrt::sleep(ms(20));
            let Status { term, role } = status(&f, i);
            if term.get() != 0 || role != Role::Follower {
                let (term, age) = (term.get(), (run_time() - started).as_millis());
                let observed = format!("S{i} is a {role:?} in T{term}, {age} ms after its start");
                let finding = Finding::new("servers start as followers in term 0", observed)
                    .not_safety()
                    .nodes([name(i)])
                    .step(started, [name(i)], format!("S{i} starts with an empty disk"))
                    .step(
                        took_role_at(&f, i, term, role),
                        [name(i)],
                        format!("S{i} is a {role:?} in T{term}"),
                    );
                Findings::of_run().fail(finding);
            }
        }
        f.leader();
        f.finish();
    });
}

/// Catches: a leader that sends heartbeats at each tick of a fast timer, and one that starts
/// another heartbeat task for each vote beyond the majority.
#[test]
fn heartbeats_are_not_too_frequent_3a() {
    /// One request every 50 ms for two seconds, and a few for rounding.
    const MOST: u64 = 44;
    lab_test!(|| {
        tester::require_simulator("measure short times");
        let f = Fixture::new("Test (3A): the rate of heartbeats", 5, true);
        let leader = f.leader();
        let follower = (leader + 1) % 5;
        let (before, from) = (status(&f, leader), run_time());
        let earlier = f.group().rpc_count(follower);
        labrt::sleep(ms(2000));
        let requests = f.group().rpc_count(follower) - earlier;
        if requests > MOST && status(&f, leader) == before {
            let term = before.term.get();
            let observed = format!(
                "S{follower} gets {requests} requests in 2 s while S{leader} leads T{term}, which \
                 is one every {} ms",
                2000 / requests
            );
            let finding = Finding::new("heartbeats are at least 50 ms apart", observed)
                .not_safety()
                .nodes([leader, follower].map(name))
                .step(from, [name(leader)], format!("S{leader} leads T{term}, and nothing fails"))
                .step(from, [name(follower)], format!("S{follower} has had {earlier} requests"))
                .step(run_time(), [name(follower)], format!("S{follower} has had {requests} more"));
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}

/// A term has no fixed length (requirement 3). One change of leader is tolerated, because a rival
/// from the first election may still depose the winner. Catches: a leader that resigns after a
/// while, and a follower whose timer expires now and then in spite of heartbeats.
#[test]
fn a_leader_stays_in_office_3a() {
    const QUIET_TIME: Duration = Duration::from_secs(8);
    lab_test!(TestOptions::default().without_pauses(), || {
        // A loaded machine can delay a thread for a whole election timeout.
        tester::require_simulator("rule out late heartbeats");
        let f = Fixture::new("Test (3A): a leader stays in office", 3, true);
        if loses_office(&f, QUIET_TIME).is_some()
            && let Some(finding) = loses_office(&f, QUIET_TIME)
        {
            Findings::of_run().fail(finding.scenario("the same happened to an earlier leader"));
        }
        f.finish();
    });
}

/// Watches the leader for `time`. Returns the finding if it loses its role or leaves its term.
fn loses_office(f: &Fixture, time: Duration) -> Option<Finding> {
    let leader = f.leader();
    let before = status(f, leader);
    (0..time.as_secs()).find_map(|_| f.soon(|| status(f, leader) != before))?;

    let after = status(f, leader);
    let (led, term) = (before.term.get(), after.term.get());
    let elected_at = took_role_at(f, leader, led, Role::Leader);
    let changed_at = took_role_at(f, leader, term, after.role);
    let hint = if term > led && after.role == Role::Follower {
        "does every heartbeat reset the election timer, and arrive well before it expires?"
    } else {
        "does a timer end the leadership? A term lasts until the leader sees a higher one"
    };

    let nodes = [name(leader)];
    let observed =
        format!("S{leader} has lost the leadership of T{led}, although nothing has failed");
    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .nodes(nodes)
        .step(elected_at, nodes, format!("S{leader} leads T{led}"))
        .step(changed_at, nodes, format!("S{leader} is a {:?} in T{term}", after.role))
        .hint(hint);
    Some(finding)
}

/// An isolated candidate learns of a later term, first from a reply and then from a request. It has
/// not run for election in that term (Figure 2, All Servers). Catches: a Raft in which a later term
/// makes only leaders step down.
#[test]
fn a_later_term_makes_a_candidate_a_follower_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = three_servers("Test (3A): a candidate learns of a later term", false);
        for is_reply in [true, false] {
            let _ = tell_a_candidate(&f, is_reply);
            (0..3).for_each(|i| f.set_clock_rate(i, 100));
            f.split(&[&[0, 1, 2]]);
        }
        f.leader();
        f.finish();
    });
}

/// One attempt. `None` if the terms are not as planned.
fn tell_a_candidate(f: &Fixture, is_reply: bool) -> Option<()> {
    let term = |i| status(f, i).term.get();
    let leader = f.leader();
    let (candidate, ahead) = ((leader + 1) % 3, (leader + 2) % 3);
    f.split(&[&[0], &[1], &[2]]);
    f.set_clock_rate(ahead, 800);
    (0..3).find_map(|_| f.soon(|| term(ahead) >= term(candidate) + 5))?;
    f.set_clock_rate(ahead, 100);
    f.soon(|| f.peers.is_candidate(candidate))?;

    let (own, later, connected_at) = (term(candidate), term(ahead), run_time());
    let (from, to) = if is_reply { (candidate, ahead) } else { (ahead, candidate) };
    f.set_requests(from, to, true);
    f.soon(|| term(candidate) >= later)?;
    let adopted = term(candidate);
    if f.peers.is_candidate(candidate) && adopted <= term(ahead) {
        let message = if is_reply { "reply" } else { "request" };
        let observed = format!(
            "S{candidate} has gone from T{own} to T{adopted} since the test let a {message} of \
             S{ahead} reach it, and is still a candidate (Figure 2, All Servers)"
        );
        let finding = Finding::new("a later term makes a server a follower", observed)
            .nodes([candidate, ahead].map(name))
            .step(connected_at, [name(candidate)], format!("S{candidate} is a candidate in T{own}"))
            .step(
                connected_at,
                [name(ahead)],
                format!("S{ahead} is in T{later}; S{from} can reach S{to}"),
            )
            .step(
                took_role_at(f, candidate, adopted, Role::Candidate),
                [name(candidate)],
                format!("S{candidate} is a candidate in T{adopted}"),
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// A leader learns of a later term from a reply, and must then wait before it runs for election.
/// Catches: a deadline that passes while the server leads, and is not renewed when it steps down.
///
/// A timer that keeps running on a leader does no harm, but now and then it expires just after the
/// leader steps down. So the test fails only if the election comes immediately in every attempt.
#[test]
fn a_deposed_leader_waits_for_its_timer_3a() {
    const ATTEMPTS: usize = 10;
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("measure short times");
        let f = three_servers("Test (3A): the timer of a deposed leader", false);
        let mut hasty: Vec<Finding> = (0..ATTEMPTS).map_while(|_| depose_by_a_reply(&f)).collect();
        if hasty.len() == ATTEMPTS {
            let scenario = format!("the same happened to each of {ATTEMPTS} deposed leaders");
            Findings::of_run().fail(hasty.remove(ATTEMPTS - 1).scenario(scenario));
        }
        f.leader();
        f.finish();
    });
}

/// One attempt. Returns the finding if the deposed leader starts an election immediately.
fn depose_by_a_reply(f: &Fixture) -> Option<Finding> {
    const IMMEDIATELY: Duration = ms(50);
    let leader = f.leader();
    let (ahead, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    let (before, led_at) = (status(f, leader), run_time());
    f.split(&[&[leader, follower], &[ahead]]);
    labrt::sleep(ms(1000)); // longer than any election timeout
    let (later, connected_at) = (status(f, ahead).term.get(), run_time());
    f.set_requests(leader, ahead, true);
    let deposed = f.soon(|| status(f, leader) != before);
    let noticed_at = run_time();
    f.split(&[&[0], &[1], &[2]]);
    labrt::sleep(IMMEDIATELY);
    let after = status(f, leader);
    f.split(&[&[0, 1, 2]]);
    deposed.filter(|()| after.role != Role::Follower && after.term.get() > later)?;

    let (led, next) = (before.term.get(), after.term.get());
    let observed = format!(
        "S{leader} steps down as leader of T{led}, and starts the election of T{next} within {} ms",
        IMMEDIATELY.as_millis()
    );
    let deposed_at = took_role_at(f, leader, next - 1, Role::Follower).min(noticed_at);
    let ran_at = took_role_at(f, leader, next, Role::Candidate);
    let [of_leader, of_ahead] = [[name(leader)], [name(ahead)]];
    let finding = Finding::new("a leader that steps down restarts its election timer", observed)
        .not_safety()
        .nodes([leader, ahead].map(name))
        .caused_at(deposed_at)
        .step(led_at, of_leader, format!("S{leader} leads T{led}"))
        .step(connected_at, of_ahead, format!("S{leader} can reach S{ahead}, in T{later}"))
        .step(deposed_at, of_leader, format!("S{leader} has stepped down"))
        .step(ran_at, of_leader, format!("S{leader} starts the election of T{next}"))
        .hint("does the election deadline pass while the server leads?");
    Some(finding)
}

/// The leader and a follower are killed, but requests still reach them. Catches: a RequestVote
/// handler that does not check for the kill, and a later term that revives a stopped server.
#[test]
fn a_killed_server_grants_no_vote_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): killed servers are asked for votes", false);
        let leader = f.leader();
        let (killed, survivor) = ([leader, (leader + 1) % 3], (leader + 2) % 3);
        killed.iter().for_each(|&i| f.peers.raft(i).expect("it runs").kill());
        let killed_at = run_time();
        // A vote from before the kill may still be in flight, but only for this term.
        let before = status(&f, survivor).term;
        labrt::sleep(ms(2000));
        let (now, [a, b]) = (status(&f, survivor), killed);
        let term = now.term.get();
        let revived = killed.into_iter().find(|&i| status(&f, i).role != Role::Stopped);
        let broken = match revived {
            Some(i) => Some((
                i,
                format!("S{i} is a {:?}", status(&f, i).role),
                "a killed server does nothing more",
                "does a later term change the role of a killed server?",
            )),
            None if now.is_leader() && now.term > before => Some((
                survivor,
                format!("S{survivor} has been elected in T{term}"),
                "only live servers elect a leader",
                "does a killed server still grant a vote, or does a refusal count as one?",
            )),
            None => None,
        };
        if let Some((i, what, rule, hint)) = broken {
            let Status { term, role } = status(&f, i);
            let observed = format!("{what}, although S{a} and S{b} have been killed");
            let finding = Finding::new(rule, observed)
                .not_safety()
                .nodes([a, b, survivor].map(name))
                .step(killed_at, killed.map(name), format!("S{a} and S{b} are killed"))
                .step(killed_at, [name(survivor)], format!("S{survivor} still reaches both"))
                .step(took_role_at(&f, i, term.get(), role).max(killed_at), [name(i)], what)
                .hint(hint);
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}
