//! Clients that are connected to followers, which forward their requests to the leader.
//!
//! Servers are named by index. `servers.redis` sends Redis commands on a new connection and returns
//! the raw answers, whereas `servers.send` returns the open connection.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use kvd::client::{base64, bytes};
use serde_json::json;

use crate::redis::{bulk, list};
use crate::servers::{Servers, until_closed, wait_for, wait_until};

/// Returns a connection to the first server that is watching the key `n`.
fn connect_and_watch(servers: &Servers) -> TcpStream {
    wait_for("a watch", || {
        let mut stream = BufReader::new(servers.send(0, "WATCH n\r\n"));
        let mut answer = String::new();
        stream.read_line(&mut answer).unwrap();
        (answer == "+OK\r\n").then_some(stream.into_inner())
    })
}

/// The servers that `CLUSTER SLOTS` lists when it is sent to the server `asked`.
fn servers_in_slots(servers: &Servers, asked: usize) -> Vec<usize> {
    let slots = servers.redis(asked, "CLUSTER SLOTS");
    let is_listed = |server: &usize| {
        let (_, port) = servers.addresses[*server].split_once(':').unwrap();
        slots.contains(&format!(":{port}\r\n"))
    };
    (0..servers.addresses.len()).filter(is_listed).collect()
}

/// Sends these commands at once, followed by a QUIT, after which the server closes the connection.
fn send_and_quit(stream: &mut TcpStream, commands: &[&str]) {
    let pipeline = commands.join("\r\n") + "\r\nQUIT\r\n";
    stream.write_all(pipeline.as_bytes()).unwrap();
}

/// Commands that are sent together, and the answers that they must get.
struct Pipeline {
    commands: String,
    expected: String,
}

/// A pipeline of writes, reads and a transaction. It first empties the store, so it is repeatable.
fn mixed_pipeline() -> Pipeline {
    let mut commands = Vec::new();
    let mut expected = String::new();
    let mut add_step = |command: &str, answer: &str| {
        commands.push(command.to_owned());
        expected.extend([answer, "\r\n"]);
    };

    // The digits show that forwarding keeps the order of a pipeline.
    add_step("FLUSHALL", "+OK");
    for digit in 0..10 {
        add_step(&format!("APPEND a {digit}"), &format!(":{}", digit + 1));
    }
    let digits = bulk("0123456789");
    add_step("GET a", &digits);

    add_step("WATCH a", "+OK");
    add_step("MULTI", "+OK");
    add_step("INCR n", "+QUEUED");
    add_step("GETDEL a", "+QUEUED");
    add_step("EXEC", &list(&[":1", &digits]));
    add_step("KEYS n", &list(&[&bulk("n")]));
    Pipeline { commands: commands.join("\r\n"), expected }
}

#[test]
fn every_server_answers_a_plain_client() {
    let servers = Servers::start(3);
    let Pipeline { commands, expected } = mixed_pipeline();

    // A busy machine may hold an election in between, and the pipeline is then sent again.
    let had_no_election =
        |answers: &String| !answers.contains("-UNKNOWN") && !answers.contains("-CLUSTER");
    for server in 0..3 {
        let answers =
            wait_for("answers", || Some(servers.redis(server, &commands)).filter(had_no_election));
        assert_eq!(answers, expected);
    }
}

/// Each kind of command would otherwise search for a leader in turn, and the later ones might find
/// one. A library that sends the whole pipeline again would then execute those twice.
#[test]
fn a_refusal_applies_to_the_rest_of_a_pipeline() {
    let servers = Servers::start(2);
    servers.signal(1, "KILL");
    wait_until("no leader", || servers.redis(0, "INCR n").starts_with("-CLUSTERDOWN"));

    let began = labrt::now();
    let answers = servers.redis(0, &"INCR n\r\nGET n\r\nMULTI\r\nINCR n\r\nEXEC\r\n".repeat(4));

    let kinds: Vec<&str> = answers.lines().filter_map(|line| line.split(' ').next()).collect();
    let refused = "-CLUSTERDOWN";
    assert_eq!(kinds, [refused, refused, "+OK", "+QUEUED", refused].repeat(4));
    assert!(began.elapsed().as_secs() < 18, "12 searches take 36 s, and one takes 3 s");
}

/// EXEC ends a watch, so a library that sent MULTI and EXEC again would overwrite a changed key.
#[test]
fn a_refused_transaction_with_a_watch_invites_no_retry() {
    let servers = Servers::start(2);
    let mut writer = connect_and_watch(&servers);
    let mut reader = connect_and_watch(&servers);
    let mut already_refused = connect_and_watch(&servers);
    servers.signal(1, "KILL");
    wait_until("no leader", || servers.metrics(0).contains("leader_id 0"));

    // Without a leader, send a transaction that writes, one that reads, and one that follows a
    // refused command.
    send_and_quit(&mut writer, &["MULTI", "INCR n", "EXEC"]);
    send_and_quit(&mut reader, &["MULTI", "GET n", "EXEC"]);
    send_and_quit(&mut already_refused, &["GET n", "MULTI", "INCR n", "EXEC"]);

    // If the WATCH itself is refused, the transaction is aborted.
    let answers = servers.redis(0, "WATCH n\r\nMULTI\r\nINCR n\r\nEXEC");
    assert!(answers.contains("+QUEUED\r\n-EXECABORT nothing took effect"), "{answers}");

    // The others get nil, as for a changed key, which makes a client begin again with WATCH.
    for stream in [writer, reader, already_refused] {
        let answers = until_closed(stream);
        assert!(answers.ends_with("+QUEUED\r\n*-1\r\n+OK\r\n"), "{answers}");
    }
}

/// The leader filters and sorts, and the other server gets only the result.
#[test]
fn every_server_filters_and_sorts_a_large_range() {
    const DESCEND: u8 = 2;
    let servers = Servers::start(2);
    // 9 MB are more than one reply may have.
    servers.fill(9, 1_000_000);

    let last =
        json!({ "key": base64("0"), "range_end": base64("9"), "sort_order": DESCEND, "limit": 1 });
    for address in &servers.addresses {
        let timeout = std::time::Duration::from_secs(10);
        let mut client = kvd::client::Client::new(vec![address.clone()], timeout);
        let answer = wait_for("an answer", || client.call("/v3/kv/range", &last).ok());
        assert_eq!(bytes(&answer["kvs"][0]["key"]), b"8");
    }
}

#[test]
fn a_connection_outlives_the_leader() {
    let servers = Servers::start(3);
    let leader = servers.wait_for_leader();
    let follower = (leader + 1) % 3;
    wait_until("all servers in the slots", || servers_in_slots(&servers, follower) == [0, 1, 2]);

    let mut stream = servers.send(follower, "");
    let mut answers = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut increment = || {
        stream.write_all(b"INCR n\r\n").unwrap();
        let answer = answers.next().unwrap().unwrap();
        let count = answer.strip_prefix(':')?; // anything but a number is an error
        Some(count.parse::<u64>().unwrap())
    };
    let before = wait_for("a write", &mut increment);
    servers.signal(leader, "KILL");
    assert!(wait_for("a write with the next leader", &mut increment) > before);

    // Cluster clients are told that the old leader is gone.
    let alive: Vec<usize> = (0..3).filter(|server| *server != leader).collect();
    wait_until("slots without the dead server", || servers_in_slots(&servers, follower) == alive);
    assert!(servers.redis(follower, "CLUSTER NODES").contains("slave,fail"));
}

/// A follower takes a large value from its own store if it can. But it learns of a commit later
/// than the writer does, so right after a write it still has the previous value.
#[test]
fn a_follower_returns_the_latest_large_value() {
    let servers = Servers::start(3);
    let leader = servers.wait_for_leader();
    let follower = (leader + 1) % 3;

    for round in 0..10 {
        let value = round.to_string().repeat(100_000);
        let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}", value.len());
        wait_until("a write", || servers.redis(leader, &set) == "+OK\r\n");

        let get = || Some(servers.redis(follower, "GET k")).filter(|text| !text.starts_with('-'));
        let expected = format!("${}\r\n{value}\r\n", value.len());
        assert!(wait_for("a read", get) == expected, "round {round}");
    }
}
