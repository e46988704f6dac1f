//! Part 3B: Figure 8 of the paper, step by step, with three servers.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use labrpc::LinkFaults;
use tester::lab_test;

use super::{play_scenario, replace_leader, three_servers};
use crate::harness::{
    Fixture, SLOW_CLOCK, heartbeats, ms, random_command, secs, slow_link, third_server, wait_up_to,
};
use crate::servers::Cmd;

/// The size of entry x. It is much larger than a heartbeat, so the test can see it being sent.
const LARGE_COMMAND_BYTES: u64 = 5000;

/// Whether A has an entry of its own term when it learns that a majority has x.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnEntry {
    Absent,
    /// It is in A's log, but reaches no follower.
    Unsent,
}

/// A majority has an entry of an earlier term, which is then overwritten. The test needs no
/// assertion, because the services fail it if any server has delivered that entry.
///
/// Catches: a leader that counts the copies of such an entry, even if only its follower delivers
/// it, and one that does so as soon as its log has some entry of its own term.
///
/// ```text
///   A leads T1   A has x
///   B leads T2   B has y at the same index
///   A leads T3   A and C have x
///   B leads T4   B and C have y, and commit it
/// ```
#[test]
fn copies_of_an_earlier_term_commit_nothing_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): Figure 8, step by step");
        for own_entry in [OwnEntry::Absent, OwnEntry::Unsent] {
            play_scenario(&fixture, |fixture| overwrite_a_majority(fixture, own_entry));
        }
        fixture.finish();
    });
}

/// Plays the four terms of the diagram. Returns `None` if an unexpected server leads.
fn overwrite_a_majority(fixture: &Fixture, own_entry: OwnEntry) -> Option<()> {
    // T1 and T2: each leader appends an entry that nobody else gets.
    let a = fixture.leader();
    fixture.isolate_all();
    let x = Cmd::Text(tester::randstring(LARGE_COMMAND_BYTES as usize));
    let index = fixture.propose(a, &x)?.index;
    let b = replace_leader(fixture, a)?;
    fixture.isolate_all();
    let second_term = fixture.propose(b, &random_command())?.term;

    // T3: C only votes from now on, and its slow clock keeps it from starting elections.
    let c = third_server(a, b);
    fixture.set_clock_rate(c, SLOW_CLOCK);
    let slow = slow_link(ms(20));
    fixture.set_link(a, c, slow.clone());
    wait_up_to(secs(5), || fixture.leads_after(a, second_term))?;
    let third_term = fixture.term_of(a);

    if own_entry == OwnEntry::Unsent {
        // The request with x is the last one that gets through, and its reply is still to come.
        wait_until_x_is_sent(fixture, a)?;
        fixture.set_link(a, c, LinkFaults { cut_requests: true, ..slow });
        fixture.propose(a, &random_command())?;
    }
    labrt::sleep(heartbeats(8)); // for C to get x, and then A's commit index

    // T4: the last entry of B has a later term than x, so C votes for B.
    fixture.partition(&[&[b, c]]);
    wait_up_to(secs(5), || fixture.leads_after(b, third_term))?;
    fixture.propose(b, &random_command())?;
    wait_up_to(secs(2), || fixture.peers.last_applied(b) > index)
}

fn wait_until_x_is_sent(fixture: &Fixture, sender: usize) -> Option<()> {
    let name = fixture.group().server_name(sender).to_string();
    let bytes_sent = || fixture.cluster.network().traffic_of(&name).bytes;
    let bytes_before = bytes_sent();
    wait_up_to(secs(1), || bytes_sent() >= bytes_before + LARGE_COMMAND_BYTES)
}
