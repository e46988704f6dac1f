//! Part 3B: what Raft tells its service besides the commands. Lab 4 depends on it.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

mod failures;

use raft::ProposeError;
use tester::lab_test;
use tester::timeline::run_time;

use self::failures::{ProposalAfterKill, WrongTerm, report_wrong_rejection};
use super::three_servers;
use crate::harness::{
    FIRST_INDEX, Fixture, Proposal, delayed_requests, heartbeats, random_command, secs,
    third_server, wait_up_to,
};

/// A follower misses the first entry, and gets it from the next leader.
///
/// Catches: an `ApplyMsg` that carries the server's current term instead of the entry's.
#[test]
fn a_late_delivery_has_the_term_of_its_entry_3b() {
    lab_test!(|| {
        tester::safety::Findings::of_run().enforce(crate::history::TERM_RULE);
        let fixture = three_servers("Test (3B): an entry is delivered in a later term");
        let _ = deliver_late(&fixture);
        fixture.finish();
    });
}

/// Lets a follower deliver the first entry in a later term. Returns `None` if that entry is not
/// committed in the term in which it was proposed.
fn deliver_late(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let command = random_command();
    let follower = fixture.next_server(leader);

    // The entry is committed without the follower.
    fixture.disconnect(follower);
    let proposed_term = fixture.propose(leader, &command)?.term;
    let proposed_at = run_time();
    wait_up_to(secs(1), || fixture.count_applied(FIRST_INDEX) == 2)?;

    // The third server is elected, and sends it the entry.
    fixture.disconnect(leader);
    fixture.reconnect(follower);
    let joined_at = run_time();
    let next_command = random_command();
    let agreement = fixture.try_commit(&next_command, 2, true);

    // A wrong term in the follower's log can be the reason why there is no agreement.
    let has_delivered = fixture.peers.last_applied(follower) >= FIRST_INDEX;
    let delivered_term = fixture.peers.first_term(follower);
    let current_term = fixture.status(follower).term.get();
    if has_delivered && delivered_term != proposed_term {
        let failure = WrongTerm {
            leader,
            follower,
            proposed_term,
            delivered_term,
            current_term,
            proposed_at,
            joined_at,
        };
        fixture.fail_after_playing_on(failure.finding(fixture), |fixture| {
            repeat_an_entry_of_an_earlier_term(fixture, leader)
        });
    }

    if let Err(proposals) = agreement {
        fixture.fail_without_agreement(&next_command, 2, &proposals);
    }
    Some(())
}

/// A delayed request repeats an entry of an earlier term. A follower that has stored that entry
/// with a wrong term takes this for a conflict, and removes the committed entry after it.
/// `follower` is the server that is cut off, and so lacks the leader's last entry.
fn repeat_an_entry_of_an_earlier_term(fixture: &Fixture, follower: usize) -> Option<()> {
    fixture.delay_elections(follower);
    let leader = fixture.leader_now()?;
    let rival = third_server(leader, follower);

    // The leader steps down because the third server times out, and then wins a later term.
    fixture.isolate_all();
    fixture.reconnect(follower);
    wait_up_to(secs(2), || fixture.term_of(rival) > fixture.term_of(leader))?;
    fixture.allow_requests(leader, rival);
    wait_up_to(secs(1), || !fixture.is_leader(leader))?;
    fixture.elect_until_rejection(leader, follower)?;

    // The network holds back the heartbeats with that entry, and a new entry overtakes them.
    fixture.set_link(leader, follower, delayed_requests(heartbeats(7)));
    labrt::sleep(heartbeats(2));
    fixture.allow_requests(leader, follower);
    let command = random_command();
    let index = fixture.propose(leader, &command)?.index;
    fixture.wait_until_saved(follower, &command)?;

    let hint = "does a follower store each entry with the term that it has in the request (§5.3)?";
    fixture.check_keeps_committed(follower, index, &command, hint);
    Some(())
}

/// A command is proposed again at once, after another one, and after it is committed.
///
/// Catches: a `propose` that takes an equal command for a retry.
#[test]
fn equal_commands_get_their_own_indexes_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): equal commands");
        let equal = random_command();
        let other = random_command();

        // The second attempt repeats the commands that the first has committed.
        fixture.try_scenario(2, |fixture| {
            let leader = fixture.leader_now()?;
            let Proposal { index: mut last_index, term: proposed_term } =
                fixture.propose(leader, &equal)?;
            for command in [&equal, &other, &equal] {
                let Proposal { index, term: accepted_term } = fixture.propose(leader, command)?;
                if accepted_term != proposed_term {
                    return None;
                }
                assert!(
                    index == last_index + 1,
                    "`propose` returns index {index} after index {last_index}"
                );
                last_index = index;
            }
            fixture.wait_until_applied_in_term(last_index, 3, proposed_term)?;
            Some(())
        });
        fixture.finish();
    });
}

/// After `kill`, `propose` returns `ShutDown`, whichever role the server had.
///
/// Catches: a `propose` that checks only the role.
#[test]
fn a_killed_server_refuses_proposals_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): proposals after a kill");
        fixture.commit_on_all();
        for server in 0..3 {
            let raft = fixture.raft(server);
            let seen_at = run_time();
            let role = raft.state().role;

            raft.kill();
            let killed_at = run_time();
            let result = raft.propose(random_command().encode());
            if result != Err(ProposeError::ShutDown) {
                let failure = ProposalAfterKill { server, role, result, seen_at, killed_at };
                failure.report();
            }
        }
        fixture.finish();
    });
}

/// At a follower, `propose` returns `NotLeader`.
///
/// Catches: an error other than `NotLeader`, after which a service would give up on the server.
#[test]
fn a_follower_refuses_proposals_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a proposal at a follower");
        fixture.commit_on_all();
        let follower = fixture.next_server(fixture.leader());

        let raft = fixture.raft(follower);
        let called_at = run_time();
        let before = raft.state();
        let result = raft.propose(random_command().encode());

        // The result counts only if no election has changed the server's state during the call.
        if result != Err(ProposeError::NotLeader) && !before.is_leader() && raft.state() == before {
            let role = before.role;
            report_wrong_rejection(follower, role, result, called_at);
        }
        fixture.finish();
    });
}
