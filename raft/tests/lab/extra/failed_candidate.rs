//! A candidate's disk fails. Like the tests in `failed_disk`, this one belongs to no part.

use labrt::{TornWrite, WriteError};
use tester::lab_test;

use super::{status, three_servers};
use crate::harness::ELECTION_TIMEOUT;

/// A candidate cannot save its new term, so it must not ask for votes in that term.
#[test]
fn a_candidate_with_a_failed_disk_asks_nobody() {
    lab_test!(|| {
        let f = three_servers("Test: a candidate on a disk that fails", false);
        let leader = f.leader();
        let (voter, candidate) = ((leader + 1) % 3, (leader + 2) % 3);
        f.set_clock_rate(voter, 10); // so it starts no election
        labrt::sleep(ELECTION_TIMEOUT);
        f.disk(candidate).fail_write(1, WriteError::Io, TornWrite::Nothing);
        f.cut(leader);
        let newest = [0, 1, 2].map(|i| status(&f, i).term).into_iter().max();
        labrt::sleep(ELECTION_TIMEOUT);
        let term = status(&f, voter).term;
        assert!(
            Some(term) <= newest || status(&f, candidate).term != term,
            "S{voter} has entered T{}, the term of S{candidate}, whose writes all fail\n\
             hint: does a candidate ask for votes although it could not save its term?",
            term.get()
        );
        f.finish();
    });
}
