//! A running `lab play`, and an HTTP client for it that leaves the choice of headers to the test.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use rig::Process;
use serde_json::Value;

use super::lab_with_same_build;
use crate::this_binary;

/// This is long, because `lab play` may have to build the tests first.
const START_TIMEOUT: Duration = Duration::from_mins(30);

/// The process `lab play`, which ends when this value is dropped.
pub struct Server {
    _process: Process,
    /// The host and port of its page.
    pub address: String,
}

#[derive(Debug)]
pub struct Response {
    /// `None` if the server has closed the connection without an answer.
    pub status: Option<u16>,
    pub body: String,
}

impl Server {
    /// Starts `lab play` on a free port. Without arguments, it runs Raft.
    pub fn start(arguments: &[&str]) -> Server {
        Server::spawn(lab_with_same_build(&["play"]).args(arguments))
    }

    /// Starts this `lab play` command on a free port.
    pub fn spawn(play: &mut Command) -> Server {
        let process = Process::spawn(play.args(["--port", "0"]));
        let first_line = process.line_with("", START_TIMEOUT).expect("lab play starts");
        let address = first_line.strip_prefix("Open http://").and_then(|url| url.split('/').next());
        Server { address: address.expect("an address").to_owned(), _process: process }
    }

    /// Starts `lab play` on one of the tests in [`crate::misbehaving`].
    pub fn on_misbehaving(test: &str) -> Server {
        Server::start(&["--binary", &this_binary(), "--test", test])
    }

    /// The `Host` and `Origin` headers of a request from the server's own page.
    pub fn own_headers(&self) -> [String; 2] {
        [format!("Host: {}", self.address), format!("Origin: http://{}", self.address)]
    }

    /// Sends a schedule as the page does.
    pub fn post(&self, path: &str, schedule: &Value) -> Response {
        let [host, origin] = self.own_headers();
        self.request(&format!("POST {path}"), &[&host, &origin], &schedule.to_string())
    }

    /// Sends a request to a `route` such as `GET /`. Only `Content-Length` is added to `headers`.
    pub fn request(&self, route: &str, headers: &[&str], body: &str) -> Response {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let length = body.len();

        // The server may close the connection before it has read everything.
        let _ =
            write!(stream, "{route} HTTP/1.1\r\n{headers}Content-Length: {length}\r\n\r\n{body}");

        let mut answer = String::new();
        let _ = stream.read_to_string(&mut answer);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
        let status = head.split(' ').nth(1).map(|code| code.parse().unwrap());
        Response { status, body: body.to_owned() }
    }
}
