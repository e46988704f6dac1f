//! Part 3B: a vote is refused because of the candidate's log, although its term is adopted.

use tester::{Findings, fatal, lab_test};

use super::{status, three_servers};
use crate::harness::{ms, random_command};

/// A server that lacks an entry has a fast clock, so it asks for a vote in a new term more often
/// than the voter's timer can expire. The voter hears no leader, and must start an election (Figure
/// 2, Followers). Catches: a timer that is reset whenever a server adopts a later term.
#[test]
fn a_later_term_alone_restarts_no_timer_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): refused requests of later terms", false);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let (behind, voter) = ((leader + 1) % 3, (leader + 2) % 3);
        f.cut(behind);
        f.set_clock_rate(behind, 500);
        let missed = f.one(&random_command(), 2, true);
        labrt::sleep(ms(1000)); // until sleeps that began at the normal rate have ended
        let is_planned = f.leader_now() == Some(leader);

        f.cut(leader);
        f.join(behind);
        let requests = f.group().rpc_count(behind);
        let first = status(&f, behind).term.get();
        let has_asked = || f.group().rpc_count(behind) > requests;
        if is_planned && (0..3).find_map(|_| f.soon(has_asked)).is_none() {
            let last = status(&f, behind).term.get();
            Findings::of_run().hint_unless_explained(
                "does a refused vote of a later term reset the election timer? Only a granted one \
                 may (Figure 2, Followers)",
            );
            fatal!(
                "S{voter} has not asked S{behind} for a vote in the 3 s since the test cut off the \
                 leader S{leader}; S{behind}, which missed entry {missed}, has gone from T{first} \
                 to T{last}"
            );
        }
        f.finish();
    });
}
