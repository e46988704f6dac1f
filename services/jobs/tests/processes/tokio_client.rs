//! The tokio program of docs/services/clients.md, as a process, with three real servers.

#[path = "../../examples/tokio_client.rs"]
#[expect(dead_code, reason = "`as_a_process` takes the place of its `main`")]
mod example;

use std::fs::{self, File};
use std::sync::Arc;
use std::time::Duration;

use daemon::Client;
use jobs::machine::{Jobs, Query, Request};
use rig::{Process, Servers, succeeds};

use crate::{TIMEOUT, command, kill_all};

/// The number of jobs that one run of the example tries to add, all concurrently.
const JOBS: usize = 600;

/// The environment variable with the arguments of the example, one per line.
const ARGUMENTS: &str = "TOKIO_CLIENT_ARGUMENTS";

/// The `main` function of the example's process. `cargo test --test processes` builds no examples,
/// so the example is compiled into this program.
#[test]
fn as_a_process() {
    let Ok(arguments) = std::env::var(ARGUMENTS) else { return };
    example::run(&arguments.lines().map(str::to_owned).collect::<Vec<_>>()).unwrap();
}

fn certs(servers: &Servers) -> String {
    servers.folder.join("certs").display().to_string()
}

fn serve_all(servers: &Servers) {
    for id in 1..=3 {
        let options = servers.options(id, 3);
        servers.spawn_founder(id, command("serve").args(options).args(["--tls", &certs(servers)]));
    }
}

/// Starts the example, which tries to add 600 jobs with this timeout for each.
fn start_example(servers: &Servers, timeout: Duration) -> Process {
    let arguments = [servers.members(1..=3), certs(servers), timeout.as_secs().to_string()];
    let log = File::create(servers.folder.join("example.log")).unwrap();
    let mut example = rig::this_test("tokio_client::as_a_process");
    Process::spawn(example.env(ARGUMENTS, arguments.join("\n")).stderr(log))
}

/// Waits until the example exits, and returns its last line.
fn await_summary(mut example: Process) -> String {
    let line = example.line_with("jobs added", 2 * TIMEOUT).expect("the example reports");
    assert_eq!(example.exit_code(Duration::from_secs(10)), Some(0));
    // With one test thread, the test's name precedes the output on the same line.
    line.rsplit("... ").next().unwrap().to_owned()
}

/// Starts 600 calls, which tokio cancels. Returns when its runtime has shut down.
fn cancel_calls(client: &Arc<Client<Jobs>>) {
    let call = |client: Arc<Client<Jobs>>| async move {
        let call = client.call_async(Request::Put { body: "cancelled".to_owned() });
        tokio::time::timeout(Duration::from_millis(200), call).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let tasks: Vec<_> = (0..JOBS).map(|_| runtime.spawn(call(Arc::clone(client)))).collect();
    for task in tasks {
        assert!(runtime.block_on(task).unwrap().is_err(), "no server runs");
    }
}

/// While no server runs, calls with a short timeout must fail and say why.
fn check_example_gives_up(servers: &Servers) {
    assert_eq!(await_summary(start_example(servers, Duration::from_secs(1))), "0 jobs added");

    let errors = fs::read_to_string(servers.folder.join("example.log")).unwrap();
    assert_eq!(errors.matches("no server answered in time").count(), JOBS, "{errors}");
    assert!(errors.contains("; server 3: "), "the error says why: {errors}");
}

/// Starts the example while no server runs, and then the servers. Calls with a long timeout must
/// succeed, and must not need a thread each while they wait.
fn check_example_outlasts_outage(servers: &Servers) {
    let example = start_example(servers, TIMEOUT);
    labrt::sleep(Duration::from_millis(500)); // for its calls to begin
    // Only Linux has this list of a process's threads.
    if fs::exists("/proc/self/task").unwrap() {
        let threads = fs::read_dir(format!("/proc/{}/task", example.child.id())).unwrap().count();
        assert!(threads <= 16, "{JOBS} waiting calls need no threads, but there are {threads}");
    }

    serve_all(servers);
    assert_eq!(await_summary(example), "600 jobs added");
}

#[test]
fn the_example_gives_up_during_an_outage_or_outlasts_it() {
    let servers = Servers::start("tokio", TIMEOUT, |servers| {
        succeeds(command("certs").args([&certs(servers), "--cluster", &servers.members(1..=3)]));
        serve_all(servers);
    });
    assert_eq!(await_summary(start_example(&servers, TIMEOUT)), "600 jobs added");

    kill_all(&servers);
    check_example_gives_up(&servers);

    // Calls that are cancelled now must not be sent when the servers return.
    let client = Arc::new(Client::connect(&servers.members(1..=3), certs(&servers)).unwrap());
    cancel_calls(&client);

    check_example_outlasts_outage(&servers);

    // Two runs of the example have succeeded.
    let count = client.query_within(TIMEOUT, Query::Count);
    assert_eq!(count, Ok(Some(2 * JOBS)), "each acknowledged job is added once, and no other");
}
