//! The child processes that the rig's tests start.
//!
//! A child is this test program itself, told to run a single test. So the `main` function of each
//! child is marked `#[test]`, although it checks nothing. In an ordinary run of the tests, its
//! environment variable is not set, and it returns immediately.

use std::net::TcpListener;
use std::process::Command;

use super::TIMEOUT;
use crate::browser::Browser;
use crate::{Servers, this_test};

/// The environment variable that tells [`as_a_server`] where to listen.
const ADDRESS_VARIABLE: &str = "RIG_ADDRESS";

/// The environment variable with the shell script that [`as_a_failing_test`] runs as its server.
const SCRIPT_VARIABLE: &str = "RIG_SCRIPT";

/// The environment variable that tells [`as_a_test_of_pages`] to run.
const BROWSER_VARIABLE: &str = "RIG_BROWSER";

/// Starts server `id` at its reserved address.
pub(super) fn spawn_server(servers: &Servers, id: usize) {
    let address = servers.addresses[id].to_string();
    servers.spawn(id, this_test("tests::children::as_a_server").env(ADDRESS_VARIABLE, address));
}

/// The `main` function of a server that listens until its standard input is closed.
#[test]
fn as_a_server() {
    let Ok(address) = std::env::var(ADDRESS_VARIABLE) else { return };
    let listener = TcpListener::bind(address).unwrap();
    println!("a server listens at {}", listener.local_addr().unwrap());
    for _line in std::io::stdin().lines() {}
}

/// The command for a test that fails, because its server only runs the shell script `script`.
pub(super) fn failing_test(script: &str) -> Command {
    let mut command = this_test("tests::children::as_a_failing_test");
    command.env(SCRIPT_VARIABLE, script);
    command
}

/// The `main` function of a failing test, whose server runs a script instead of starting.
#[test]
fn as_a_failing_test() {
    let Ok(script) = std::env::var(SCRIPT_VARIABLE) else { return };
    Servers::start("rig", TIMEOUT, |servers| {
        servers.spawn(1, Command::new("sh").args(["-c", &script]))
    });
}

/// The command for a test program that exits with one idle browser and one in use.
pub(super) fn test_of_pages() -> Command {
    let mut command = this_test("tests::children::as_a_test_of_pages");
    command.env(BROWSER_VARIABLE, "yes");
    command
}

/// The `main` function of that program.
#[test]
fn as_a_test_of_pages() {
    if std::env::var_os(BROWSER_VARIABLE).is_none() {
        return;
    }
    let in_use = Browser::start().unwrap();
    drop(Browser::start().unwrap());
    println!("profiles: {}", super::browsers::profiles_of(std::process::id()));
    std::mem::forget(in_use);
}
