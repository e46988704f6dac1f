//! Disks that are full for a while.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{Network, Server};
use labrt::channel::Receiver;
use labrt::sim::{self, Config};
use labrt::{Content, Medium, Persister, Write, WriteError, sleep};
use raft::{ApplyMsg, Index, Options, Raft, ServerId, Tuning};

/// A disk that has room only for small entries while it is full. A larger write waits.
struct Limited(Arc<AtomicBool>);

const SMALL: usize = 1000;

impl Medium for Limited {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        let bytes: usize = write.append.iter().map(|record| record.len()).sum();
        while !self.has_room_in_log(bytes) {
            sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn has_room(&self, _bytes: usize) -> bool {
        !self.0.load(Ordering::Relaxed)
    }

    fn has_room_in_log(&self, bytes: usize) -> bool {
        bytes <= SMALL || self.has_room(bytes)
    }
}

/// Three servers, of which the first two have disks that can be full.
fn group(network: &Network, is_full: &Arc<AtomicBool>) -> Vec<(Raft, Receiver<ApplyMsg>)> {
    let start = |me: usize| {
        let peers = (0..3).map(|to| {
            let name = format!("{me} to {to}");
            let end = network.make_end(&name).unwrap();
            network.connect(&name, to.to_string()).unwrap();
            network.enable(&name, true).unwrap();
            end
        });
        let disk = if me < 2 { Arc::clone(is_full) } else { Arc::default() };
        let persister = Persister::on(Box::new(Limited(disk)), Content::default());
        let options = Options { peers: peers.collect(), me, persister, tuning: Tuning::default() };
        let (raft, applied) = Raft::start(options).unwrap();
        network.add_server(me.to_string(), Server::new().add(raft.service()));
        (raft, applied)
    };
    (0..3).map(start).collect()
}

/// A large entry waits until the followers have room for it. Votes, heartbeats and reads do not.
#[test]
fn full_followers_vote_and_confirm_reads() {
    let run = sim::run(Config::new(4), || {
        let (network, is_full) = (Network::new(), Arc::default());
        let group = group(&network, &is_full);
        let last = &group[2].0;
        while !last.state().is_leader() {
            sleep(Duration::from_millis(50));
            for (raft, _) in &group[..2] {
                let _ = raft.transfer_leadership(Some(ServerId::new(2))); // most do not lead
            }
        }
        let committed = |at: usize| group[at].0.inspect(|node| node.commit());
        is_full.store(true, Ordering::Relaxed);
        let small = last.propose(b"small".to_vec()).unwrap();
        sleep(Duration::from_secs(1));
        assert_eq!(committed(0), small.index);

        let large = last.propose(vec![0; 2 * SMALL]).unwrap();
        for _ in 0..20 {
            sleep(Duration::from_millis(500));
            assert_eq!(last.read_index(Duration::from_secs(1)), Ok(small.index));
        }
        assert_eq!(last.state().term, large.term, "there was an election");
        assert_eq!(committed(2), small.index);

        is_full.store(false, Ordering::Relaxed);
        sleep(Duration::from_secs(1));
        let all: Vec<Index> = (0..3).map(committed).collect();
        assert_eq!(all, [large.index; 3]);
    });
    run.result.unwrap_or_else(|failure| panic!("{failure}"));
}
