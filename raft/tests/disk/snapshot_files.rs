//! A real disk keeps the snapshot in a file, which may not fit or fail to be written, and which a
//! leader must read again in order to send it.

use std::time::Duration;

use labrpc::Network;
use labrt::{Content, Medium, Mutex, Persister, StoredSnapshot, Write, WriteError, sleep};
use raft::{ApplyMsg, Index};

use crate::support::{ANY_SEED, RunningServer, await_commit, commit, simulate, start_alone};

/// Ample time to write or send a snapshot, and for a leader to give up on an absent follower.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// A disk that takes the log, but fails to write any snapshot.
struct LogOnlyDisk {
    claims_room: bool,
}

impl Medium for LogOnlyDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        if write.snapshot.is_some() { Err(WriteError::NoSpace) } else { Ok(()) }
    }

    fn has_room(&self, _bytes: usize) -> bool {
        self.claims_room
    }
}

/// A snapshot that is known not to fit is skipped, whereas a failed write stops the server.
#[test]
fn an_unsaved_snapshot_replaces_no_entries() {
    for claims_room in [false, true] {
        simulate(ANY_SEED, move || {
            let disk = Persister::on(Box::new(LogOnlyDisk { claims_room }), Content::default());
            disk.declare_new().unwrap();
            let (raft, applied) = start_alone(&disk).unwrap();
            commit(&raft, &applied, 3);

            raft.snapshot(Index::new(2), b"two".to_vec());
            sleep(SETTLING_TIME);
            assert_eq!(raft.state().is_stopped(), claims_room);
            assert_eq!(disk.record_count(), 3);
        });
    }
}

/// A disk that can read its snapshot again, so that Raft keeps no copy in memory.
#[derive(Default)]
struct ReadableDisk {
    snapshot: Mutex<Option<StoredSnapshot>>,
}

impl Medium for ReadableDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        if write.snapshot.is_some() {
            self.snapshot.lock().clone_from(&write.snapshot);
        }
        Ok(())
    }

    fn can_read(&self) -> bool {
        true
    }

    fn read_snapshot(&self) -> Option<StoredSnapshot> {
        self.snapshot.lock().clone()
    }
}

fn start_one_of_three(network: &Network, me: usize) -> RunningServer {
    let persister = Persister::on(Box::new(ReadableDisk::default()), Content::default());
    persister.declare_new().unwrap();
    RunningServer::start(network, me, 3, persister)
}

/// Above 16 MiB, a snapshot travels in parts.
#[test]
fn a_large_snapshot_that_is_only_on_the_disk_reaches_a_follower_whole() {
    simulate(ANY_SEED, || {
        let network = Network::new();
        let majority = [0, 1].map(|me| start_one_of_three(&network, me));
        let leader = await_commit(&majority);
        sleep(SETTLING_TIME);

        let state = b"seventeen letters".repeat(1 << 20);
        leader.snapshot(leader.inspect(|node| node.commit()), state.clone());
        sleep(SETTLING_TIME);
        assert_eq!(leader.inspect(|node| node.snapshot().unwrap().data.len()), 0);

        let follower = start_one_of_three(&network, 2);
        let Ok(ApplyMsg::Snapshot { data, .. }) = follower.applied.recv_timeout(SETTLING_TIME)
        else {
            panic!("the follower has delivered no snapshot");
        };
        assert!(*data == state, "the snapshot has changed on its way");
    });
}
