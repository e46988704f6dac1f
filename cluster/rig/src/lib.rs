//! What the tests with real processes share: ports, folders, servers, links and a browser.
//!
//! Start with `Servers`, which combines the other parts. Every process is killed when its value is
//! dropped, and every wait has a timeout. A function that cannot do its job panics, and the failing
//! test then keeps its folder and prints the end of each log in it.

#![doc(hidden)]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "processes cannot be simulated, and the tests of pages should not have to build labrt"
)]

pub mod browser;
mod folder;
mod ports;
mod process;
mod proxy;
mod servers;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

pub use folder::Folder;
pub use ports::Ports;
pub use process::{Process, is_installed, succeeds, text, this_test};
pub use proxy::{Conditions, Proxy};
pub use servers::Servers;

/// Repeats `attempt` every 20 ms until it succeeds. Panics with its last error after `timeout`.
#[track_caller]
pub fn wait_for_ok<T, E: Display>(
    what: &str,
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(found) => return found,
            Err(last) => assert!(began.elapsed() < timeout, "{what}: after {timeout:?}, {last}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Like `wait_for_ok`, until `poll` returns a value.
#[track_caller]
pub fn wait_for<T>(what: &str, timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> T {
    wait_for_ok(what, timeout, || poll().ok_or("the wait timed out"))
}

/// Like `wait_for_ok`, until `holds` returns true.
#[track_caller]
pub fn wait_until(what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) {
    wait_for(what, timeout, || holds().then_some(()));
}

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
