//! Part 3B: requests that arrive after later ones of the same leader.

use labrpc::LinkFaults;
use tester::lab_test;

use crate::harness::{Fixture, ms, random_command, secs};

/// A request with one entry is delayed until the follower has five later entries too. The request
/// conflicts with none of them, so the follower must keep them (AppendEntries, 3). The test needs
/// no assertion for this, because the tester watches the size of each saved log.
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
            fixture.commit_on_all();

            // The old request arrives, and must leave the log as it is.
            labrt::sleep(secs(1));
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}
