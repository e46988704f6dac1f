//! Part 3B: requests that arrive after later ones of the same leader.

use labrpc::LinkFaults;
use tester::lab_test;

use crate::causes::has_saved;
use crate::harness::{Fixture, holds_within, ms, random_command, secs};
use crate::servers::Cmd;

/// A request with one entry is delayed until the follower has five later entries too. The request
/// conflicts with none of them, so the follower must keep them (AppendEntries, 3).
#[test]
fn a_late_request_removes_no_entry_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): late requests", 3);
        fixture.commit_on_all();
        for _ in 0..3 {
            let leader = fixture.leader();
            let follower = fixture.next_server(leader);

            // The network holds back the request with the first entry.
            let held_up = ms(800)..=ms(900);
            let delayed = LinkFaults { long_delay: 1.0, held_up, ..LinkFaults::default() };
            fixture.set_link(leader, follower, delayed);
            fixture.propose(leader, &random_command());
            labrt::sleep(ms(20)); // for the request to leave
            fixture.set_link(leader, follower, LinkFaults::default());

            // Five more entries overtake it.
            fixture.propose_many(leader, 4);
            let command = random_command();
            let index = fixture.commit(&command, fixture.n);

            // The old request arrives, and must leave the log as it is.
            check_keeps_entry(&fixture, follower, index, &command);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Watches the follower's disk for a second. If the command cannot be found there to begin with,
/// the tester still notices a saved log that shrinks.
fn check_keeps_entry(fixture: &Fixture, follower: usize, index: u64, command: &Cmd) {
    let disk = fixture.disk(follower);
    let bytes = command.encode();
    let was_saved = has_saved(&disk, &bytes);
    if holds_within(secs(1), || was_saved && !has_saved(&disk, &bytes)) {
        tester::safety::violation!(
            "S{follower} has acknowledged and applied entry {index}, and has then removed it from \
             its disk: a log loses only entries that conflict with the leader's (AppendEntries, \
             3)\n\
             hint: does a delayed request cut off the entries after its own?"
        );
    }
}
