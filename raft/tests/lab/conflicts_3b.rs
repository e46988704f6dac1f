//! Part 3B, beyond the course: entries that conflict, and commands that are proposed concurrently.

use tester::{TestOptions, lab_test};

use crate::harness::{Fixture, ms, random_command};

/// A follower replaces an entry that conflicts with the leader's. It must also remove all entries
/// after it, even those of a later term (AppendEntries, rule 3). Catches: a follower that
/// overwrites the conflicting entry, but keeps the ones after it.
///
/// ```text
///           A        B
///   T1      1 a               A leads and is cut off
///   T2               1 b      B leads and is cut off
///   T3      1 a c             A leads again and is cut off
///   T4      1 b      1 b      B leads again; A has neither a nor c now
/// ```
#[test]
fn entries_behind_a_replaced_one_go_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): entries behind a replaced one", 5, true);
        f.attempts(2, round);
        f.finish();
    });
}

/// One attempt. `None` if a different server than planned leads.
fn round(f: &Fixture) -> Option<()> {
    let a = f.leader();
    let [b, c, d, e] = [1, 2, 3, 4].map(|i| (a + i) % 5);
    let apart: [&[usize]; 3] = [&[a], &[b], &[c, d, e]];
    f.split(&apart);
    let (index, _) = f.start(a, &random_command())?;
    f.elect(b, &[b, c, d])?;
    f.split(&apart);
    f.start(b, &random_command())?;
    f.elect(a, &[a, c, d, e])?;
    f.split(&apart);
    f.start(a, &random_command())?;
    f.elect(b, &[b, c, d])?;
    f.split(&[&[a, b, c, d]]);
    labrt::sleep(ms(1000)); // ten heartbeats: A has the log of B now
    f.elect(a, &[a, c, d])?;
    let (next, _) = f.start(a, &random_command())?;
    assert!(
        next <= index + 1,
        "S{a}'s next entry gets index {next}, though the test let S{b} reach it for 1 s to \
         replace its entries from index {index} on with a single one\n\
         hint: does the leader repair its log, and is a conflicting entry removed with all \
         entries after it (AppendEntries, 3)?"
    );
    Some(())
}

/// A leader that was cut off has a hundred entries that nobody else has. The others have a hundred
/// entries in their place. Each message takes 20 ms, so the new leader has no time to send the
/// entries one by one. Catches: conflicting entries that are kept, or committed.
#[test]
fn a_long_wrong_log_is_repaired_soon_3b() {
    const ENTRIES: usize = 100;
    lab_test!(|| {
        let f = Fixture::new("Test (3B): a long wrong log", 3, true);
        f.one(&random_command(), 3, true);
        let wrong = f.leader();
        f.cut(wrong);
        (0..ENTRIES).for_each(|_| _ = f.start(wrong, &random_command()));
        let right = f.leader();
        (0..ENTRIES).for_each(|_| _ = f.start(right, &random_command()));
        let last = f.one(&random_command(), 2, true);
        f.cluster.network().set_latency(ms(20)..=ms(20));
        f.join(wrong);
        let repaired = (0..60).any(|_| {
            labrt::sleep(ms(50));
            f.peers.committed(last).0 == 3
        });
        assert!(
            repaired,
            "not all servers have applied entry {last} 3 s after the return of S{wrong}, which \
             the test gave {ENTRIES} wrong entries; that is time for 75 round trips (end of \
             §5.3); {}",
            f.peers.applied_up_to()
        );
        f.finish();
    });
}

/// Several tasks propose commands to one leader at the same time. Each gets the index of its own
/// command. Catches: an index that is read only after another command has been appended.
#[test]
fn commands_that_come_together_get_their_own_indexes_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): indexes of commands that come together", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let propose = |_| {
            let f = f.clone();
            tester::spawn(move || {
                let command = random_command();
                Some((f.start(leader, &command)?, command))
            })
        };
        for _ in 0..5 {
            let tasks: Vec<_> = (0..10).map(propose).collect();
            let placed: Vec<_> =
                tasks.into_iter().filter_map(|task| task.join().expect("it proposes")).collect();
            for ((index, term), command) in placed {
                if let Some(applied) = f.wait(index, 3, Some(term)) {
                    assert_eq!(
                        applied, command,
                        "`propose` returned index {index}, but another command is applied there"
                    );
                }
            }
        }
        f.finish();
    });
}

/// A follower lacks entries, so it rejects the new leader's heartbeats. Its replies are lost, so
/// the leader never repairs its log. Even a rejected heartbeat shows that the leader is alive, and
/// must restart the election timer (Figure 2, Followers). Catches: a timer that is restarted only
/// when a request is accepted.
#[test]
fn rejected_entries_restart_the_timer_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::new("Test (3B): a timer after rejected entries", 3, true);
        f.one(&random_command(), 3, true);
        let old = f.leader();
        let (away, leader) = ((old + 1) % 3, (old + 2) % 3);
        f.set_clock_rate(away, 10); // so it starts no election while it is cut off
        labrt::sleep(ms(700));
        f.cut(away);
        f.one(&random_command(), 2, true);
        f.split(&[&[0], &[1], &[2]]);
        f.set_requests(leader, old, true);
        let leads = || f.peers.state(leader).is_some_and(|(_, leads)| leads);
        if (0..3).any(|_| f.soon(leads).is_some()) {
            stays_a_follower(&f, leader, away, "heartbeats that fail its consistency check");
        }
        f.finish();
    });
}

/// Lets the leader of three servers reach `away` again, but drops all replies of `away`. Then sets
/// the slow clock of `away` back to normal, and checks that it starts no election. `gets` describes
/// the requests that the leader should send, for the hint.
pub fn stays_a_follower(f: &Fixture, leader: usize, away: usize, gets: &str) {
    f.split(&[&[leader, 3 - leader - away], &[away]]);
    f.lose_answers(leader, away);
    f.join(away);
    labrt::sleep(ms(300));
    f.set_clock_rate(away, 100);
    let term = |i| f.peers.state(i).map(|(term, _)| term);
    let (before, sent) = (term(leader), f.group().rpc_count(away));
    labrt::sleep(ms(3000));
    let requests = f.group().rpc_count(away) - sent;
    if term(leader) == before && term(away) > before {
        assert!(
            requests > 0,
            "S{away} has had no request for 3 s, though the test lets S{leader} reach it\n\
             hint: does a leader that gets no reply keep sending {gets}?"
        );
        panic!(
            "S{away} has started an election, though it has had {requests} requests from \
             S{leader} in 3 s\n\
             hint: does the leader keep sending {gets}, and does each such request restart the \
             election timer (Figure 2, Followers)?"
        );
    }
    f.split(&[&[0, 1, 2]]);
    f.one(&random_command(), 3, true);
}
