//! Three servers that consist only of their [`Identity`], without Raft and without a network.
//!
//! A test passes their handshakes back and forth with [`connect`]. A [`Verdict`] is `Fits` if a
//! server admits the other one, `Refused` if it does not, and `Unfit` if it must exit itself.

use std::path::PathBuf;

use labrt::{Persister, Write};
use raft::offline::{Basis, begin_group};
use wire::{Introduction as _, Verdict};

use crate::config::{Members, Settings};
use crate::identity::directory::DataDir;
use crate::identity::disk::DiskSummary;
use crate::identity::filesystem::IDENTITY_FILE;
use crate::identity::stored::{Origin, Stored};
use crate::identity::{Identity, has_data};
use crate::peer::Peer;

/// Servers 1 to 3. Each has a real directory for `identity.json`, and keeps its log in memory.
pub(super) struct Group {
    dir: tempfile::TempDir,
    pub(super) servers: Vec<Identity>,
}

impl Group {
    /// Three servers after `init`, which have not met yet.
    pub(super) fn new() -> Group {
        let mut group = Group { dir: tempfile::tempdir().unwrap(), servers: Vec::new() };
        for id in 1..=3 {
            std::fs::create_dir_all(group.data_dir(id)).unwrap();
            // Without a log file, the server would conclude that its directory was emptied.
            std::fs::write(group.data_dir(id).join("log-0000000000000001"), "").unwrap();
            group.servers.push(group.open(id, &group.init(id)));
        }
        group
    }

    /// Writes the file that `init` would write. Returns the disk, which has the initial state.
    fn init(&self, id: u32) -> Persister {
        let disk = Persister::new();
        begin_group(&disk, Basis::Snapshot(Vec::new())).unwrap();
        let DiskSummary { term, last, .. } = DiskSummary::of(&disk);
        let new = Stored::new("test", id, &[1, 2, 3], Some(Origin::InitialState(1)));
        let directory = DataDir::open(&self.data_dir(id)).unwrap();
        Stored { restored: Some((term, last)), ..new }.write(&directory).unwrap();
        disk
    }

    /// Gives a stopped server a new directory, and runs `init` in it.
    pub(super) fn init_again(&mut self, id: u32) {
        self.servers[id as usize - 1] = self.open(id, &self.init(id));
    }

    /// Three servers that have bootstrapped a cluster, but have logged nothing yet.
    pub(super) fn bootstrapped() -> Group {
        let group = Self::new();
        group.connect_all();
        group
    }

    /// A cluster whose three servers all have data.
    pub(super) fn with_data() -> Group {
        let group = Self::bootstrapped();
        for id in 1..=3 {
            group.give_data(id);
        }
        group
    }

    pub(super) fn server(&self, id: u32) -> &Identity {
        &self.servers[id as usize - 1]
    }

    /// The bytes of a server's `identity.json`.
    pub(super) fn read_file(&self, id: u32) -> Vec<u8> {
        std::fs::read(self.data_dir(id).join(IDENTITY_FILE)).unwrap()
    }

    pub(super) fn write_file(&self, id: u32, content: &[u8]) {
        std::fs::write(self.data_dir(id).join(IDENTITY_FILE), content).unwrap();
    }

    pub(super) fn data_dir(&self, id: u32) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    /// Starts another process of server `id`, on its directory and with this log.
    pub(super) fn open(&self, id: u32, persister: &Persister) -> Identity {
        self.try_open(id, persister).unwrap()
    }

    pub(super) fn try_open(&self, id: u32, persister: &Persister) -> anyhow::Result<Identity> {
        let members: Members = "1=a:1,2=b:1,3=c:1".parse().unwrap();
        let listen = Some("127.0.0.1:1".to_owned());
        let data = Some(self.data_dir(id));
        let settings =
            Settings { id: Some(id), cluster: Some(members), listen, data, ..Settings::default() };
        let config = settings.complete("test").unwrap();
        Identity::open(&config, DataDir::open(&self.data_dir(id))?, persister)
    }

    pub(super) fn restart(&mut self, id: u32) {
        let disk = self.server(id).persister.clone();
        self.servers[id as usize - 1] = self.open(id, &disk);
    }

    /// Gives a server data, as if it had received the log from a leader.
    pub(super) fn give_data(&self, id: u32) {
        let disk = &self.server(id).persister;
        if !has_data(disk) {
            begin_group(disk, Basis::Snapshot(Vec::new())).unwrap();
        }
        self.append(id);
    }

    /// Appends an entry to a server's log.
    pub(super) fn append(&self, id: u32) {
        let append = vec![b"entry"[..].into()];
        let disk = &self.server(id).persister;
        disk.write(Write { append, ..Write::default() }).unwrap();
    }

    /// Lets new directories bootstrap or join their cluster, and then connects every server to
    /// every other one. They must end up admitting each other.
    pub(super) fn connect_all(&self) {
        // Server 1 hears from the two others, and then makes an offer, which reaches them both.
        let bootstrap = [(1, 2), (3, 1), (1, 2), (2, 3)];
        let all_pairs = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
        for (caller, callee) in bootstrap.into_iter().chain(all_pairs) {
            connect(self.server(caller), self.server(callee));
        }

        for (caller, callee) in [(1, 2), (2, 3), (3, 1)] {
            let verdicts = connect(self.server(caller), self.server(callee));
            assert!(both_admit(&verdicts), "{verdicts:?}");
        }
    }

    /// Restarts a server with an empty data directory.
    pub(super) fn wipe_disk(&mut self, id: u32) {
        std::fs::remove_file(self.data_dir(id).join(IDENTITY_FILE)).unwrap();
        self.servers[id as usize - 1] = self.open(id, &Persister::new());
    }
}

/// The values for the last argument of `judge`: whether a server with the caller's id is connected.
pub(super) const ID_IN_USE: bool = true;
pub(super) const ID_FREE: bool = false;

/// Exchanges the handshakes of a new connection. Returns the verdicts in the order in which they
/// are reached: that of the callee, and that of the caller.
pub(super) fn connect(caller: &Identity, callee: &Identity) -> [Verdict; 2] {
    let [caller_id, callee_id] = [caller, callee].map(|server| server.stored.lock().id);
    let callee_verdict = callee.judge(caller_id, &caller.facts(callee_id, None), ID_FREE);
    let refusal = match &callee_verdict {
        Verdict::Fits { .. } => None,
        Verdict::Refused(reason) | Verdict::Unfit(reason) => Some(reason.as_str()),
    };
    let caller_verdict = caller.judge_answer(callee_id, &callee.facts(caller_id, refusal));
    [callee_verdict, caller_verdict]
}

pub(super) fn both_admit(verdicts: &[Verdict; 2]) -> bool {
    verdicts.iter().all(|verdict| matches!(verdict, Verdict::Fits { .. }))
}

/// The three members, with server 1 at this port. Its original port is 1.
pub(super) fn peers_with_port(port: u32) -> Vec<Peer> {
    let Members(members) = format!("1=a:{port},2=b:1,3=c:1").parse().unwrap();
    Peer::first(&members)
}
