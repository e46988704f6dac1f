//! Disks that are full for a while. A follower without free space cannot store large entries, but
//! it must keep answering, so that its group keeps its leader and can still serve reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::Network;
use labrt::{Content, Medium, Persister, Write, WriteError, sleep};
use raft::{Index, Raft, ServerId};

use crate::support::{RunningServer, simulate};

const SEED: u64 = 4;
const SERVERS: usize = 3;

/// The server whose disk is never full, and which the test makes the leader.
const LEADER: usize = 2;

/// The largest write that a full disk still accepts.
const SMALL_WRITE_BYTES: usize = 1000;

/// Ample time for all servers to commit an entry that fits on their disks.
const COMMIT_TIME: Duration = Duration::from_secs(1);

/// A disk that has room only for small entries while it is full. A larger write waits.
struct FillableDisk {
    is_full: Arc<AtomicBool>,
}

impl Medium for FillableDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        let bytes: usize = write.append.iter().map(|record| record.len()).sum();
        while !self.has_room_in_log(bytes) {
            sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn has_room(&self, _bytes: usize) -> bool {
        !self.is_full.load(Ordering::Relaxed)
    }

    fn has_room_in_log(&self, bytes: usize) -> bool {
        bytes <= SMALL_WRITE_BYTES || self.has_room(bytes)
    }
}

/// Three servers, of which the first two have disks that can be full.
fn start_group(network: &Network, is_full: &Arc<AtomicBool>) -> Vec<RunningServer> {
    let start = |me: usize| {
        let is_full = if me == LEADER { Arc::default() } else { Arc::clone(is_full) };
        let persister = Persister::on(Box::new(FillableDisk { is_full }), Content::default());
        persister.declare_new().unwrap();
        RunningServer::start(network, me, SERVERS, persister)
    };
    (0..SERVERS).map(start).collect()
}

/// Waits until [`LEADER`] leads, and returns it. Any other server that is elected hands over to it.
fn make_leader(group: &[RunningServer]) -> &Raft {
    let leader = &group[LEADER].raft;
    while !leader.state().is_leader() {
        sleep(Duration::from_millis(50));
        for server in &group[..LEADER] {
            // A server that does not lead refuses, which is harmless.
            let _ = server.raft.transfer_leadership(Some(ServerId::new(LEADER as u32)));
        }
    }
    leader
}

/// A large entry waits until the followers have room for it. Votes, heartbeats and reads do not.
#[test]
fn full_followers_vote_and_confirm_reads() {
    simulate(SEED, || {
        let network = Network::new();
        let is_full = Arc::default();
        let group = start_group(&network, &is_full);
        let leader = make_leader(&group);
        let commit_index = |server: usize| group[server].raft.inspect(|node| node.commit());

        // A small entry still fits on the full disks.
        is_full.store(true, Ordering::Relaxed);
        let small = leader.propose(b"small".to_vec()).unwrap();
        sleep(COMMIT_TIME);
        assert_eq!(commit_index(0), small.index);

        // A large one does not. For ten seconds, reads succeed and the leader stays.
        let large = leader.propose(vec![0; 2 * SMALL_WRITE_BYTES]).unwrap();
        for _ in 0..20 {
            sleep(Duration::from_millis(500));
            assert_eq!(leader.read_index(Duration::from_secs(1)), Ok(small.index));
        }
        assert_eq!(leader.state().term, large.term, "there was an election");
        assert_eq!(commit_index(LEADER), small.index);

        // With free space, it is committed everywhere.
        is_full.store(false, Ordering::Relaxed);
        sleep(COMMIT_TIME);
        let all: Vec<Index> = (0..SERVERS).map(commit_index).collect();
        assert_eq!(all, [large.index; SERVERS]);
    });
}
