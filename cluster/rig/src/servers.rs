//! The server processes of one test, with their addresses, data directories and logs.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::{Folder, Ports, Process};

/// How often `Servers::start` tries before it gives up.
pub(crate) const ATTEMPTS: usize = 5;

/// Servers with ids from 1 to 9. Server 3 has the data directory `3` and the log `3.log`.
pub struct Servers {
    // This field comes first, so that the processes are dead before their folder is deleted.
    processes: RefCell<BTreeMap<usize, Process>>,
    pub folder: Folder,
    /// Ten addresses, by id. A test can use those of absent servers for other purposes.
    pub addresses: Ports,
    /// The limit of `wait_for`, `wait_until` and `exit_code`.
    timeout: Duration,
}

impl Servers {
    /// Creates the folder and reserves the addresses, but starts no server.
    pub fn new(name: &str, timeout: Duration) -> Servers {
        let folder = Folder::new(name);
        let addresses = Ports::reserve(10);
        Servers { processes: RefCell::default(), folder, addresses, timeout }
    }

    /// Calls `launch` to spawn the first servers, and waits until they listen. A reservation binds
    /// only other tests, so if some program takes a port first, this starts over with new ports.
    #[track_caller]
    pub fn start(name: &str, timeout: Duration, mut launch: impl FnMut(&Servers)) -> Servers {
        for _ in 0..ATTEMPTS {
            let servers = Servers::new(name, timeout);
            launch(&servers);

            let ids: Vec<usize> = servers.processes.borrow().keys().copied().collect();
            let failed = ids.into_iter().find(|id| servers.process(*id).listens_at().is_none());
            let Some(id) = failed else { return servers };
            let is_taken = servers.log(id).contains("Address already in use");
            assert!(is_taken, "server {id} does not start");
        }
        panic!("a port was taken in each of {ATTEMPTS} attempts to start the servers");
    }

    /// The value of `--cluster` for these servers.
    pub fn members(&self, ids: impl IntoIterator<Item = usize>) -> String {
        let members = ids.into_iter().map(|id| format!("{id}={}", self.addresses[id]));
        members.collect::<Vec<String>>().join(",")
    }

    /// The data directory of a server.
    pub fn data(&self, id: usize) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// The options `--id`, `--cluster` and `--data` for one of the servers from 1 to `count`.
    pub fn options(&self, id: usize, count: usize) -> [String; 6] {
        let members = self.members(1..=count);
        let data = self.data(id).display().to_string();
        ["--id".into(), id.to_string(), "--cluster".into(), members, "--data".into(), data]
    }

    /// Starts `command` as server `id`, in place of any earlier process, without waiting for it.
    pub fn spawn(&self, id: usize, command: &mut Command) {
        self.kill(id);
        let log = File::options().create(true).append(true).open(self.log_file(id)).unwrap();
        self.processes.borrow_mut().insert(id, Process::spawn(command.stderr(log)));
    }

    /// Waits until a server that was just spawned listens, and returns its address.
    #[track_caller]
    pub fn listens_at(&self, id: usize) -> SocketAddr {
        let Some(address) = self.process(id).listens_at() else {
            panic!("server {id} does not start")
        };
        address
    }

    /// Panics if the server was not spawned, or was killed.
    pub fn process(&self, id: usize) -> RefMut<'_, Process> {
        let processes = self.processes.borrow_mut();
        RefMut::map(processes, |all| all.get_mut(&id).expect("the server has a process"))
    }

    fn log_file(&self, id: usize) -> PathBuf {
        self.folder.join(format!("{id}.log"))
    }

    /// What all processes of a server have written to standard error so far.
    pub fn log(&self, id: usize) -> String {
        fs::read_to_string(self.log_file(id)).unwrap_or_default()
    }

    pub fn is_running(&self, id: usize) -> bool {
        self.processes.borrow_mut().get_mut(&id).is_some_and(Process::is_running)
    }

    /// Sends SIGKILL if the server runs, and waits until it is dead.
    pub fn kill(&self, id: usize) {
        self.processes.borrow_mut().remove(&id);
    }

    /// Sends a signal by name, such as `STOP`, if the server runs.
    pub fn signal(&self, id: usize, signal: &str) {
        if let Some(process) = self.processes.borrow_mut().get_mut(&id) {
            process.signal(signal);
        }
    }

    /// Waits until a server exits. Returns `None` if a signal has killed it.
    #[track_caller]
    pub fn exit_code(&self, id: usize) -> Option<i32> {
        self.process(id).exit_code(self.timeout)
    }

    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, poll: impl FnMut() -> Option<T>) -> T {
        crate::wait_for(what, self.timeout, poll)
    }

    #[track_caller]
    pub fn wait_until(&self, what: &str, holds: impl FnMut() -> bool) {
        crate::wait_until(what, self.timeout, holds);
    }
}
