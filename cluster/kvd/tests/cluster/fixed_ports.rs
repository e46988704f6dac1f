//! A cluster of kvd processes for tests that change its members. The servers keep their ports
//! across restarts, because their addresses are in the log. All methods name servers by their ids.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Deref;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use kvd::client::{Client, base64, number};
use serde_json::{Value, json};

use crate::processes::LOG_BYTES;

/// The longest time for an election, a start, or a change.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The exit code of a failed `kv` command, and of a server that refuses its data directory.
pub const EXIT_REFUSED: i32 = 2;

/// Tests that move a server never start the one with this id, so its address is free for them.
pub const SPARE: usize = 5;

/// Adds kvd's commands to [`rig::Servers`], which owns the processes and their logs. Its items,
/// such as `kill`, `log`, `data` and `addresses`, are available here through `Deref`.
pub struct Servers {
    pub rig: rig::Servers,
    /// One end of an open connection. Its port accepts no connections, and no other test can bind
    /// it.
    dead_end: TcpStream,
    /// Keeps that connection open.
    _dead_end_peer: TcpListener,
}

impl Deref for Servers {
    type Target = rig::Servers;

    fn deref(&self) -> &rig::Servers {
        &self.rig
    }
}

/// Starts a server with the files of server `id`, and with `claimed` as its `--id`.
pub fn run_as(servers: &rig::Servers, id: usize, claimed: usize, options: &[&str]) {
    let mut kvd = Command::new(rig::program("kvd"));
    kvd.args(["--id", &claimed.to_string(), "--log-bytes", LOG_BYTES]).args(options);
    kvd.arg("--data").arg(servers.data(id));
    if id <= 3 && options.contains(&"--cluster") {
        servers.spawn_founder(id, &mut kvd);
    } else {
        servers.spawn(id, &mut kvd);
    }
}

/// Starting servers.
impl Servers {
    /// Starts servers 1 to 3. Up to nine can run.
    pub fn start() -> Servers {
        let servers = Servers::with_rig(rig::Servers::start("kvd-members", TIMEOUT, |rig| {
            for id in 1..=3 {
                run_as(rig, id, id, &["--cluster", &rig.members(1..=3)]);
            }
        }));
        servers.wait_for_leader();
        servers
    }

    /// Chooses the addresses, and starts no server.
    pub fn unstarted() -> Servers {
        Servers::with_rig(rig::Servers::new("kvd-members", TIMEOUT))
    }

    fn with_rig(rig: rig::Servers) -> Servers {
        let peer = TcpListener::bind("127.0.0.1:0").unwrap();
        let dead_end = TcpStream::connect(peer.local_addr().unwrap()).unwrap();
        Servers { rig, dead_end, _dead_end_peer: peer }
    }

    /// An address at which nobody answers, and nobody can listen.
    pub fn dead_address(&self) -> SocketAddr {
        self.dead_end.local_addr().unwrap()
    }

    /// A server as the options and commands name it: `ID=ADDRESS`.
    pub fn member_entry(&self, id: usize) -> String {
        self.members([id])
    }

    pub fn member_entries(&self, ids: &[usize]) -> Vec<String> {
        ids.iter().map(|id| self.member_entry(*id)).collect()
    }

    /// Starts a server. Servers 1 to 3 know each other, and later ones join through one of them.
    /// Their `--join` also lists a server that is not running.
    pub fn run(&self, id: usize) {
        match id {
            1..=3 => self.run_with(id, &["--cluster", &self.members(1..=3)]),
            _ => self.run_with(id, &["--join", &self.contacts()]),
        }
    }

    /// The value of `--join`: a dead address, and then those of the running servers among 1 to 3.
    fn contacts(&self) -> String {
        let mut contacts = vec![self.dead_address().to_string()];
        for id in [3, 2, 1] {
            if self.is_running(id) {
                contacts.push(self.addresses[id].to_string());
            }
        }
        contacts.join(",")
    }

    /// Starts a server with these options.
    pub fn run_with(&self, id: usize, options: &[&str]) {
        run_as(self, id, id, options);
    }
}

/// Finding the running servers and their leader.
impl Servers {
    fn running_ids(&self) -> impl Iterator<Item = usize> {
        (1..self.addresses.len()).filter(|id| self.is_running(*id))
    }

    pub fn running_addresses(&self) -> Vec<String> {
        self.running_ids().map(|id| self.addresses[id].to_string()).collect()
    }

    /// Waits for a leader, and returns the id of the server that leads in the highest term.
    pub fn wait_for_leader(&self) -> usize {
        self.wait_for("a leader", || {
            let claims = self.running_ids().filter_map(|id| Some((self.term_as_leader(id)?, id)));
            claims.max().map(|(_, id)| id)
        })
    }

    /// Waits for a leader, and returns the id of another one of the servers 1 to 3.
    pub fn wait_for_follower(&self) -> usize {
        self.wait_for_leader() % 3 + 1
    }

    /// The term of a server, if it answers promptly that it leads.
    fn term_as_leader(&self, id: usize) -> Option<u64> {
        let address = self.addresses[id].to_string();
        let mut client = Client::new(vec![address], Duration::from_millis(300));
        let status = client.call_here("/v3/maintenance/status", &json!({})).ok()?;
        let leads = number(&status["leader"]) == id as u64;
        leads.then(|| number(&status["raftTerm"]))
    }

    /// Waits for a leader, and returns its term.
    pub fn term(&self) -> u64 {
        let mut client =
            Client::new(vec![self.addresses[self.wait_for_leader()].to_string()], TIMEOUT);
        number(&client.call_here("/v3/maintenance/status", &json!({})).unwrap()["raftTerm"])
    }
}

/// The operator's commands.
impl Servers {
    /// The command `kv member` with these arguments, which is killed after a minute.
    pub fn member_command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.arg("60").arg(rig::program("kv"));
        command.args(["--servers", &self.running_addresses().join(",")]);
        command.arg("member").args(words);
        command
    }

    /// Runs `kv member …`, and returns its output.
    pub fn kv_member(&self, words: &[&str]) -> String {
        rig::succeeds(&mut self.member_command(words))
    }

    /// Runs `kv member …`, which must fail. Returns the reason.
    pub fn member_error(&self, words: &[&str]) -> String {
        let Output { status, stdout, stderr } = self.member_command(words).output().unwrap();
        let printed = String::from_utf8_lossy(&stdout);
        assert_eq!(status.code(), Some(EXIT_REFUSED), "{words:?}: {printed}");
        String::from_utf8_lossy_owned(stderr)
    }

    /// Runs a command of kvd on the data directory of a stopped server.
    pub fn run_offline(&self, id: usize, words: &[&str], members: &[String]) {
        let mut kvd = Command::new(rig::program("kvd"));
        kvd.args(words).args(["--id", &id.to_string(), "--cluster", &members.join(",")]);
        rig::succeeds(kvd.arg("--data").arg(self.data(id)));
    }

    /// Kills servers 1 to 3, and replaces their data directories with ones restored from `backup`.
    pub fn restore_all(&self, backup: &Path) {
        let members = self.member_entries(&[1, 2, 3]);
        for id in 1..=3 {
            self.kill(id);
        }
        for id in 1..=3 {
            std::fs::remove_dir_all(self.data(id)).unwrap();
            self.run_offline(id, &["restore", backup.to_str().unwrap()], &members);
        }
    }

    /// The members in the output of `kv member list`, as `ID=ADDRESS`.
    pub fn listed_members(&self) -> Vec<String> {
        let list = self.kv_member(&["list"]);
        list.lines().filter_map(|line| Some(line.split_once("  ")?.0.to_owned())).collect()
    }

    /// The ids in the output of `kv member list`.
    pub fn member_ids(&self) -> Vec<String> {
        let list = self.kv_member(&["list"]);
        list.lines().filter_map(|line| line.split_once('=')).map(|(id, _)| id.to_owned()).collect()
    }
}

/// One server's keys, files and log.
impl Servers {
    /// Repeats a request to one server until it is answered.
    pub fn ask(&self, id: usize, path: &str, body: &Value) -> Value {
        let call = || Client::new(vec![self.addresses[id].to_string()], TIMEOUT).call(path, body);
        self.wait_for(&format!("an answer of server {id}"), || call().ok())
    }

    /// Writes a key through server `id`, and returns the revision of the write.
    pub fn put(&self, id: usize, key: &str) -> u64 {
        let put = json!({ "key": base64(key), "value": base64("x") });
        number(&self.ask(id, "/v3/kv/put", &put)["header"]["revision"])
    }

    /// Whether a read through server `id` finds the key.
    pub fn has(&self, id: usize, key: &str) -> bool {
        number(&self.ask(id, "/v3/kv/range", &json!({ "key": base64(key) }))["count"]) == 1
    }

    /// Stops a server, and moves its data directory aside. Returns the new path.
    pub fn move_data_aside(&self, id: usize) -> String {
        self.kill(id);
        let aside = self.folder.join(format!("aside-{id}"));
        std::fs::rename(self.data(id), &aside).unwrap();
        aside.to_str().unwrap().to_owned()
    }

    pub fn wait_for_log(&self, id: usize, words: &str) {
        self.wait_until(words, || self.log(id).contains(words));
    }
}
