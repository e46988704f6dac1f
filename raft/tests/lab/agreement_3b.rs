//! Part 3B: log replication.
//!
//! Server numbers wrap around, so `leader + 1` is always another server. `commit(command, n)` fails
//! the test unless `n` servers apply the command, whereas `propose` only hands it to one server.

use std::time::Duration;

use tester::lab_test;
use tester::safety::Findings;

use crate::harness::{ELECTION_TIMEOUT, Fixture, Proposal};
use crate::servers::Cmd;

/// How often a scenario that needs a stable leader is tried before the test fails.
const MAX_ATTEMPTS: usize = 5;

/// Three commands are committed in order on all servers.
///
/// Catches: a first index other than 1, gaps, commits before the first proposal.
#[test]
fn basic_agree_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): basic agreement", 3);
        for index in 1..=3 {
            fixture.no_agreement(index);
            let got = fixture.commit_without_retry(&Cmd::Int(index * 100), fixture.n);
            assert_eq!(got, index, "got index {got}, expected {index}");
        }
        fixture.finish();
    });
}

/// Each command is sent to each peer only once.
///
/// Catches: requests that repeat entries which the follower has confirmed, such as the whole log.
#[test]
fn rpc_bytes_3b() {
    const COMMAND_BYTES: usize = 5000;
    /// An allowance for heartbeats, replies and the other fields of the requests.
    const OVERHEAD_BYTES: u64 = 50_000;

    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): RPC byte count", 3);
        fixture.commit_without_retry(&Cmd::Int(99), fixture.n);

        let before = fixture.cluster.bytes_total();
        let mut sent = 0;
        for index in 2..12 {
            let command = Cmd::Text(tester::randstring(COMMAND_BYTES));
            let got = fixture.commit_without_retry(&command, fixture.n);
            assert_eq!(got, index, "got index {got}, expected {index}");
            sent += COMMAND_BYTES as u64;
        }

        let got = fixture.cluster.bytes_total() - before;
        let bound = fixture.n as u64 * sent + OVERHEAD_BYTES;
        assert!(got <= bound, "too many RPC bytes; got {got}, expected at most {bound}");
        fixture.finish();
    });
}

/// One follower fails, then the other one.
///
/// Catches: commits without a majority, stopping although only one follower is missing.
#[test]
fn follower_failure_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): test progressive failure of followers", 3);
        fixture.commit_without_retry(&Cmd::Int(101), fixture.n);

        // The leader and one follower are still a majority.
        let first_leader = fixture.leader();
        fixture.disconnect(first_leader + 1);
        fixture.commit_without_retry(&Cmd::Int(102), fixture.n - 1);
        labrt::sleep(ELECTION_TIMEOUT);
        fixture.commit_without_retry(&Cmd::Int(103), fixture.n - 1);

        // Without followers, the leader accepts a command, but must not commit it.
        let second_leader = fixture.leader();
        fixture.disconnect(second_leader + 1);
        fixture.disconnect(second_leader + 2);
        let index = fixture
            .propose(second_leader, &Cmd::Int(104))
            .expect("the last leader rejects `propose`")
            .index;
        check_is_after_committed(index, 3);
        assert_eq!(index, 4, "expected index 4, got {index}");
        labrt::sleep(2 * ELECTION_TIMEOUT);
        fixture.no_agreement(index);
        fixture.finish();
    });
}

/// Checks an index that the newest leader has given to a command. Its log must contain all entries
/// up to `committed` (Leader Completeness, Figure 3).
fn check_is_after_committed(index: u64, committed: u64) {
    if index <= committed {
        tester::safety::violation!(
            "`propose` returns index {index}, but entry {committed} is committed"
        );
    }
}

/// One leader fails, then the next one.
///
/// Catches: no new leader, isolated leaders that commit alone.
#[test]
fn leader_failure_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): test failure of leaders", 3);
        fixture.commit_without_retry(&Cmd::Int(101), fixture.n);

        // The two remaining servers elect a new leader, and keep committing.
        let first_leader = fixture.leader();
        fixture.disconnect(first_leader);
        fixture.commit_without_retry(&Cmd::Int(102), fixture.n - 1);
        labrt::sleep(ELECTION_TIMEOUT);
        fixture.commit_without_retry(&Cmd::Int(103), fixture.n - 1);

        // Now every server is alone, so none may commit, even if it believes that it leads.
        let second_leader = fixture.leader();
        fixture.disconnect(second_leader);
        for server in 0..fixture.n {
            fixture.propose(server, &Cmd::Int(104));
        }
        labrt::sleep(2 * ELECTION_TIMEOUT);
        fixture.no_agreement(4);
        fixture.finish();
    });
}

/// A follower reconnects and catches up.
///
/// Catches: a returning follower that is not sent the entries which it has missed.
#[test]
fn fail_agree_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): agreement after follower reconnects", 3);
        fixture.commit_without_retry(&Cmd::Int(101), fixture.n);

        // One follower misses four commands, and has time to start elections.
        let leader = fixture.leader();
        fixture.disconnect(leader + 1);
        fixture.commit_without_retry(&Cmd::Int(102), fixture.n - 1);
        fixture.commit_without_retry(&Cmd::Int(103), fixture.n - 1);
        labrt::sleep(ELECTION_TIMEOUT);
        fixture.commit_without_retry(&Cmd::Int(104), fixture.n - 1);
        fixture.commit_without_retry(&Cmd::Int(105), fixture.n - 1);

        // After its return, it must apply those commands as well as new ones.
        fixture.reconnect(leader + 1);
        fixture.commit(&Cmd::Int(106), fixture.n);
        labrt::sleep(ELECTION_TIMEOUT);
        fixture.commit(&Cmd::Int(107), fixture.n);
        fixture.finish();
    });
}

/// Three of five servers are disconnected, so there is no agreement.
///
/// Catches: commits by a minority.
#[test]
fn fail_no_agree_3b() {
    lab_test!(|| {
        let fixture =
            Fixture::reliable("Test (3B): no agreement if too many followers disconnect", 5);
        fixture.commit_without_retry(&Cmd::Int(10), fixture.n);

        // With one follower left, the leader accepts a command, but must not commit it.
        let leader = fixture.leader();
        for follower in fixture.others::<3>(leader) {
            fixture.disconnect(follower);
        }
        let index = fixture
            .propose(leader, &Cmd::Int(20))
            .expect("the last leader rejects `propose`")
            .index;
        check_is_after_committed(index, 1);
        assert_eq!(index, 2, "expected index 2, got {index}");
        labrt::sleep(2 * ELECTION_TIMEOUT);
        fixture.no_agreement(index);

        for follower in fixture.others::<3>(leader) {
            fixture.reconnect(follower);
        }
        // The disconnected majority may have elected its own leader, whose log lacks index 2.
        let second_leader = fixture.leader();
        let index = fixture
            .propose(second_leader, &Cmd::Int(30))
            .expect("the last leader rejects `propose`")
            .index;
        check_is_after_committed(index, 1);
        assert!((2..=3).contains(&index), "unexpected index {index}");
        fixture.commit(&Cmd::Int(1000), fixture.n);
        fixture.finish();
    });
}

/// Five proposals at once.
///
/// Catches: under some seeds, a `propose` that returns the index of another command.
#[test]
fn concurrent_starts_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): concurrent Start()s", 3);
        let done = retry_while_terms_change(|| propose_concurrently(&fixture)).is_some();
        assert!(
            done,
            "term changed too often, or `propose` rejects commands\n\
             hint: does the leader send heartbeats?"
        );
        fixture.finish();
    });
}

/// Returns the result of the first attempt that is not spoiled by an election.
fn retry_while_terms_change<T>(scenario: impl Fn() -> Option<T>) -> Option<T> {
    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            labrt::sleep(Duration::from_secs(3)); // for the elections to settle
        }
        if let Some(result) = scenario() {
            return Some(result);
        }
    }
    None
}

/// Proposes the commands 100 to 104 from five tasks, and checks that all are committed. Returns
/// `None` if the leader changed in the meantime.
fn propose_concurrently(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let term = fixture.propose(leader, &Cmd::Int(1))?.term;

    let proposers: Vec<_> = (0..5)
        .map(|offset| {
            let fixture = fixture.clone();
            labrt::spawn(move || fixture.propose(leader, &Cmd::Int(100 + offset)))
        })
        .collect();
    let accepted = proposers.into_iter().filter_map(|proposer| proposer.join().unwrap());
    let proposals: Vec<_> = accepted.filter(|proposal| proposal.term == term).collect();
    if !fixture.all_in_term(term) {
        return None;
    }

    // The order is up to the leader, but every command must be at one of the returned indexes.
    let mut commands = Vec::new();
    for Proposal { index, .. } in proposals {
        commands.push(fixture.wait_until_applied_in_term(index, fixture.n, term)?);
    }
    let Some(value) = (100..105).find(|&value| !commands.contains(&Cmd::Int(value))) else {
        return Some(());
    };

    // A rejected command is missing too, but then `propose` has promised nothing.
    let has_accepted_all = commands.len() == 5;
    if has_accepted_all {
        Findings::of_run().breaks_safety();
    }
    panic!(
        "command {value} is missing in {commands:?}, the commands at the indexes that `propose` \
         gave"
    );
}

/// A leader reconnects with entries that were never committed.
///
/// Catches: comparing logs by length or value instead of term.
#[test]
fn rejoin_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): rejoin of partitioned leader", 3);
        fixture.commit(&Cmd::Int(101), fixture.n);

        // A disconnected leader appends three entries that it cannot commit.
        let first_leader = fixture.leader();
        fixture.disconnect(first_leader);
        for value in 102..=104 {
            fixture.propose(first_leader, &Cmd::Int(value));
        }

        // Its successor commits another entry at index 2, and is then disconnected too.
        fixture.commit(&Cmd::Int(103), 2);
        let second_leader = fixture.leader();
        fixture.disconnect(second_leader);

        // The first leader returns. Its log is longer but older, so it must be overwritten.
        fixture.reconnect(first_leader);
        fixture.commit(&Cmd::Int(104), 2);

        fixture.reconnect(second_leader);
        fixture.commit(&Cmd::Int(105), fixture.n);
        fixture.finish();
    });
}

/// Long runs of conflicting entries are overwritten quickly.
///
/// Catches: votes for servers with outdated logs. Its links are so fast that a leader can back up
/// by one entry at a time, which `a_new_leader_backs_up_quickly_3b` rules out.
#[test]
fn backup_3b() {
    /// The length of each run of entries.
    const ENTRIES: u64 = 50;

    lab_test!(|| {
        let fixture =
            Fixture::reliable("Test (3B): leader backs up quickly over incorrect follower logs", 5);
        fixture.commit_on_all();

        // The leader and one follower get entries that cannot be committed.
        let first_leader = fixture.leader();
        for offset in 2..=4 {
            fixture.disconnect(first_leader + offset);
        }
        fixture.propose_many(first_leader, ENTRIES);
        labrt::sleep(ELECTION_TIMEOUT / 2);

        // The three other servers commit different entries at the same indexes.
        for offset in 0..=1 {
            fixture.disconnect(first_leader + offset);
        }
        for offset in 2..=4 {
            fixture.reconnect(first_leader + offset);
        }
        for _ in 0..ENTRIES {
            fixture.commit_on_majority();
        }

        // Their leader loses a follower, and also gets entries that cannot be committed.
        let second_leader = fixture.leader();
        let mut up_to_date = (first_leader + 2) % fixture.n;
        if up_to_date == second_leader {
            up_to_date = fixture.next_server(second_leader);
        }
        fixture.disconnect(up_to_date);
        fixture.propose_many(second_leader, ENTRIES);
        labrt::sleep(ELECTION_TIMEOUT / 2);

        // That follower meets the first two servers. Only it has the committed entries, so it must
        // be elected and overwrite their logs.
        for server in 0..fixture.n {
            fixture.disconnect(server);
        }
        fixture.reconnect(first_leader);
        fixture.reconnect(first_leader + 1);
        fixture.reconnect(up_to_date);
        for _ in 0..ENTRIES {
            fixture.commit_on_majority();
        }

        // Finally, the logs of the second leader and its remaining follower must be repaired.
        for server in 0..fixture.n {
            fixture.reconnect(server);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Limits the number of RPCs for an election, for ten agreements, and for an idle second.
///
/// Catches: heartbeats that are too frequent.
#[test]
fn count_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): RPC counts aren't too high", 3);
        fixture.expect_leader();
        check_cost_of_first_election(&fixture);

        let after = retry_while_terms_change(|| count_agreements(&fixture));
        let after = after.expect("term changed too often, or `propose` rejects commands");

        // An idle cluster may use 20 RPCs a second for each of its three servers.
        labrt::sleep(ELECTION_TIMEOUT);
        let idle = fixture.total_requests() - after;
        assert!(idle <= 3 * 20, "too many RPCs ({idle}) for 1 second of idleness");
        fixture.finish();
    });
}

/// Checks the number of RPCs that a new cluster has needed until it had a leader.
fn check_cost_of_first_election(fixture: &Fixture) {
    /// The course's limit, which includes the first heartbeats.
    const MAX_RPCS: u64 = 30;

    let rpcs = fixture.total_requests();
    if (1..=MAX_RPCS).contains(&rpcs) {
        return;
    }

    let terms = fixture.term();
    let explanation = if rpcs == 0 {
        String::new()
    } else if terms <= 2 {
        "\nhint: does it send more than ten heartbeats a second?".to_owned()
    } else {
        format!(": it took {terms} terms\nhint: are votes split?")
    };
    panic!("too many or few RPCs ({rpcs}) to elect initial leader{explanation}");
}

/// One attempt at ten agreements. Returns the number of RPCs so far, or `None` if the leader
/// changed in the meantime.
fn count_agreements(fixture: &Fixture) -> Option<u64> {
    const ENTRIES: u64 = 10;
    let leader = fixture.leader();
    let before = fixture.total_requests();
    let Proposal { index: first_index, term } = fixture.propose(leader, &Cmd::Int(1))?;

    // Propose the commands in one burst, so that the leader can batch them. Like the course's test,
    // this proposes one more than it waits for.
    let mut commands = Vec::new();
    for offset in 1..=ENTRIES + 1 {
        let command = Cmd::Int(labrt::random_range(0..1 << 31));
        let proposal = fixture.propose(leader, &command)?;
        if proposal.term != term {
            return None;
        }
        assert_eq!(
            proposal.index,
            first_index + offset,
            "the index that `propose` gives for consecutive commands"
        );
        commands.push(command);
    }

    for offset in 1..=ENTRIES {
        let index = first_index + offset;
        let applied = fixture.wait_until_applied_in_term(index, fixture.n, term)?;
        let expected = &commands[offset as usize - 1];
        if applied != *expected {
            tester::safety::violation!(
                "wrong value committed for index {index}: {applied:?}, not {expected:?}"
            );
        }
    }

    // The course allows each of the three servers one RPC for each entry, and four more.
    let after = fixture.total_requests();
    if !fixture.all_in_term(term) {
        return None;
    }
    let bound = (ENTRIES + 4) * 3;
    let used = after - before;
    assert!(used <= bound, "too many RPCs ({used}) for {ENTRIES} entries, at most {bound}");
    Some(after)
}
