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

// A test with a partition.
#[test]
fn a_minority_commits_nothing_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a minority commits nothing", 3);
        let leader = fixture.leader();
        let followers = fixture.others::<2>(leader);

        fixture.partition(&[&[leader], &followers]);
        if let Some(proposal) = fixture.propose(leader, &Cmd::Int(1)) {
            labrt::sleep(std::time::Duration::from_secs(2));
            fixture.no_agreement(proposal.index); // fails if a server has applied this index
        }

        fixture.heal();
        fixture.commit(&Cmd::Int(2), 3);
        fixture.finish();
    });
}

#[test]
fn another_server_leads_after_a_restart_3c() {
    lab_test!(tester::TestOptions::default().seed(17), || {
        let fixture = Fixture::reliable("Test (3C): another leader after a restart", 3);
        let old_leader = fixture.leader();
        fixture.restart_all();

        // This is false under any other seed that the command line selects.
        if runner::current().is_pinned_to(17) {
            assert_ne!(fixture.leader(), old_leader, "seed 17 no longer changes the leader");
        }
        fixture.commit(&Cmd::Int(1), 3);
        fixture.finish();
    });
}
