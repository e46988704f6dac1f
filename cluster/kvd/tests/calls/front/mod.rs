//! The protocols and the limits for clients, on a cluster of one server in this process. This file
//! has the fixture that the tests in its modules share.

mod busy_store;
mod client;
mod etcd;
mod http;
mod limits;
mod resp;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use kvd::config::Config;
use kvd::front::{Limits, Stopper};
use kvd::service::Service;

/// A server without a disk, which stops when it is dropped.
struct Server {
    address: SocketAddr,
    stopper: Stopper,
    service: Arc<Service>,
}

impl Server {
    /// Starts the server on a free port, and waits until it has elected itself.
    fn start(limits: Limits) -> Server {
        rig::raise_file_limit();

        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let server = daemon::config::Config {
            id: 1,
            members: BTreeMap::from([(1, any_port.to_string())]),
            name: "test".to_owned(),
            data: None,
            listen: vec![any_port],
            log_bytes: 1 << 20,
            tls: None,
            record: None,
        };
        let config = Config { server, metrics: None, access: None };

        let (front, service) = kvd::server::start(&config, limits).unwrap();
        let address = front.address().unwrap();
        let server = Server { address, stopper: front.stopper(), service };
        labrt::spawn(move || front.run().unwrap());
        while server.service.leader().is_none() {
            labrt::sleep(Duration::from_millis(10));
        }
        server
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        stream
    }

    /// Sends `request` on a new connection, and leaves the answer for the caller to read.
    fn send(&self, request: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = self.connect();
        stream.write_all(request.as_ref()).unwrap();
        stream
    }

    /// Sends `request` on a new connection. Returns everything that arrives until the server closes
    /// the connection.
    fn ask(&self, request: impl AsRef<[u8]>) -> String {
        let mut stream = self.connect();
        let _ = stream.write_all(request.as_ref()); // the server may close it before all is sent
        until_closed(&mut stream)
    }

    /// The number of open connections, including the one that sends this request.
    fn client_count(&self) -> usize {
        let mut stream = self.connect();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let count = answer.lines().find_map(|line| line.strip_prefix("kvd_clients "));
        count.and_then(|count| count.parse().ok()).expect("the number is there")
    }

    /// Whether a client is answered.
    fn serves(&self) -> bool {
        let mut stream = self.connect();
        let mut answer = [0; 5];
        stream.write_all(b"SET a 1\r\n").is_ok()
            && stream.read_exact(&mut answer).is_ok()
            && answer == *b"+OK\r\n"
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopper.stop();
    }
}

/// The data that arrives until the server closes the connection, which must happen within 10 s.
fn until_closed(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    if let Err(error) = stream.read_to_end(&mut answer) {
        let has_timed_out = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
        assert!(!has_timed_out, "the connection stays open after {} bytes", answer.len());
    }
    String::from_utf8_lossy_owned(answer)
}
