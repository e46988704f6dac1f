//! A small service directly on Raft, whose servers [restart on the same disks](crate::same_disk).

use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, Group, Host, Method, Service};
use labrt::channel::Receiver;
use labrt::{Mutex, sleep};
use raft::{ApplyMsg, Options, Raft, Tuning};
use tester::lab_test;

use crate::same_disk::{Client, Disks, MAX_RAFT_STATE, Replica, restart_under_load};

/// Proposes a number. The reply is the server's whole list, if that has the number shortly after.
struct Add;

impl Method for Add {
    const SERVICE: &'static str = "List";
    const METHOD: &'static str = "Add";
    type Args = u64;
    type Reply = Option<Vec<u64>>;
}

/// Long enough for two slow writes and a round trip.
const COMMIT_TIME: Duration = Duration::from_millis(50);

/// A command repeats its number this often, so that two of them fill the log.
const COMMAND_WORDS: usize = MAX_RAFT_STATE / 16;

/// The state of the service: all committed numbers, in order.
type Numbers = Arc<Mutex<Vec<u64>>>;

struct ListServer {
    raft: Raft,
    numbers: Numbers,
}

impl Replica for ListServer {
    fn start_on(host: &Host) -> Result<ListServer, String> {
        let tuning = Tuning::default();
        let options =
            Options { peers: host.peers(), me: host.index(), persister: host.disk(), tuning };
        let (raft, applied) = Raft::start(options).map_err(|error| error.to_string())?;
        let server = ListServer { raft, numbers: Numbers::default() };

        let unowned = server.raft.unowned();
        let numbers = Arc::clone(&server.numbers);
        labrt::spawn_named("applier", move || apply_all(&unowned, &applied, &numbers));
        host.serve([server.raft.service(), server.service()]);
        Ok(server)
    }

    fn clients(group: &Group, count: usize) -> Vec<Client> {
        (0..count).map(|_| new_client(group.ends())).collect()
    }

    fn raft(&self) -> &Raft {
        &self.raft
    }

    fn kill(&self) {
        self.raft.kill();
    }

    fn shut_down(&self) {
        self.raft.shutdown();
    }

    fn state(&self) -> Vec<u8> {
        labgob::encode(&*self.numbers.lock()).unwrap()
    }
}

impl ListServer {
    /// Its handler holds a handle while it waits, and so keeps a dropped server running.
    fn service(&self) -> Service {
        let raft = self.raft.clone();
        let numbers = Arc::clone(&self.numbers);
        Service::new(Add::SERVICE).method::<Add>(move |number| {
            raft.propose(number.to_le_bytes().repeat(COMMAND_WORDS)).ok()?;
            sleep(COMMIT_TIME);
            let numbers = numbers.lock();
            numbers.contains(&number).then(|| numbers.clone())
        })
    }
}

/// Applies entries and snapshots until the server stops, and takes snapshots.
fn apply_all(raft: &Raft, applied: &Receiver<ApplyMsg>, numbers: &Numbers) {
    for message in applied.iter() {
        let mut numbers = numbers.lock();
        let index = message.index();
        match message {
            ApplyMsg::Command { command, .. } => {
                numbers.push(u64::from_le_bytes(command[..8].try_into().unwrap()));
            }
            ApplyMsg::Snapshot { data, .. } => *numbers = labgob::decode(&data).unwrap(),
        }
        assert_eq!(numbers.len() as u64, index.get(), "each entry adds one number");

        if raft.persist_bytes() > MAX_RAFT_STATE {
            raft.snapshot(index, labgob::encode(&*numbers).unwrap());
        }
    }
}

/// A client which checks that each reply continues the previous one.
fn new_client(ends: Vec<ClientEnd>) -> Client {
    let mut acknowledged = Vec::new();
    Box::new(move || {
        for end in ends.iter().cycle() {
            if let Ok(Some(numbers)) = end.call::<Add>(&labrt::random_range(0..=u64::MAX)) {
                assert!(numbers.starts_with(&acknowledged), "acknowledged numbers are lost");
                acknowledged = numbers;
                return;
            }
            sleep(Duration::from_millis(5));
        }
    })
}

#[test]
fn servers_restart_on_their_quick_disks() {
    lab_test!(|| restart_under_load::<ListServer>(Disks::Quick));
}

#[test]
fn servers_restart_on_their_slow_disks() {
    lab_test!(|| restart_under_load::<ListServer>(Disks::Slow));
}

#[test]
fn servers_restart_on_their_disks_on_threads() {
    restart_under_load::<ListServer>(Disks::Quick);
    restart_under_load::<ListServer>(Disks::Slow);
}
