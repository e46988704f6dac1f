//! A server's memory stays bounded under many concurrent large requests, and under single requests
//! that would grow when they are decoded. Large values are sent without being copied.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use kvd::client::base64;
use kvd::store::MAX_VALUE_BYTES;
use serde_json::json;

use crate::http2::{self, KEY_TAG, field};
use crate::servers::{Servers, until_closed, wait_until};

/// The memory that a server may use: its budget of 128 MiB, one request beyond that, the store, the
/// log and the program itself.
const MAX_MIB: u64 = 256;

/// The number of reads over each protocol. Their answers together would have 1.6 GB.
const READS: usize = 200;

/// The tag of the protobuf field `range_end` in etcd's Range request.
const RANGE_END_TAG: u8 = 2;

/// The most memory that a process has had resident, which Linux calls its high-water mark.
fn peak_resident_mib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();
    peak_kib / 1024
}

/// Checks the peak of each server's resident memory.
fn assert_little_memory(servers: &Servers) {
    for server in 0..servers.addresses.len() {
        let peak = peak_resident_mib(servers.rig.process(server + 1).child.id());
        println!("server {server} has used {peak} MiB");
        assert!(peak < MAX_MIB);
    }
}

/// The memory that a process has got from the system so far, in bytes, according to its minor page
/// faults. A server returns each large buffer at once, so this counts every one that it has filled.
fn fresh_bytes(pid: u32) -> usize {
    const MINOR_FAULTS_FIELD: usize = 9;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let faults: usize = stat.split(' ').nth(MINOR_FAULTS_FIELD).unwrap().parse().unwrap();

    let page_size = Command::new("getconf").arg("PAGESIZE").output().unwrap();
    faults * rig::text(&page_size).trim().parse::<usize>().unwrap()
}

fn post(path: &str, body: &str) -> String {
    format!("POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Checks that the answer on each stream has one of the `allowed` beginnings, of 12 bytes each.
#[track_caller]
fn assert_answers_begin_with(streams: &mut [TcpStream], allowed: &[&str]) {
    let answers: Vec<String> = streams.iter_mut().map(read_beginning).collect();
    assert!(answers.iter().all(|answer| allowed.contains(&answer.as_str())), "{answers:?}");
}

/// Reads as much of an answer as shows whether it is a result or a refusal.
fn read_beginning(stream: &mut TcpStream) -> String {
    let mut bytes = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Over each of three protocols, clients request a store of 8 MB 200 times and never read the
/// answers. RESP and gRPC go to the leader, and JSON goes to the other server.
#[test]
fn large_reads_are_answered_or_refused() {
    rig::in_own_process(|| {
        let servers = Servers::start(2);
        servers.fill(8, 1_000_000);
        let leader = servers.wait_for_leader();
        let follower = 1 - leader;

        let json_range = json!({ "key": base64("0"), "range_end": base64("8") }).to_string();
        let grpc_range = [field(KEY_TAG, b"0"), field(RANGE_END_TAG, b"8")].concat();
        let send_many =
            |server, request: &str| (0..READS).map(|_| servers.send(server, request)).collect();
        let mut redis: Vec<TcpStream> = send_many(leader, "MGET 0 1 2 3 4 5 6 7\r\n");
        let mut http: Vec<TcpStream> = send_many(follower, &post("/v3/kv/range", &json_range));
        let grpc = servers.send(leader, http2::calls("KV/Range", &grpc_range, READS as u32));

        // Every read gets the beginning of its answer, or a refusal.
        assert_eq!(http2::read_answers(grpc.try_clone().unwrap(), READS).len(), READS);
        let list_of_values = "*8\r\n$1000000";
        assert_answers_begin_with(&mut redis, &[list_of_values, "-TRYAGAIN kv", "-CLUSTERDOWN"]);
        assert_answers_begin_with(&mut http, &["HTTP/1.1 200", "HTTP/1.1 503"]);

        // `wait_for_leader` has written the key `ready`.
        assert!(servers.version("ready") > 0, "small reads must still work");
        assert_little_memory(&servers);

        // Closing the connections frees the memory.
        drop((redis, http, grpc));
        wait_until("a large answer", || {
            servers.redis(leader, "MGET 0 1 2 3 4 5 6 7").len() > 8_000_000
        });
    });
}

#[test]
fn a_request_beyond_a_limit_is_refused_before_it_is_decoded() {
    let servers = Servers::start(1);

    // So many steps keep the request just below the limit of 16 MiB.
    let steps = vec![r#"{"request_range":{"key":"YQ=="}}"#; 480_000].join(",");
    let txn = post("/v3/kv/txn", &format!(r#"{{"success":[{steps}]}}"#));
    let answer = until_closed(servers.send(0, txn));
    assert!(answer.contains("too many operations in txn request"), "{answer}");

    // Send only the prefix of a 4 GB message: a zero for "not compressed", and a big-endian length.
    let prefix = [0, 0xff, 0, 0, 0];
    let long = servers.send(0, http2::calls_with_prefix("KV/Put", &prefix, 1));
    assert_eq!(http2::read_answers(long, 1), [http2::Answer::Error]);
    assert_little_memory(&servers);
}

/// Reads the key `0` from the server with this index, and returns the size of the answer.
type Get = fn(&Servers, usize) -> usize;

const GETS: [(&str, Get); 3] =
    [("JSON", get_over_json), ("gRPC", get_over_grpc), ("RESP", get_over_resp)];

fn get_over_json(servers: &Servers, server: usize) -> usize {
    let range = json!({ "key": base64("0") }).to_string();
    until_closed(servers.send(server, post("/v3/kv/range", &range))).len()
}

fn get_over_grpc(servers: &Servers, server: usize) -> usize {
    let mut stream = servers.send(server, http2::calls("KV/Range", &field(KEY_TAG, b"0"), 1));
    stream.write_all(&http2::open_windows(http2::WIDE_WINDOW, 1)).unwrap();
    http2::read_sizes(stream, 1)[0]
}

fn get_over_resp(servers: &Servers, server: usize) -> usize {
    servers.redis(server, "GET 0").len()
}

fn get_as_range(servers: &Servers, server: usize) -> usize {
    let range = json!({ "key": base64("0"), "range_end": base64("1") }).to_string();
    until_closed(servers.send(server, post("/v3/kv/range", &range))).len()
}

/// How many whole copies of the largest value a server makes for one `get`, on average.
fn copies_per_get(servers: &Servers, server: usize, get: Get) -> usize {
    const REPETITIONS: usize = 20;
    let pid = servers.rig.process(server + 1).child.id();
    let get_value = || wait_until("the value", || get(servers, server) > MAX_VALUE_BYTES);

    get_value(); // the first call also loads code
    let before = fresh_bytes(pid);
    for _ in 0..REPETITIONS {
        get_value();
    }
    (fresh_bytes(pid) - before) / REPETITIONS / MAX_VALUE_BYTES
}

#[test]
fn a_large_value_is_not_copied_into_its_answer() {
    let servers = Servers::start(2);
    servers.fill(1, MAX_VALUE_BYTES);
    let leader = servers.wait_for_leader();
    let follower = 1 - leader;

    for (protocol, get) in GETS {
        assert_eq!(copies_per_get(&servers, leader, get), 0, "{protocol}");
        assert_eq!(copies_per_get(&servers, follower, get), 0, "{protocol}");
    }

    // A follower fetches a range, so it has the leader's message and the value that it decodes.
    assert_eq!(copies_per_get(&servers, leader, get_as_range), 0);
    assert!(copies_per_get(&servers, follower, get_as_range) <= 2);
}
