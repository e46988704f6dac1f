//! Clients keep working through changes of the members, restores, limits and slow networks.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::assert_matches;
use std::time::Duration;

use daemon::Client;
use rsm::exactly_once::{CallError, Clerk};
use rsm::internal::{Answer, Call, Open};

use super::fixture::{
    ALL, Cluster, EXIT_FAILED, PLAIN, PlainSum, RESTORE_BONUS, SERVER_PORT, TEST_HOST, TimedSum,
    assert_failed, connect, ip, member_list, simulate, try_add, wait_for, wait_until_ready,
};

/// Kills and restarts one leader after the other, until server `wanted` wins an election. A
/// leadership transfer would not do, because it always prefers the same server.
fn force_elections_until_leader(cluster: &mut Cluster, wanted: u8) {
    wait_for(&format!("server {wanted} to lead"), || {
        let leader = cluster.leader();
        if leader == wanted {
            return Some(());
        }
        cluster.kill(leader);
        cluster.leader(); // waits for its successor
        cluster.serve(leader, &format!("--cluster {}", member_list(ALL)));
        wait_until_ready(leader);
        None
    });
}

/// The client is a bare clerk, which never learns an address.
#[test]
fn a_client_with_an_outdated_list_reaches_a_leader_that_it_does_not_know() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let members = member_list(ALL).parse::<daemon::config::Members>().unwrap().0;
        let endpoint = wire::Endpoint::start(wire::Options::new("Sum", wire::CLIENT, members));
        let clerk = Clerk::<PlainSum>::new(endpoint.as_ref().unwrap().ends()).unwrap();
        assert_eq!(try_add(&clerk, 5), Ok(5));

        cluster.replace(3, 4, &[1, 2]);
        force_elections_until_leader(cluster, 4);

        assert_eq!(try_add(&clerk, 2), Ok(7));
        assert_eq!(cluster.leader(), 4);
    });
}

#[test]
fn a_client_outlives_all_servers_that_it_was_given() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let client = connect(ALL);
        for old in 1..=3 {
            cluster.replace(old, old + 3, &[old + 1, old + 2]);
            // The client looks for new members every 2 s.
            labrt::sleep(Duration::from_secs(5));
            assert_eq!(try_add(&client, 1), Ok(old.into()));
        }
    });
}

/// This server has no RPC that names its cluster, so it might belong to another one.
#[test]
fn a_client_calls_no_server_that_gives_no_report() {
    simulate(PLAIN, |_| {
        // The test plays the server itself, and replies to each request with its amount.
        let members = member_list(&[TEST_HOST]).parse::<daemon::config::Members>().unwrap().0;
        let server =
            wire::Endpoint::start(wire::Options::new("Sum", TEST_HOST.into(), members)).unwrap();
        let service = labrpc::Service::new("Sum")
            .method::<Open<PlainSum>>(|()| Answer::Done(rsm::sessions::Stamp::ZERO))
            .method::<Call<PlainSum>>(|call| Answer::Done(call.request.0));
        server.serve(labrpc::Server::new().add(service));
        let listener = labrt::net::Listener::bind(&[(ip(TEST_HOST), SERVER_PORT).into()]).unwrap();
        server.listen_on(listener).unwrap();

        let client = connect(&[TEST_HOST]);
        assert!(try_add(&client, 5).is_err());
    });
}

#[test]
fn a_client_outlives_a_restore() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let client = connect(ALL);
        assert_eq!(try_add(&client, 1), Ok(1));
        wait_until_ready(1);

        // Restore all servers from the directory of server 1, which adds a bonus to the sum.
        for id in 1..=3 {
            cluster.stop(id);
        }
        cluster.backup = cluster.directories[&1].after_kill();
        for id in 1..=3 {
            assert_eq!(cluster.restore(id, ALL).code, 0);
        }

        cluster.start(ALL);
        assert_eq!(try_add(&client, 1), Ok(2 + RESTORE_BONUS));
    });
}

#[test]
fn a_full_server_tells_clients_why_and_still_admits_the_operator() {
    simulate(PLAIN, |cluster| {
        cluster.start_with(&[1], "--max-clients 2");
        let clients = [connect(&[1]), connect(&[1])];
        labrt::sleep(Duration::from_secs(1));

        // A third client is turned away when it tries to add 1.
        let exit = cluster.try_run("call", &[1], r#"[1,""]"#);
        assert_failed(&exit, EXIT_FAILED, "the limit is 2");
        assert_failed(&exit, EXIT_FAILED, "--max-clients");

        // The operator and a new server get in, without displacing a client.
        let only_member = format!("{}  release {}\n", member_list(&[1]), env!("CARGO_PKG_VERSION"));
        assert_eq!(cluster.run("member", &[1], "list"), only_member);
        cluster.serve(2, &format!("--join {}", member_list(&[1])));
        cluster.run("member", &[1], &format!("add {}", member_list(&[2])));
        cluster.run("member", &[1], "promote 2");
        assert_eq!(try_add(&clients[1], 3), Ok(3));
    });
}

#[test]
fn a_server_accepts_hundreds_of_clients_by_default() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        let mut clients = Vec::new();
        for _ in 0..300 {
            labrt::sleep(Duration::from_millis(5));
            clients.push(connect(&[1]));
        }
        assert_eq!(cluster.add(&[1], 1), 1);
    });
}

#[test]
fn a_query_is_rejected_by_servers_that_offer_none() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let client = Client::<TimedSum>::connect_to("Sum", &member_list(ALL), None).unwrap();
        let timeout = Duration::from_secs(10);
        assert_matches!(client.query_within(timeout, ()), Err(CallError::Rejected(_)));
        cluster.kill(2);
        assert_matches!(client.wait_within(timeout, ()), Err(CallError::Rejected(_)));
    });
}

/// A round trip takes 2.4 s, which is longer than the default timeout of a clerk or a connection.
#[test]
fn a_client_with_a_longer_timeout_waits_for_slow_replies() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        let with_timeout = |seconds| {
            let timeout = Duration::from_secs(seconds);
            Client::<PlainSum>::connect_with_timeout("Sum", &member_list(&[1]), None, timeout)
        };
        assert!(with_timeout(0).unwrap_err().to_string().starts_with("the timeout is zero"));

        let [usual, longer] = [2, 4].map(|seconds| with_timeout(seconds).unwrap());
        let add = |client: &Client<_>| try_add(client, 0);

        assert_eq!([add(&usual), add(&longer)], [Ok(0), Ok(0)]);

        let delay = Duration::from_millis(1200);
        cluster.net.set_delay(delay..delay);
        assert_eq!([add(&usual), add(&longer)], [Err(CallError::TimedOut), Ok(0)]);
    });
}
