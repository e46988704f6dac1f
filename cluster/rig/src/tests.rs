use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use crate::servers::ATTEMPTS;
use crate::{Folder, Ports, Process, Servers, succeeds, text, this_test, wait_for_ok};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The `main` function of a server that listens until its standard input is closed.
#[test]
fn as_a_server() {
    let Ok(address) = std::env::var("RIG_ADDRESS") else { return };
    let listener = TcpListener::bind(address).unwrap();
    println!("a server listens at {}", listener.local_addr().unwrap());
    std::io::stdin().lines().for_each(drop);
}

fn spawn(servers: &Servers, id: usize) {
    let address = servers.addresses[id].to_string();
    servers.spawn(id, this_test("tests::as_a_server").env("RIG_ADDRESS", address));
}

/// A process that another test is just forking may still hold the socket that has probed the port.
fn take_port(servers: &Servers, id: usize) -> TcpListener {
    wait_for_ok("the port", TIMEOUT, || TcpListener::bind(servers.addresses[id]))
}

#[test]
fn reserved_and_taken_ports_are_skipped() {
    let (reserved, taken) = (Ports::reserve(1), TcpListener::bind("127.0.0.1:0").unwrap());
    for address in [reserved[0], taken.local_addr().unwrap()] {
        assert!(Ports::first_free([address.port()].into_iter(), 1).is_none(), "{address}");
        let found = Ports::first_free([address.port()].into_iter().chain(22_000..30_000), 2);
        assert!(!found.unwrap().contains(&address));
    }
}

#[test]
fn servers_start_over_if_a_port_is_taken_after_its_reservation() {
    let mut taken = Vec::new();
    let servers = Servers::start("rig", TIMEOUT, |servers| {
        if taken.is_empty() {
            taken.push(take_port(servers, 2));
        }
        (1..=2).for_each(|id| spawn(servers, id));
    });
    assert_ne!(servers.addresses[2], taken[0].local_addr().unwrap());
    assert!(servers.is_running(1) && servers.is_running(2));
}

#[test]
fn servers_start_over_only_a_few_times() {
    let mut taken = Vec::new();
    let launch = |servers: &Servers| {
        taken.push(take_port(servers, 1));
        spawn(servers, 1);
    };
    let start = std::panic::AssertUnwindSafe(|| Servers::start("rig", TIMEOUT, launch));
    assert!(std::panic::catch_unwind(start).is_err());
    assert_eq!(taken.len(), ATTEMPTS);
}

#[test]
fn signals_arrive_and_nothing_is_left_behind() {
    let servers = Servers::start("rig", TIMEOUT, |it| (1..=2).for_each(|id| spawn(it, id)));
    servers.signal(1, "TERM");
    assert_eq!(servers.exit_code(1), None);
    servers.signal(2, "STOP");
    let (folder, id) = (servers.folder.to_owned(), servers.process(2).child.id().to_string());
    drop(servers);
    let exists = Command::new("kill").args(["-0", &id]).output().unwrap().status.success();
    assert!(!exists && !folder.exists());
}

/// The `main` function of a failing test, whose server writes 30 lines instead of starting.
#[test]
fn as_a_failing_test() {
    let Ok(script) = std::env::var("RIG_SCRIPT") else { return };
    Servers::start("rig", TIMEOUT, |it| it.spawn(1, Command::new("sh").args(["-c", &script])));
}

#[test]
fn a_failing_test_keeps_its_folder_and_shows_the_end_of_the_logs() {
    let temporary = Folder::new("rig");
    let mut test = this_test("tests::as_a_failing_test");
    let said =
        text(&test.env("RIG_SCRIPT", "seq 30 >&2").env("TMPDIR", &*temporary).output().unwrap());
    assert!(said.contains("server 1 does not start"), "{said}");
    assert!(said.contains("1.log\n11\n12\n") && said.contains("\n30\n"), "{said}");
    assert_eq!(succeeds(Command::new("ls").arg(&*temporary)).lines().count(), 1);
}

#[test]
#[should_panic(expected = "a leader: after 50ms, no answer")]
fn waits_time_out() {
    let (silent, timeout) = (Process::spawn(&mut Command::new("cat")), Duration::from_millis(50));
    wait_for_ok("a leader", timeout, || silent.line_with("", timeout).ok_or("no answer"));
}
