//! Tests of the rig itself: ports, retries, clean-up, and the report of a failure.

mod browsers;
mod children;
mod paths;

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use crate::ports::RANGE;
use crate::servers::ATTEMPTS;
use crate::{Folder, Ports, Process, Servers, succeeds, text, wait_for_ok};
use children::{failing_test, spawn_server};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Occupies the port of server `id`, as another program might. This retries, because a process that
/// another test is just forking may still hold the socket that has probed the port.
fn take_port(servers: &Servers, id: usize) -> TcpListener {
    wait_for_ok("the port", TIMEOUT, || TcpListener::bind(servers.addresses[id]))
}

#[test]
fn reserved_and_taken_ports_are_skipped() {
    let reserved = Ports::reserve(1);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();

    for address in [reserved[0], taken.local_addr().unwrap()] {
        assert!(Ports::first_free([address.port()].into_iter(), 1).is_none(), "{address}");
        let found = Ports::first_free([address.port()].into_iter().chain(RANGE), 2);
        assert!(!found.unwrap().contains(&address));
    }
}

#[test]
fn servers_start_over_if_a_port_is_taken_after_its_reservation() {
    let mut taken = Vec::new();
    let servers = Servers::start("rig", TIMEOUT, |servers| {
        // Only the first attempt finds a port taken.
        if taken.is_empty() {
            taken.push(take_port(servers, 2));
        }
        for id in 1..=2 {
            spawn_server(servers, id);
        }
    });

    assert_ne!(servers.addresses[2], taken[0].local_addr().unwrap());
    assert!(servers.is_running(1));
    assert!(servers.is_running(2));
}

#[test]
fn servers_start_over_only_a_few_times() {
    let mut taken = Vec::new();
    let launch = |servers: &Servers| {
        taken.push(take_port(servers, 1));
        spawn_server(servers, 1);
    };

    let start = std::panic::AssertUnwindSafe(|| Servers::start("rig", TIMEOUT, launch));
    assert!(std::panic::catch_unwind(start).is_err());
    assert_eq!(taken.len(), ATTEMPTS);
}

#[test]
fn signals_arrive_and_nothing_is_left_behind() {
    let servers = Servers::start("rig", TIMEOUT, |servers| {
        spawn_server(servers, 1);
        spawn_server(servers, 2);
    });

    servers.signal(1, "TERM");
    assert_eq!(servers.exit_code(1), None, "a process that a signal has killed has no exit code");

    // Even a suspended server is killed when the rig is dropped.
    servers.signal(2, "STOP");
    let folder = servers.folder.to_owned();
    let id = servers.process(2).child.id().to_string();
    drop(servers);

    // Signal 0 only asks whether the process exists.
    let exists = crate::kill("0", id).output().unwrap().status.success();
    assert!(!exists, "the suspended server has survived");
    assert!(!folder.exists(), "the folder was left behind");
}

#[test]
fn a_failing_test_keeps_its_folder_and_shows_the_end_of_the_logs() {
    let temporary = Folder::new("rig");
    let mut test = failing_test("seq 30 >&2");
    test.env("TMPDIR", &*temporary);
    let output = text(&test.output().unwrap());
    assert!(output.contains("server 1 does not start"), "{output}");

    // The log has the numbers from 1 to 30, so its last 20 lines begin with 11.
    assert!(output.contains("1.log\n11\n12\n"), "{output}");
    assert!(output.contains("\n30\n"), "{output}");

    let kept_folders = succeeds(Command::new("ls").arg(&*temporary));
    assert_eq!(kept_folders.lines().count(), 1);
}

#[test]
#[should_panic(expected = "a leader: after 50ms, no answer")]
fn waits_time_out() {
    // Without input, `cat` prints nothing.
    let silent = Process::spawn(&mut Command::new("cat"));
    let timeout = Duration::from_millis(50);
    wait_for_ok("a leader", timeout, || silent.line_with("", timeout).ok_or("no answer"));
}
