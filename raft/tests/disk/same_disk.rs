//! Restarts the servers of a busy group on the very disks that their predecessors have used.
//!
//! The tester restarts a server on a copy of its disk, after it has crashed its node and cut its
//! links. A user's own test or example does none of that, so whatever a stopped server still does
//! reaches its successor. This scenario works as they do. It is shared by the tests of raft, rsm,
//! kvraft and shardkv, and is no lab test, because the labs do not ask for any of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{Group, Host};
use labrt::{random_range, sleep};
use raft::Raft;

/// A few requests fill this, so that a stop often finds a snapshot in progress.
pub const MAX_RAFT_STATE: usize = 400;

const SERVERS: usize = 3;
const CLIENTS: usize = 4;

/// The time in which a group must elect a leader, or bring its servers to the same state. Only a
/// failing run waits for that long.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Makes one request and waits for its reply. Panics if an acknowledged request has been lost.
pub type Client = Box<dyn FnMut() + Send>;

/// One server of the service under test.
pub trait Replica: Sized {
    /// Starts the server of `host` on the host's disk, and lets it answer calls.
    fn start_on(host: &Host) -> Result<Self, String>;

    /// Makes this many clients for a group whose servers have started.
    fn clients(group: &Group, count: usize) -> Vec<Client>;

    fn raft(&self) -> &Raft;

    fn kill(&self);

    fn shut_down(&self);

    /// The replicated state, in a form that is equal on servers that have applied the same log.
    fn state(&self) -> Vec<u8>;
}

#[derive(Clone, Copy)]
pub enum Disks {
    /// Writes take no time, so Raft saves under its lock.
    Quick,
    /// Writes take up to 20 ms, so Raft saves in the background.
    Slow,
}

/// What a program does with a server before it starts the next one.
#[derive(Clone, Copy, Debug)]
enum Stop {
    Kill,
    ShutDown,
    Drop,
    /// Nothing, as in `servers[i] = start(..)`.
    Replace,
}

/// Restarts servers under load in each of the four ways. No start may be refused, no acknowledged
/// request lost, and in the end all servers must have the same state.
pub fn restart_under_load<R: Replica>(disks: Disks) {
    let group = Group::new(SERVERS);
    // Without any latency, the clients would keep virtual time from advancing.
    group.network().set_latency(Duration::from_millis(1)..=Duration::from_millis(3));
    if let Disks::Slow = disks {
        for host in group.hosts() {
            host.disk().set_write_times(Duration::from_millis(1)..=Duration::from_millis(20));
        }
    }
    let mut servers: Vec<R> = group.hosts().iter().map(|host| start(host, None)).collect();

    let is_done = Arc::new(AtomicBool::new(false));
    let mut client_tasks = Vec::new();
    for client in R::clients(&group, CLIENTS) {
        let is_done = Arc::clone(&is_done);
        client_tasks.push(labrt::spawn(move || call_until_done(client, &is_done)));
    }

    let rounds = if labrt::is_simulated() { 6 } else { 1 };
    for _ in 0..rounds {
        for stop in [Stop::Kill, Stop::ShutDown, Stop::Drop, Stop::Replace] {
            let index = choose_busy_server(&servers);
            restart(&mut servers, &group.hosts()[index], stop);
        }
    }

    // The clients' last requests are answered by the last leader, so it commits its whole log.
    is_done.store(true, Ordering::Relaxed);
    for task in client_tasks {
        task.join().expect("a client has lost an acknowledged request");
    }
    wait_until("the servers have the same state", || {
        servers.iter().all(|server| server.state() == servers[0].state())
    });

    // Only a start reads a disk, so damage that the last stops have done would not show yet.
    for host in group.hosts() {
        restart(&mut servers, host, Stop::Kill);
    }
    for server in &servers {
        server.kill();
    }
}

/// Makes requests until `is_done` is set, and one more.
fn call_until_done(mut client: Client, is_done: &AtomicBool) {
    while !is_done.load(Ordering::Relaxed) {
        client();
    }
    client();
}

/// Waits until a leader has been at work for a while. Returns its index, or that of any server.
fn choose_busy_server<R: Replica>(servers: &[R]) -> usize {
    let find_leader = || servers.iter().position(|server| server.raft().state().is_leader());
    wait_until("a server leads", || find_leader().is_some());
    sleep(random_range(Duration::from_millis(100)..=Duration::from_millis(300)));

    let index = random_range(0..=SERVERS);
    if index < SERVERS { index } else { find_leader().unwrap_or(0) }
}

/// Stops the server of `host` in the given way, and immediately starts the next one.
fn restart<R: Replica>(servers: &mut Vec<R>, host: &Host, stop: Stop) {
    let index = host.index();
    match stop {
        Stop::Kill => servers[index].kill(),
        Stop::ShutDown => servers[index].shut_down(),
        Stop::Drop => {
            host.stop_serving();
            drop(servers.remove(index));
            servers.insert(index, start(host, Some(stop)));
            return;
        }
        Stop::Replace => {}
    }
    servers[index] = start(host, Some(stop));
}

fn start<R: Replica>(host: &Host, after: Option<Stop>) -> R {
    R::start_on(host).unwrap_or_else(|error| {
        panic!("S{} does not start (earlier stop: {after:?}): {error}", host.index())
    })
}

fn wait_until(goal: &str, is_reached: impl Fn() -> bool) {
    let deadline = labrt::now() + SETTLE_TIMEOUT;
    while !is_reached() {
        assert!(labrt::now() < deadline, "waited in vain until {goal}");
        sleep(POLL_INTERVAL);
    }
}
