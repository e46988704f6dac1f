//! Servers get a new build one after the other, under faults, while old and new clients continue.

use tally::machine::Tally;
use tester::lab_test;

use crate::model::TallyModel;
use crate::random_request;

fn upgrade() -> service_tester::Upgrade<Tally, TallyModel> {
    service_tester::Upgrade::plain(Tally::default, TallyModel, random_request)
}

#[test]
fn servers_are_upgraded_under_faults() {
    lab_test!(|| upgrade().complete());
}

#[test]
fn an_upgrade_is_undone_under_faults() {
    lab_test!(|| upgrade().undo());
}
