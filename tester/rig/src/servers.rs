//! The server processes of one test, with their addresses, data directories and logs.
//!
//! The test supplies the command for each server, and can then kill, suspend or restart it by its
//! id. A restarted server keeps its address and its data directory, and appends to the same log.
//! Dropping [`Servers`] kills all processes, and deletes their files unless the test is failing.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::{Folder, Ports, Process};

/// How often `Servers::start` tries before it gives up.
pub(crate) const ATTEMPTS: usize = 5;

const MAX_SERVER_ID: usize = 9;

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
        let addresses = Ports::reserve(MAX_SERVER_ID + 1);
        Servers { processes: RefCell::default(), folder, addresses, timeout }
    }

    /// Calls `launch` to spawn the first servers, and waits until they listen. Only other tests
    /// respect a reserved port, so if another program takes one, this starts over with new ports.
    #[track_caller]
    pub fn start(name: &str, timeout: Duration, mut launch: impl FnMut(&Servers)) -> Servers {
        for _ in 0..ATTEMPTS {
            let servers = Servers::new(name, timeout);
            launch(&servers);

            let Some(id) = servers.find_failed_start() else { return servers };
            let is_port_taken = servers.log(id).contains("Address already in use");
            assert!(is_port_taken, "server {id} does not start");
        }
        panic!("a port was taken in each of {ATTEMPTS} attempts to start the servers");
    }

    /// Waits for each spawned server to listen. Returns the id of the first that does not.
    fn find_failed_start(&self) -> Option<usize> {
        let processes = self.processes.borrow();
        processes.iter().find(|(_, process)| process.listens_at().is_none()).map(|(id, _)| *id)
    }

    /// The value of `--cluster` for these servers, such as `1=127.0.0.1:22001,2=127.0.0.1:22002`.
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

    /// Like [`spawn`](Servers::spawn), for one of a cluster's first servers. Runs [`init`] before
    /// its first start, so a server that loses its data directory later starts with an empty one.
    #[track_caller]
    pub fn spawn_founder(&self, id: usize, command: &mut Command) {
        if self.is_new(id) {
            init(command);
        }
        self.spawn(id, command);
    }

    /// Whether a server has never been started, and has no data directory.
    pub fn is_new(&self, id: usize) -> bool {
        !self.log_file(id).exists() && !self.data(id).exists()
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

/// Runs the command `init` with the options of `server`, a command that starts a server. The word
/// `init` replaces `serve` or, as kvd has no such word, goes before `--id`. Panics if it fails.
#[track_caller]
pub fn init(server: &Command) {
    let mut arguments: Vec<&OsStr> = server.get_args().collect();
    let position = arguments.iter().position(|word| *word == "serve" || *word == "--id");
    let position = position.expect("the command starts a server");
    if arguments[position] == "serve" {
        arguments.remove(position);
    }
    arguments.insert(position, "init".as_ref());

    let mut init = Command::new(server.get_program());
    init.args(arguments).envs(server.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(dir) = server.get_current_dir() {
        init.current_dir(dir);
    }
    crate::succeeds(&mut init);
}
