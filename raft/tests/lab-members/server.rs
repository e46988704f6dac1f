//! Starts one Raft server of a test's group, with support for membership changes and on a disk that
//! the test can declare full.
//!
//! The test framework calls [`start`] for the first start of a server and for each restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use labrpc::{ClientEnd, Network};
use labrt::channel::Receiver;
use labrt::{Content, Medium, Persister, Write, WriteError};
use raft::consensus::{Member, MemberKind};
use raft::membership::Directory;
use raft::{ApplyMsg, Options, Raft};
use tester::ServerSetup;

use crate::group::{FIRST_VOTERS, id};

/// A server from one start until the next.
pub struct Instance {
    pub raft: Raft,
    /// Keeps the apply channel open.
    _applied: Receiver<ApplyMsg>,
    /// While this is set, the server's disk reports that it has no free space.
    pub is_full: Arc<AtomicBool>,
}

/// Starts a server from its disk, which is not full at first.
pub fn start(setup: ServerSetup) -> Instance {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let is_full = Arc::new(AtomicBool::new(false));
    let persister = make_fillable(persister, Arc::clone(&is_full));

    // The server finds its peers through the directory, so the options list none.
    let directory = directory_for(me, peers);
    let options = Options { peers: Vec::new(), me, persister, tuning };
    let (raft, _applied) = Raft::start_changing(options, directory, |_saved_commands| Ok(()))
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    Instance { raft, _applied, is_full }
}

/// Tells a server who the initial members are, and how to reach an address. An address is an index
/// into `peers`, and calls to one that is not a number are never answered.
fn directory_for(me: usize, peers: Vec<ClientEnd>) -> Directory {
    let nowhere = Network::new().make_end("nowhere").unwrap();
    let end_to = move |member: &Member| match member.address.parse::<usize>() {
        Ok(server) => peers[server].clone(),
        Err(_) => nowhere.clone(),
    };
    Directory {
        first: initial_members(me),
        connect: Arc::new(move |members: &[Member]| members.iter().map(&end_to).collect()),
    }
}

/// The members that server `me` knows at first. A spare knows none until a leader contacts it.
fn initial_members(me: usize) -> Vec<Member> {
    if me >= FIRST_VOTERS {
        return Vec::new();
    }
    let voter =
        |server| Member { id: id(server), kind: MemberKind::Voter, address: server.to_string() };
    (0..FIRST_VOTERS).map(voter).collect()
}

/// A persister that begins with the content of `disk`, and writes through a [`FillableDisk`].
fn make_fillable(disk: Persister, is_full: Arc<AtomicBool>) -> Persister {
    let header = disk.header();
    let snapshot = disk.stored_snapshot();
    let content = Content { header, records: disk.records().into(), snapshot };
    let is_new = disk.is_declared_new();

    // Without the declaration, a new server that first hears from a leader would begin a recovery.
    let fillable = Persister::on(Box::new(FillableDisk { disk, is_full }), content);
    if is_new {
        fillable.declare_new().expect("a new disk is empty");
    }
    fillable
}

/// The disk of the tester, with a flag that makes it report that it is full.
struct FillableDisk {
    disk: Persister,
    is_full: Arc<AtomicBool>,
}

impl Medium for FillableDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        self.disk.write(write.clone())
    }

    fn has_room(&self, _: usize) -> bool {
        !self.is_full.load(Ordering::Relaxed)
    }
}
