//! A cluster with certificates: permitted and rejected clients, with common tools.
//!
//! Every client must use TLS, and then present either a certificate from the cluster's authority or
//! the shared token. The cluster's directory has the former in `certs`, and the latter in `token`.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use daemon::certs;
use kvd::client::{Client, Credentials, Error, base64, bytes};
use serde_json::json;

use crate::processes::{Cluster, TOKEN};
use crate::protocols::{connect, run_if_installed};

fn client(cluster: &Cluster, server: usize, credentials: Option<Credentials>) -> Client {
    let address = cluster.address(server).to_string();
    Client::new(vec![address], Duration::from_secs(5)).with_credentials(credentials)
}

#[test]
fn clients_need_a_certificate_or_the_token() {
    let cluster = Cluster::start_secure(3);
    let leader = cluster.wait_for_leader();
    let certs = cluster.file("certs");
    let put = json!({ "key": base64("k"), "value": base64("v") });
    let range = json!({ "key": base64("k") });

    let certified = Credentials::load(&certs, None).unwrap();
    client(&cluster, leader, Some(certified)).call("/v3/kv/put", &put).unwrap();

    // The other server forwards the call to the leader, also over TLS.
    let token = cluster.file("token");
    let with_token = Credentials::load(&certs, Some(&token)).unwrap();
    let mut other = client(&cluster, (leader + 1) % 3, Some(with_token.clone()));
    let found = other.call("/v3/kv/range", &range).unwrap();
    assert_eq!(bytes(&found["kvs"][0]["value"]), b"v");

    let wrong_token = Credentials { token: Some("another-token-of-it".to_owned()), ..with_token };
    let advice = "connect with a certificate, or send the token";
    assert_refused(client(&cluster, leader, Some(wrong_token)), advice);
    assert_refused(client(&cluster, leader, Some(foreign_credentials(&cluster))), "UnknownCA");
    check_refusals_without_tls(&cluster, leader);
}

/// Checks that a write of this client is rejected for `reason`.
#[track_caller]
fn assert_refused(mut client: Client, reason: &str) {
    let outcome = client.call("/v3/kv/put", &json!({ "key": base64("k"), "value": base64("v") }));
    let Err(Error::Rejected(text)) = outcome else { panic!("{outcome:?}: {reason}") };
    assert!(text.contains(reason), "{text:?} instead of {reason:?}");
}

/// Credentials that trust this cluster, but whose certificate comes from another authority.
fn foreign_credentials(cluster: &Cluster) -> Credentials {
    let foreign = cluster.file("foreign");
    certs::create(&foreign, &"1=localhost:0".parse().unwrap(), 1).unwrap();
    std::fs::copy(cluster.file("certs/ca.pem"), foreign.join("ca.pem")).unwrap();
    Credentials::load(&foreign, None).unwrap()
}

/// A client without TLS must get the reason in its own protocol.
fn check_refusals_without_tls(cluster: &Cluster, leader: usize) {
    assert_refused(client(cluster, leader, None), "this port accepts TLS only");
    for (request, reason) in [
        ("PING\r\n", "-ERR this port accepts TLS only"),
        ("GET /livez HTTP/1.1\r\n\r\n", "this port accepts TLS only"),
    ] {
        let mut stream = connect(cluster.address(leader));
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains(reason), "{answer:?} instead of {reason:?}");
    }
}

/// The paths of the files that a client needs.
struct ClientFiles {
    ca: String,
    cert: String,
    key: String,
}

/// The output of a program, or `None` if it is not installed.
fn output_of(program: &str, words: &[&str]) -> Option<String> {
    Some(rig::text(&run_if_installed(program, words)?).trim().to_owned())
}

/// `redis-cli`, `curl` and `etcdctl` each get access with the certificate or the token, and are
/// refused if they have neither.
#[test]
fn tools_connect_with_tls() {
    let cluster = Cluster::start_secure(3);
    let address = cluster.address(cluster.wait_for_leader());
    let folder = cluster.file("certs");
    let path = |file: &str| folder.join(file).to_str().unwrap().to_owned();
    let files =
        ClientFiles { ca: path("ca.pem"), cert: path("client.pem"), key: path("client.key") };

    // Write the key that the tools read, because any of them may be missing.
    let certified = Credentials::load(&folder, None).unwrap();
    let put = json!({ "key": base64("a"), "value": base64("1") });
    client(&cluster, cluster.wait_for_leader(), Some(certified)).call("/v3/kv/put", &put).unwrap();

    // Python 3.13 and later verify certificates just as strictly.
    let strict =
        ["verify", "-x509_strict", "-CAfile", &files.ca, &path("server-1.pem"), &files.cert];
    if let Some(verdict) = output_of("openssl", &strict) {
        assert_eq!(verdict.matches(": OK").count(), 2, "{verdict}");
    }

    check_redis_cli(address, &files);
    check_curl(address, &files);
    check_etcdctl(address, &files);
}

fn check_redis_cli(address: SocketAddr, files: &ClientFiles) {
    let port = address.port().to_string();
    let options = ["-p", &port, "--tls", "--cacert", &files.ca];
    let redis = |words: &[&str]| output_of("redis-cli", &[&options, words].concat());

    let Some(set) = redis(&["--cert", &files.cert, "--key", &files.key, "set", "a", "1"]) else {
        return;
    };
    assert_eq!(set, "OK");
    assert_eq!(redis(&["--no-auth-warning", "-a", TOKEN, "get", "a"]).unwrap(), "1");
    let refused = redis(&["get", "a"]).unwrap();
    assert!(refused.contains("NOAUTH"), "{refused}");
}

fn check_curl(address: SocketAddr, files: &ClientFiles) {
    let url = format!("https://{address}/v3/kv/range");
    // In base64, the key `a` is `YQ==`, and its value `1` is `MQ==`.
    let options = ["-s", "--cacert", &files.ca, &url, "-d", r#"{"key": "YQ=="}"#];
    let curl = |words: &[&str]| output_of("curl", &[&options, words].concat());

    let Some(found) = curl(&["--cert", &files.cert, "--key", &files.key]) else { return };
    assert!(found.contains(r#""value":"MQ==""#), "{found}");
    let found = curl(&["-H", &format!("Authorization: Bearer {TOKEN}")]).unwrap();
    assert!(found.contains(r#""value":"MQ==""#), "{found}");
    let refused = curl(&[]).unwrap();
    assert!(refused.contains("certificate, or send the token"), "{refused}");
}

fn check_etcdctl(address: SocketAddr, files: &ClientFiles) {
    let endpoint = format!("https://{address}");
    let options = ["--endpoints", &endpoint, "--cacert", &files.ca];
    let etcdctl = |words: &[&str]| output_of("etcdctl", &[&options, words].concat());

    let Some(found) = etcdctl(&["--cert", &files.cert, "--key", &files.key, "get", "a"]) else {
        return;
    };
    assert_eq!(found, "a\n1");
    let user = format!("anybody:{TOKEN}");
    assert_eq!(etcdctl(&["--user", &user, "get", "a"]).unwrap(), "a\n1");
    let refused = etcdctl(&["get", "a"]).unwrap();
    assert!(refused.contains("certificate, or send the token"), "{refused}");
}
