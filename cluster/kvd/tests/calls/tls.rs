//! A server with TLS and a token: what each kind of client may do, and how connections end.

use std::assert_matches;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use daemon::certs;
use kvd::client::{Client, Credentials, Error, base64};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::http2;
use crate::servers::{Servers, TIMEOUT, wait_for};

const TOKEN: &str = "a-token-for-the-applications";

/// The position of the monitoring port among the rig's addresses.
const METRICS: usize = 2;

type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// A cluster of one server, and both ways to authenticate there.
struct Secured {
    servers: Servers,
    certificate: Credentials,
    token: Credentials,
}

impl Secured {
    fn start() -> Secured {
        let servers = Servers::start_with(1, |rig| {
            let members = rig.members(1..=1).parse().unwrap();
            certs::create(&rig.folder.join("certs"), &members, 1).unwrap();
            std::fs::write(rig.folder.join("token"), TOKEN).unwrap();
            let metrics = rig.addresses[METRICS].to_string();
            let options = ["--tls", "certs", "--token-file", "token", "--metrics", &metrics];
            options.map(str::to_owned).to_vec()
        });
        let certs = servers.rig.folder.join("certs");
        let certificate = Credentials::load(&certs, None).unwrap();
        let token = Credentials::load(&certs, Some(&servers.rig.folder.join("token"))).unwrap();

        let server = Secured { servers, certificate, token };
        let put = json!({ "key": base64("k"), "value": base64("v") });
        wait_for("a leader", || server.call(&server.token, "/v3/kv/put", &put).ok());
        server
    }

    fn call(&self, credentials: &Credentials, path: &str, body: &Value) -> Result<Value, Error> {
        let client = Client::new(self.servers.addresses.clone(), TIMEOUT);
        client.with_credentials(Some(credentials.clone())).call(path, body)
    }

    fn connect(&self, config: Arc<ClientConfig>) -> TlsStream {
        let tcp = TcpStream::connect(&self.servers.addresses[0]).unwrap();
        tcp.set_read_timeout(Some(TIMEOUT)).unwrap();
        let name = ServerName::from(tcp.peer_addr().unwrap().ip());
        StreamOwned::new(ClientConnection::new(config, name).unwrap(), tcp)
    }

    /// Makes a gRPC call with an empty message, and returns its status code.
    fn grpc_code(&self, credentials: &Credentials, method: &str) -> grpc::Code {
        let mut config = ClientConfig::clone(&credentials.tls);
        config.alpn_protocols = vec![grpc::PROTOCOL.to_vec()];
        let mut stream = self.connect(Arc::new(config));
        stream.write_all(&http2::call_with_token(method, credentials.token.as_deref())).unwrap();
        http2::read_code(stream)
    }
}

// ---- Permissions ----

/// The changes name no existing member or address, so they fail even if they are permitted.
#[test]
fn the_token_changes_no_members_over_http() {
    let server = Secured::start();
    for version in ["v3", "v3beta"] {
        for change in ["add", "remove", "update", "promote"] {
            let path = format!("/{version}/cluster/member/{change}");
            let error = |credentials| server.call(credentials, &path, &json!({})).unwrap_err();

            let refusal = error(&server.token);
            assert_matches!(refusal, Error::Rejected(_), "{path}");
            assert!(refusal.to_string().contains("the token does not permit"), "{path}: {refusal}");
            assert!(error(&server.certificate).to_string().contains("etcdserver: "), "{path}");
        }
    }

    for path in ["/v3/cluster/member/list", "/v3/maintenance/status", "/v3/maintenance/alarm"] {
        server.call(&server.token, path, &json!({})).unwrap();
    }
}

#[test]
fn the_token_changes_no_members_and_takes_no_backup_over_grpc() {
    let server = Secured::start();
    for (method, code_if_permitted) in [
        ("Cluster/MemberAdd", grpc::Code::InvalidArgument),
        ("Cluster/MemberUpdate", grpc::Code::InvalidArgument),
        ("Cluster/MemberRemove", grpc::Code::NotFound),
        ("Cluster/MemberPromote", grpc::Code::NotFound),
        ("Maintenance/Snapshot", grpc::Code::Ok),
    ] {
        assert_eq!(server.grpc_code(&server.token, method), grpc::Code::PermissionDenied);
        assert_eq!(server.grpc_code(&server.certificate, method), code_if_permitted, "{method}");
    }

    for method in ["Cluster/MemberList", "Maintenance/Status", "KV/Txn"] {
        assert_eq!(server.grpc_code(&server.token, method), grpc::Code::Ok, "{method}");
    }
}

/// A browser offers its certificate on behalf of any page.
#[test]
fn a_web_page_needs_the_token() {
    let server = Secured::start();
    let authorization = format!("Authorization: {TOKEN}");
    for (headers, status) in [
        ("Host: kv.example".to_owned(), "200"),
        ("Origin: https://page.example".to_owned(), "403"),
        (format!("Origin: https://page.example\r\n{authorization}"), "200"),
    ] {
        let mut stream = server.connect(Arc::clone(&server.certificate.tls));
        write!(stream, "POST /v3/kv/txn HTTP/1.0\r\n{headers}\r\n\r\n").unwrap();
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{headers}: {response}");
    }
}

#[test]
fn a_web_page_reads_no_metrics() {
    let server = Secured::start();
    for (host, status) in [("localhost", "200"), ("page.example", "403")] {
        let mut stream = TcpStream::connect(server.servers.rig.addresses[METRICS]).unwrap();
        write!(stream, "GET /metrics HTTP/1.0\r\nHost: {host}\r\n\r\n").unwrap();
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {response}");
    }
}

// ---- The end of a connection ----
//
// Without `close_notify`, rustls reports the end of the stream as an error.

#[test]
fn the_server_answers_a_closing_client_with_close_notify() {
    let server = Secured::start();
    let closings: [fn(&mut TlsStream); 2] = [
        |stream| stream.conn.send_close_notify(),
        |stream| stream.sock.shutdown(std::net::Shutdown::Write).unwrap(),
    ];
    for close in closings {
        let mut stream = server.connect(Arc::clone(&server.certificate.tls));
        stream.write_all(b"GET k\r\n").unwrap();
        stream.flush().unwrap();
        close(&mut stream);
        assert_eq!(io::read_to_string(stream).unwrap(), "$1\r\nv\r\n");
    }
}

#[test]
fn a_server_that_stops_sends_close_notify() {
    let server = Secured::start();
    let mut stream = server.connect(Arc::clone(&server.certificate.tls));
    stream.write_all(b"PING\r\n").unwrap();
    stream.read_exact(&mut [0; b"+PONG\r\n".len()]).unwrap();

    server.servers.rig.signal(1, "TERM");
    assert_eq!(io::read_to_string(stream).unwrap(), "");
}

#[test]
fn the_client_of_kv_sends_close_notify() {
    let folder = rig::Folder::new("kvd-close");
    certs::create(&folder, &"1=127.0.0.1:0".parse().unwrap(), 1).unwrap();
    let config = certs::load(&folder, "server-1").unwrap().for_clients(b"http/1.1").unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();

    let server = labrt::spawn(move || {
        let (tcp, _) = listener.accept().unwrap();
        let mut stream = StreamOwned::new(rustls::ServerConnection::new(config).unwrap(), tcp);
        stream.read_exact(&mut [0]).unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").unwrap();
        io::read_to_string(stream)
    });
    let credentials = Credentials::load(&folder, None).unwrap();
    let mut client = Client::new(vec![address], TIMEOUT).with_credentials(Some(credentials));
    client.call("/v3/kv/range", &json!({})).unwrap();
    drop(client);
    server.join().unwrap().unwrap();
}
