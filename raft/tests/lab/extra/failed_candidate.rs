//! A candidate's disk fails. Like the tests in `failed_disk`, this one belongs to no part.

use labrt::{TornWrite, WriteError};
use tester::lab_test;

use super::three_servers;
use crate::harness::{ELECTION_TIMEOUT, NORMAL_CLOCK};

/// A candidate cannot save its new term, so it must not ask for votes in that term.
#[test]
fn a_candidate_with_a_failed_disk_asks_nobody() {
    lab_test!(|| {
        let fixture = three_servers("Test: a candidate on a disk that fails");
        let leader = fixture.leader();
        let [voter, candidate] = fixture.others(leader);

        // On a slow clock, the voter starts no election itself.
        fixture.set_clock_rate(voter, NORMAL_CLOCK / 10);
        labrt::sleep(ELECTION_TIMEOUT); // until sleeps that began at the normal rate have ended

        // The candidate loses its leader and times out, but from its next write on, all fail.
        fixture.disk(candidate).fail_write(1, WriteError::Io, TornWrite::Nothing);
        fixture.disconnect(leader);
        let newest_term_before =
            [0, 1, 2].map(|server| fixture.status(server).term).into_iter().max();
        labrt::sleep(ELECTION_TIMEOUT);

        // The voter can know the candidate's new term only from a RequestVote.
        let voter_term = fixture.status(voter).term;
        if Some(voter_term) > newest_term_before && fixture.status(candidate).term == voter_term {
            tester::safety::violation!(
                "S{voter} has entered T{}, the term of S{candidate}, whose writes all fail\n\
                 hint: does a candidate ask for votes although it could not save its term?",
                voter_term.get()
            );
        }
        fixture.finish();
    });
}
