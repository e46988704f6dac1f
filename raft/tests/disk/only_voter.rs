//! The only voter of a group leads without waiting for anybody, also not for its disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{Network, Server};
use labrt::{Content, Medium, Persister, Write, WriteError, sleep};
use raft::consensus::{Member, MemberKind};
use raft::{Change, Directory, Options, Raft, ServerId, Tuning};

use crate::support::{self, simulate, wait_to_lead};

/// A disk whose writes wait while the flag is set.
struct StuckDisk {
    is_stuck: Arc<AtomicBool>,
}

impl Medium for StuckDisk {
    fn write(&self, _: &Write) -> Result<(), WriteError> {
        while self.is_stuck.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(10));
        }
        Ok(())
    }
}

/// Starts server 0, the only voter, or server 1, which is to become its learner.
fn start(network: &Network, ends: &[labrpc::ClientEnd], me: usize, disk: &Persister) -> Raft {
    let voter = Member { id: ServerId::new(0), kind: MemberKind::Voter, address: String::new() };
    let first = if me == 0 { vec![voter] } else { Vec::new() };
    let ends = ends.to_vec();
    let connect = move |members: &[Member]| {
        members.iter().map(|member| ends[member.id.get()].clone()).collect()
    };
    let options =
        Options { peers: Vec::new(), me, persister: disk.clone(), tuning: Tuning::default() };
    let directory = Directory { first, connect: Arc::new(connect) };

    let (raft, applied) = Raft::start_changing(options, directory, |_| Ok(())).unwrap();
    labrt::spawn(move || applied.iter().count());
    network.add_server(me.to_string(), Server::new().add(raft.service()));
    raft
}

/// After a crash, the voter would lead the same term again, and write other entries at the same
/// places. The learner could not tell them from its own, and would differ for good.
#[test]
fn a_learner_gets_nothing_of_a_term_that_is_not_saved() {
    simulate(1, || {
        let network = Network::new();
        let is_stuck = Arc::new(AtomicBool::new(false));
        let ends = ["0", "1"].map(|name| support::connect(&network, &format!("to {name}"), name));

        // The voter adds a learner, which catches up.
        let disk = Persister::new();
        let voter = start(&network, &ends, 0, &disk);
        let learner = start(&network, &ends, 1, &Persister::new());
        wait_to_lead(&voter);
        let add = Change::Add { id: ServerId::new(1), address: String::new() };
        voter.change_members(&add, Duration::from_secs(1)).unwrap();
        sleep(Duration::from_secs(2));
        let learner_log_end = || learner.inspect(|node| node.last());
        let before = learner_log_end();
        voter.kill();

        // The voter restarts and leads a new term, which it cannot save. The learner must see
        // neither that term nor its entry.
        is_stuck.store(true, Ordering::Relaxed);
        let records = disk.records().into();
        let content = Content { header: disk.header(), records, snapshot: None };
        let disk = Persister::on(Box::new(StuckDisk { is_stuck: Arc::clone(&is_stuck) }), content);
        let voter = start(&network, &ends, 0, &disk);
        wait_to_lead(&voter);
        let proposed = voter.propose("early").unwrap();
        sleep(Duration::from_millis(250));
        assert_eq!((learner_log_end(), learner.state().term), (before, before.term));

        // Once the term is saved, the entry is sent.
        is_stuck.store(false, Ordering::Relaxed);
        sleep(Duration::from_secs(2));
        assert_eq!(learner_log_end().index, proposed.index);
    });
}
