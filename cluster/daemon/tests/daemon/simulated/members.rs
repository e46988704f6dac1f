//! The command `member` survives an operator's mistakes, and a server of another cluster (a
//! *foreign* one) gets neither a vote nor the requests of this cluster's clients.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready.

use std::ops::Range;
use std::time::Duration;

use daemon::{Client, Exit};

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, PLAIN, SERVER_PORT, assert_failed, connect, ip, member_list,
    next_server, simulate, try_add,
};

/// The longest delay that is supported.
const LONGEST_LINKS: Range<Duration> = Duration::from_millis(250)..Duration::from_millis(251);

/// With this delay, servers stay connected, but every election times out before its votes arrive.
const TOO_LONG_LINKS: Range<Duration> = Duration::from_millis(350)..Duration::from_millis(351);

#[test]
fn the_list_shows_the_release_of_each_member_that_answers() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.kill(3);

        let release = env!("CARGO_PKG_VERSION");
        let expected = format!(
            "1=10.0.0.1:7001  release {release}\n\
             2=10.0.0.2:7001  release {release}\n\
             3=10.0.0.3:7001  no answer\n"
        );
        assert_eq!(cluster.run("member", &[1], "list"), expected);
    });
}

/// Server 4 was started with `--cluster` instead of `--join`.
#[test]
fn a_server_of_another_cluster_is_not_added() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.start(&[4]);

        for command in ["add", "replace 3"] {
            let Exit { code, text, .. } =
                cluster.try_run("member", &[1], &format!("{command} {}", member_list(&[4])));
            assert!(
                code == EXIT_FAILED && text.contains("belongs to another cluster"),
                "{command}: {text}"
            );
        }
        assert_eq!(cluster.run("member", &[1], "list").lines().count(), 3);
    });
}

/// A mistyped address leads to a server that refuses the call, because it has another id.
#[test]
fn a_server_with_another_id_is_not_added() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.start(&[9]);
        for (command, host, reason) in [
            ("add 4", 9, "is not server 4 of this cluster"),
            ("move 3", 9, "is not server 3 of this cluster"),
            ("add 4", 2, "is the address of server 2"),
        ] {
            let line = format!("{command}={}:{SERVER_PORT}", ip(host));
            let Exit { code, text, .. } = cluster.try_run("member", &[1], &line);
            assert!(code == EXIT_FAILED && text.contains(reason), "{command}: {text}");
        }
    });
}

/// A round trip takes 500 ms, and a command needs several of them to connect and to ask.
#[test]
fn commands_work_over_the_longest_and_slowest_links() {
    simulate(PLAIN, |cluster| {
        cluster.net.set_delay(LONGEST_LINKS);
        cluster.net.set_bandwidth(Some(1_000_000));
        cluster.start(ALL);
        assert_eq!(cluster.add(ALL, 1), 1);
        cluster.run("snapshot", &[1], "");
        cluster.replace(3, 4, &[1, 2]);
    });
}

/// Over the longest links, an election takes more than 10 s once in a few hundred runs, and the
/// command used to give up. Here, longer links prolong the election until they recover.
#[test]
fn removing_the_leader_waits_for_a_long_election() {
    const ELECTION_TIME: Duration = Duration::from_secs(25);

    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        cluster.net.set_delay(TOO_LONG_LINKS);
        let net = cluster.net.clone();
        labrt::later(ELECTION_TIME, move || net.set_delay(LONGEST_LINKS));

        let began = labrt::now();
        let members = cluster.run("member", ALL, &format!("remove {leader}"));
        assert!(began.elapsed() > ELECTION_TIME, "the election was not prolonged");
        assert_eq!(members.lines().count(), 2);
        assert!(!members.contains(&member_list(&[leader])), "{members}");
    });
}

/// Checks that removing server `id` fails for lack of a leader, after this many `seconds`.
#[track_caller]
fn assert_gives_up(cluster: &Cluster, id: u8, seconds: Range<u64>) {
    let began = labrt::now();
    let exit = cluster.try_run("member", ALL, &format!("remove {id}"));
    assert_failed(&exit, EXIT_FAILED, "no leader has confirmed the change");
    assert!(seconds.contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

/// The command also needs a few round trips to connect, and to finish its last attempt.
#[test]
fn a_change_waits_for_an_endless_election_for_a_minute() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        cluster.net.set_delay(TOO_LONG_LINKS);
        assert_gives_up(cluster, leader, 60..70);
    });
}

#[test]
fn a_change_does_not_wait_for_an_election_that_is_impossible() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);

        // Most servers are down.
        cluster.lose_disk(2);
        cluster.lose_disk(3);
        labrt::sleep(Duration::from_secs(3));
        assert_gives_up(cluster, 3, 10..15);

        // They run again, but without their data.
        cluster.serve_all(&[2, 3], &format!("--cluster {}", member_list(ALL)));
        labrt::sleep(Duration::from_secs(3));
        assert_gives_up(cluster, 3, 10..15);
    });
}

/// Adds server 4 while it is down, and then starts it with the directory of a cluster of its own,
/// whose sum is 1000.
fn add_foreign_server(cluster: &mut Cluster, ids: &[u8]) {
    cluster.start(&[4]);
    cluster.add(&[4], 1000);
    cluster.stop(4);

    cluster.start(ids);
    cluster.run("member", ids, &format!("add {}", member_list(&[4])));
    // Without contact, server 4 does not even notice the mistake.
    for &id in ids {
        cluster.net.cut(ip(id), ip(4));
    }
    cluster.start(&[4]);
}

#[test]
fn a_foreign_member_is_not_promoted_and_can_be_removed() {
    simulate(PLAIN, |cluster| {
        add_foreign_server(cluster, &[1]);
        assert!(cluster.try_run("member", &[1], "promote 4").text.contains("another cluster"));
        // `kv member` starts with the addresses of all members.
        assert_eq!(cluster.run("member", &[1, 4], "remove 4").trim(), member_list(&[1]));
    });
}

#[test]
fn clients_stay_with_the_cluster_that_they_have_reached_first() {
    simulate(PLAIN, |cluster| {
        add_foreign_server(cluster, ALL);
        let assert_refused = |client: &Client<_>| {
            let error = try_add(client, 1).expect_err("the client has changed its cluster");
            let text = client.explain(error).to_string();
            assert!(text.contains("belongs to another cluster"), "{text}");
        };

        // One client will learn of server 4 from the members, one lists it, and one never calls.
        let learning_client = connect(ALL);
        let listing_client = connect(&[1, 2, 3, 4]);
        let idle_client = connect(&[3, 2]);
        assert_eq!(try_add(&learning_client, 1), Ok(1));
        assert_eq!(try_add(&listing_client, 1), Ok(2));

        // Clients that miss a server ask for the members every 2 s, so all of them get to ask
        // server 3. After that, only server 4 is left.
        cluster.kill_all(&[1, 2]);
        labrt::sleep(Duration::from_secs(3));
        cluster.kill(3);
        for client in [&learning_client, &listing_client, &idle_client] {
            assert_refused(client);
        }

        // An empty cluster takes over the addresses, at which the client has admitted servers.
        cluster.kill(4);
        cluster.directories.clear();
        cluster.start(ALL);
        assert_refused(&learning_client);
    });
}

#[test]
fn a_mistyped_address_of_the_leader_is_corrected_through_a_follower() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        let leader = cluster.leader();
        let follower = [next_server(leader)];

        // No machine has this address, so a command that is given only a follower cannot reach the
        // leader. The follower must forward the correction.
        cluster.run("member", ALL, &format!("move {leader}=10.0.0.99:7001"));
        labrt::sleep(Duration::from_secs(3));
        cluster.run("member", &follower, &format!("move {}", member_list(&[leader])));
        assert_eq!(cluster.leader(), leader);
        assert!(cluster.run("member", &[leader], "list").contains(&member_list(&[leader])));
    });
}
