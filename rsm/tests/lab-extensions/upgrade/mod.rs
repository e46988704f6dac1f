//! Groups that were created before releases were announced, and builds that cannot read the data.
//!
//! An *announcement* is the log entry that activates a new release of a service. An *old group* has
//! none in its log, because its first build did not write them.
//!
//! The machine adds up numbers, and replies with the sum. [`Build::Second`] extends it with the
//! request `Read`, and with a field that counts the additions.

mod group;

use std::time::Duration;

use labrpc::LinkFaults;
use rsm::SubmitError;
use tester::{assert_eq, lab_test};

use crate::support::GROUP_SIZE;
use group::{Build, Call, Group};

#[test]
fn an_old_group_is_upgraded_and_its_data_is_protected() {
    lab_test!(|| {
        let group = Group::start("Test: an old group is upgraded", Build::First);
        let sum = roll_out_second_build(&group);

        // A request shares the verdict of the members with those that still wait before it, so
        // without this pause it could be refused for the build that was just replaced.
        labrt::sleep(Duration::from_secs(1));

        // The servers began to count additions at different times, but the announcement has reset
        // that field.
        assert_eq!(group.submit(Call::Read), Ok(sum));
        assert_eq!(group.submit(Call::Add(1)), Ok(sum + 1));
        let counted = group.additions();
        assert!(
            counted.iter().all(|count| *count == counted[0]),
            "the servers differ in the new field `additions`: {counted:?}"
        );

        // Attempts with the wrong builds must leave the data usable for the right one.
        let server = 0;
        check_incompatible_builds_refuse(&group, server);
        group.restart(server, Build::Second);
        assert_eq!(group.submit(Call::Add(1)), Ok(sum + 2));
        group.cluster.end();
    });
}

/// Upgrades one server after the other, and checks that the new request is refused until the last
/// one has been upgraded. Returns the machine's sum.
fn roll_out_second_build(group: &Group) -> u64 {
    let mut sum = 0;
    for server in 0..GROUP_SIZE {
        // This leaves some servers with snapshots of the first build, at different entries.
        for _ in 0..labrt::random_range(1..40) {
            sum += 1;
            assert_eq!(group.submit(Call::Add(1)), Ok(sum));
        }
        group.restart(server, Build::Second);

        let next_server = server + 1;
        if next_server < GROUP_SIZE {
            let outcome = group.submit(Call::Read);
            let is_refused = matches!(outcome, Err(SubmitError::NotYet { .. }));
            assert!(is_refused, "server {next_server} does not know the request");
        }
    }
    sum
}

/// Checks that each build that lacks a part of the second one refuses to start, and says why.
fn check_incompatible_builds_refuse(group: &Group, server: usize) {
    for (build, reason) in [
        (Build::WithoutRequest, "Request has no `Read`"),
        (Build::WithoutField, "Sum has no `additions`"),
        (Build::WithOtherField, "`additions` of Sum was u64 and is i8"),
        (Build::WithLowerVersion, "version 1 is newer than 0"),
    ] {
        let error = group.restart_expecting_refusal(server, build);
        assert!(error.contains(reason) && error.contains("The data is intact"), "{error}");
    }
}

/// A build that supports announcements writes none unless it changes something. So an old group can
/// return to its old build at any entry, also when its log is empty after a snapshot.
#[test]
fn an_old_group_returns_to_its_build() {
    lab_test!(|| {
        let group = Group::start("Test: an old group returns to its build", Build::First);
        assert_eq!(group.submit(Call::Add(1)), Ok(1));

        // Switch builds after every request, for long enough to pass a snapshot.
        let alternating_builds = [Build::Announcing, Build::First].into_iter().cycle();
        for (sum, build) in (2..=30).zip(alternating_builds) {
            for server in 0..GROUP_SIZE {
                group.restart(server, build);
            }
            assert_eq!(group.submit(Call::Add(1)), Ok(sum));
        }
        group.cluster.end();
    });
}

/// The leader first waits 200 ms for a member to say whether it can execute a release. A round trip
/// to S2 takes 300 ms, so the leader must wait longer when it asks again.
#[test]
fn a_distant_member_does_not_prevent_an_upgrade() {
    lab_test!(|| {
        let group = Group::start("Test: an upgrade with a distant member", Build::Announcing);
        assert_eq!(group.submit(Call::Add(1)), Ok(1));
        for server in 0..2 {
            group.restart(server, Build::Second);
        }

        let distant = LinkFaults { latency: Duration::from_millis(150), ..LinkFaults::default() };
        for near in 0..2 {
            group.cluster.group(0).set_link(near, 2, distant.clone());
            group.cluster.group(0).set_link(2, near, distant.clone());
        }

        group.restart(2, Build::Second);
        labrt::sleep(Duration::from_secs(3));
        assert_eq!(group.submit(Call::Read), Ok(1));
        group.cluster.end();
    });
}
