//! Just enough of an HTTP client to read a server's status pages.

use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::wait_for_ok;

/// Waits until `/readyz` at this address reports that the server can vote and reaches a leader.
#[track_caller]
pub fn wait_until_ready(address: impl ToSocketAddrs + Display, timeout: Duration) {
    wait_for_ok(&format!("{address}/readyz"), timeout, || match get(&address, "/readyz") {
        Some(response) if response.starts_with("HTTP/1.1 200") => Ok(()),
        response => Err(format!("the response is {response:?}")),
    });
}

/// The response to an HTTP GET, with its headers. `None` if the connection fails, or if the server
/// is silent for 10 s.
pub fn get(address: impl ToSocketAddrs, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;

    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}
