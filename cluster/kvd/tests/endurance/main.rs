//! The memory of a server, compared with the size of its store.
//!
//! The test writes 300 MB and needs an optimised server, so `make test-all` leaves it to
//! `make test-endurance`. With `CLUSTER_STORE=600` it measures stores of 600 MB instead of 100.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use kvd::client::{Client, base64};
use kvd::store::ENTRY_BYTES;
use serde_json::json;

/// Memory that a server needs for everything but its store: its programs, and requests and messages
/// in flight.
const BASE_MEMORY_BYTES: u64 = 40_000_000;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Each key has eight digits.
const KEY_BYTES: u64 = 8;

struct Measurement {
    /// The size of the store, as the server reports it.
    store_bytes: u64,
    /// The most bytes that the server has had resident.
    peak_memory: u64,
}

/// Starts a server, fills its store to about `store_bytes` with values of `value_bytes`, and
/// measures it.
fn measure(store_bytes: u64, value_bytes: u64) -> Measurement {
    let servers = rig::Servers::start("kvd-memory", TIMEOUT, |servers| {
        let mut kvd = Command::new(rig::program("kvd"));
        // Scale the log with the store. The default is about a tenth of 600 MB.
        kvd.args(servers.options(1, 1)).args(["--log-bytes", &(store_bytes / 10).to_string()]);
        servers.spawn_founder(1, &mut kvd);
    });

    // The first write also waits for the election.
    let address = servers.addresses[1];
    let put = json!({ "key": base64("00000000"), "value": base64("") });
    Client::new(vec![address.to_string()], TIMEOUT).call("/v3/kv/put", &put).unwrap();
    fill(address, store_bytes, value_bytes);
    labrt::sleep(Duration::from_secs(1)); // for the last snapshot

    let peak_memory = peak_resident_bytes(servers.process(1).child.id());
    let metrics = rig::get(address, "/metrics").unwrap();
    Measurement { store_bytes: number_after(&metrics, "kvd_store_bytes "), peak_memory }
}

/// Reads a process's "high-water mark", which Linux reports in KiB.
fn peak_resident_bytes(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    1024 * number_after(&status, "VmHWM:")
}

/// Writes keys with Redis' protocol, in pipelines of at most 1 MB of values.
fn fill(address: SocketAddr, store_bytes: u64, value_bytes: u64) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut answers = BufReader::new(stream.try_clone().unwrap());
    let mut line = String::new();

    let batch = (1_000_000 / value_bytes).clamp(1, 1000);
    // The store counts a fixed overhead for each entry.
    let key_count = store_bytes / (KEY_BYTES + value_bytes + ENTRY_BYTES);
    for first in (0..key_count).step_by(batch as usize) {
        let commands: String =
            (first..first + batch).map(|key| set_command(key, value_bytes as usize)).collect();
        stream.write_all(commands.as_bytes()).unwrap();
        for _ in 0..batch {
            line.clear();
            answers.read_line(&mut line).unwrap();
            assert_eq!(line, "+OK\r\n");
        }
    }
}

/// A SET whose value repeats the key until it has this length.
fn set_command(key: u64, length: usize) -> String {
    let mut text = format!("{key:08}").repeat(length / KEY_BYTES as usize + 1);
    text.truncate(length);
    format!("*3\r\n$3\r\nSET\r\n${KEY_BYTES}\r\n{key:08}\r\n${length}\r\n{text}\r\n")
}

/// The number on the line of `text` that begins with `name`.
fn number_after(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.split_whitespace().next().unwrap().parse::<u64>().unwrap()
}

#[test]
fn memory_is_at_most_two_and_a_half_times_the_store() {
    let megabytes = std::env::var("CLUSTER_STORE").map_or(Ok(100), |text| text.parse::<u64>());
    let target_bytes = megabytes.expect("CLUSTER_STORE must be a number") * 1_000_000;
    for value_bytes in [20, 1000, 1_000_000] {
        let Measurement { store_bytes, peak_memory } = measure(target_bytes, value_bytes);
        let ratio = peak_memory as f64 / store_bytes as f64;
        println!(
            "values of {value_bytes} bytes: {store_bytes} bytes need {peak_memory}, \
             {ratio:.2} times as much"
        );
        assert!(peak_memory <= store_bytes * 5 / 2 + BASE_MEMORY_BYTES);
    }
}
