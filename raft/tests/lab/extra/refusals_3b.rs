//! Part 3B: a vote is refused because of the candidate's log, although its term is adopted.

use tester::safety::Findings;
use tester::{fatal, lab_test};

use super::three_servers;
use crate::harness::{NORMAL_CLOCK, holds_within, secs};

/// A server that lacks an entry has a fast clock, so it asks for a vote in a new term more often
/// than the voter's timer can expire. The voter hears no leader, and must start an election (Figure
/// 2, Followers).
///
/// Catches: a timer that is reset whenever a server adopts a later term.
#[test]
fn a_later_term_alone_restarts_no_timer_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): refused requests of later terms");
        fixture.commit_on_all();
        let leader = fixture.leader();
        let [behind, voter] = fixture.others(leader);

        // One follower misses an entry, and starts elections at five times the usual rate.
        fixture.disconnect(behind);
        fixture.set_clock_rate(behind, 5 * NORMAL_CLOCK);
        let missed = fixture.commit_on_majority();
        labrt::sleep(secs(1)); // until sleeps that began at the normal rate have ended
        let has_same_leader = fixture.leader_now() == Some(leader);

        // Now the voter hears only that server. Any request in return shows that it has timed out.
        fixture.disconnect(leader);
        fixture.reconnect(behind);
        let requests_before = fixture.requests_received(behind);
        let first_term = fixture.status(behind).term.get();
        let has_asked = || fixture.requests_received(behind) > requests_before;
        if has_same_leader && !holds_within(secs(3), has_asked) {
            let last_term = fixture.status(behind).term.get();
            Findings::of_run().hint_unless_explained(
                "does a refused vote of a later term reset the election timer? Only a granted one \
                 may (Figure 2, Followers)",
            );
            fatal!(
                "S{voter} has not asked S{behind} for a vote in the 3 s since the test cut off the \
                 leader S{leader}; S{behind}, which missed entry {missed}, has gone from \
                 T{first_term} to T{last_term}"
            );
        }
        fixture.finish();
    });
}
