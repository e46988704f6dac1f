//! The client protocols of kvd, with requests that are sent while large answers are arriving.
//!
//! The key `l` has a large value, which each protocol reads repeatedly while it writes a medium one
//! to `m`. A follower has 4.5 s to pass a value on, so large writes and parallel reads go to the
//! leader, and everything else to a follower.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use kvd::client::{Credentials, base64};
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use super::{PAUSE, Setting, Site, TIMEOUT, retry_while_unsettled};
use crate::http2::{self, KEY_TAG, VALUE_TAG, field};
use crate::servers::{etcdctl, printed};

/// So many answers of 1 MiB are more than the buffers of a socket hold.
const ANSWERS: usize = 7;

/// A connection with or without TLS.
trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Connects to a server. `protocol` is what a client with TLS offers by ALPN. Redis has none.
fn connect(site: &Site, id: usize, protocol: Option<&str>) -> Box<dyn Stream> {
    let mut tcp = TcpStream::connect(site.address(id)).unwrap();
    tcp.set_read_timeout(Some(TIMEOUT)).unwrap();
    if !site.setting.has_tls {
        return Box::new(tcp);
    }
    let credentials = Credentials::load(&site.rig.folder.join("certs"), None).unwrap();
    let mut config = Arc::unwrap_or_clone(credentials.tls);
    config.alpn_protocols = protocol.into_iter().map(Into::into).collect();
    let mut tls = ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
    tls.complete_io(&mut tcp).unwrap();
    Box::new(StreamOwned::new(tls, tcp))
}

/// Sends `first`, and `later` once the answers have begun to arrive.
fn send_overlapping(stream: Box<dyn Stream>, first: &[u8], later: &[u8]) -> impl Read + use<> {
    let mut stream = BufReader::new(stream);
    stream.get_mut().write_all(first).unwrap();
    stream.fill_buf().unwrap();
    labrt::sleep(PAUSE / 4);
    stream.get_mut().write_all(later).unwrap();
    stream
}

/// [`send_overlapping`] for text. Returns all that arrives until the connection closes.
fn exchange(stream: Box<dyn Stream>, first: &str, later: &str) -> String {
    std::io::read_to_string(send_overlapping(stream, first.as_bytes(), later.as_bytes())).unwrap()
}

/// Redis' command SET, as libraries encode it.
fn set_command(key: char, value: &str) -> String {
    format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n${}\r\n{value}\r\n", value.len())
}

/// A request to the JSON gateway, with `connection` as the header of that name.
fn post(call: &str, connection: &str, body: &Value) -> String {
    let head = format!("POST /v3/kv/{call} HTTP/1.1\r\nHost: kvd");
    let body = body.to_string();
    format!("{head}\r\nConnection: {connection}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// Checks each protocol against one cluster, while another connection stays idle.
pub fn check_all(setting: Setting) {
    let site = &Site::start("kvd", setting);
    let idle = connect(site, 1, None);
    let began = labrt::now();
    let large = "L".repeat(1 << 20);
    let medium = "m".repeat(100_000);
    let stored = retry_while_unsettled(|| {
        exchange(connect(site, site.wait_for_leader(), None), &set_command('l', &large), "QUIT\r\n")
    });
    assert_eq!(stored, "+OK\r\n+OK\r\n");

    check_redis(site, &large, &medium);
    check_http(site, &large, &medium);
    check_grpc(site, &large, &medium);
    if rig::is_installed("etcdctl") {
        check_etcdctl(site, &large);
    }

    // With TLS, the server must not mistake a client that is silent after the handshake for a slow
    // one. Only the settings that take long anyway wait for that.
    if !site.setting.for_clients.delay.is_zero() {
        let slow_client_deadline = began + kvd::front::Limits::default().patience;
        labrt::sleep(slow_client_deadline + PAUSE - labrt::now());
    }
    assert_eq!(exchange(idle, "PING\r\n", "QUIT\r\n"), "+PONG\r\n+OK\r\n");
}

fn check_redis(site: &Site, large: &str, medium: &str) {
    let gets = "GET l\r\n".repeat(ANSWERS);
    let later = set_command('m', medium) + "STRLEN m\r\nQUIT\r\n";
    let answers = retry_while_unsettled(|| {
        exchange(connect(site, site.wait_for_follower(), None), &gets, &later)
    });

    let values = format!("${}\r\n{large}\r\n", large.len()).repeat(ANSWERS);
    let expected = values + "+OK\r\n:100000\r\n+OK\r\n";
    // `assert_eq!` would print megabytes, so the message leaves the large values out.
    assert!(answers == expected, "Redis: {}", answers.replace('L', ""));
}

fn check_http(site: &Site, large: &str, medium: &str) {
    let range = |connection| post("range", connection, &json!({ "key": base64("l") }));
    let put = post("put", "keep-alive", &json!({ "key": base64("m"), "value": base64(medium) }));
    // The put and the last range bring the number of requests up to `ANSWERS`.
    let ranges = range("keep-alive").repeat(ANSWERS - 2);
    let later = put + &range("close");
    let answers = retry_while_unsettled(|| {
        exchange(connect(site, site.wait_for_follower(), Some("http/1.1")), &ranges, &later)
    });

    // All requests succeed, and all except the put return the large value.
    let answers = answers.replace(base64(large).as_str().unwrap(), "the value");
    assert_eq!(answers.matches("HTTP/1.1 200").count(), ANSWERS, "HTTP: {answers:.2000}");
    assert_eq!(answers.matches("the value").count(), ANSWERS - 1, "HTTP: {answers:.2000}");
    assert!(answers.ends_with('}'), "HTTP: {answers:.2000}");
}

fn check_grpc(site: &Site, large: &str, medium: &str) {
    let range_count = ANSWERS as u32;
    let mut ranges = http2::calls("KV/Range", &field(KEY_TAG, b"l"), range_count);
    ranges.extend(http2::open_windows(http2::WIDE_WINDOW, range_count));

    // The put must fit into one frame of 16 KiB.
    let message = [field(KEY_TAG, b"m"), field(VALUE_TAG, &medium.as_bytes()[..12_000])].concat();
    // A client's streams have the odd numbers, and each range has used one.
    let next_stream = 2 * range_count + 1;
    let put = http2::call("KV/Put", &http2::with_prefix(&message), next_stream);

    // A call that fails, as during an election, has no message. All calls are then repeated.
    let sizes = rig::wait_for("a calm cluster", TIMEOUT, || {
        let connection = connect(site, site.wait_for_leader(), Some("h2"));
        let sizes = http2::read_sizes(send_overlapping(connection, &ranges, &put), ANSWERS + 1);
        (!sizes.contains(&0)).then_some(sizes)
    });
    let large_answers = sizes.iter().filter(|&&size| size > large.len()).count();
    assert_eq!(large_answers, ANSWERS, "gRPC");
}

fn check_etcdctl(site: &Site, large: &str) {
    let put = || run_etcdctl(site, site.wait_for_leader(), &["put", "l2"], large);
    assert!(retry_while_unsettled(put).starts_with("OK"));

    let get = || run_etcdctl(site, site.wait_for_follower(), &["get", "l2"], "");
    assert!(retry_while_unsettled(get).contains(large));

    let file = site.rig.folder.join("backup").display().to_string();
    let save = || run_etcdctl(site, site.wait_for_follower(), &["snapshot", "save", &file], "");
    let saved = retry_while_unsettled(save);
    assert!(saved.contains("Snapshot saved"), "{saved}");
}

/// Runs `etcdctl` against server `id`, with TLS if the site has it, and returns all that it prints.
fn run_etcdctl(site: &Site, id: usize, words: &[&str], input: &str) -> String {
    let certs = site.rig.folder.join("certs").display().to_string();
    let ca = format!("--cacert={certs}/ca.pem");
    let cert = format!("--cert={certs}/client.pem");
    let key = format!("--key={certs}/client.key");
    let tls_options: &[&str] = if site.setting.has_tls { &[&ca, &cert, &key] } else { &[] };
    printed(etcdctl(&site.address(id), &[tls_options, words].concat(), input))
}
