use tester::lab_test;

use crate::harness::Fixture;
use crate::servers::Cmd;

#[test]
fn a_value_survives_3c() {
    lab_test!(|| {
        // Three servers, on a network that loses no messages.
        let fixture = Fixture::reliable("Test (3C): a value survives a restart", 3);
        let first = fixture.commit(&Cmd::Int(1), 3); // waits until 3 servers have applied it

        fixture.restart_all();

        // Servers that had lost their logs would use the same index again.
        let second = fixture.commit(&Cmd::Int(2), 3);
        assert!(second > first, "index {first} was used twice");
        fixture.finish();
    });
}
