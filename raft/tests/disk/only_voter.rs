//! The only voter of a group becomes its leader without waiting for anything, not even for its new
//! term to reach the disk. Until the term is saved, it must hide it from its learners, which are
//! the members that receive the log but do not vote. Its own disk alone decides what is committed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::{ClientEnd, Network, Server};
use labrt::{Content, Medium, Persister, Write, WriteError, sleep};
use raft::consensus::{Member, MemberKind};
use raft::membership::{Change, ChangeError, Directory};
use raft::{Options, Raft, ServerId, Tuning};

use crate::support::{self, ANY_SEED, new_disk, simulate, wait_to_lead};

const VOTER: usize = 0;
const LEARNER: usize = 1;

/// Ample time for the learner to receive whatever the voter is willing to send.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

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

/// A disk with the header and log of `disk`, whose writes wait while `is_stuck` is set.
fn stuck_copy(disk: &Persister, is_stuck: &Arc<AtomicBool>) -> Persister {
    let records = disk.records().into();
    let content = Content { header: disk.header(), records, snapshot: None };
    Persister::on(Box::new(StuckDisk { is_stuck: Arc::clone(is_stuck) }), content)
}

/// Tells server `me` the initial members and how to reach a member. The learner knows no members
/// until the voter contacts it.
fn directory_for(me: usize, ends: Vec<ClientEnd>) -> Directory {
    let id = ServerId::new(VOTER as u32);
    let voter = Member { id, kind: MemberKind::Voter, address: String::new() };
    let first = if me == VOTER { vec![voter] } else { Vec::new() };
    let connect = move |members: &[Member]| {
        members.iter().map(|member| ends[member.id.get()].clone()).collect()
    };
    Directory { first, connect: Arc::new(connect) }
}

/// Starts [`VOTER`] or [`LEARNER`]. `ends` has the connections to both.
fn start(network: &Network, ends: &[ClientEnd], me: usize, disk: &Persister) -> Raft {
    let options =
        Options { peers: Vec::new(), me, persister: disk.clone(), tuning: Tuning::default() };
    let directory = directory_for(me, ends.to_vec());
    let (raft, applied) = Raft::start_changing(options, directory, |_| Ok(())).unwrap();
    labrt::spawn(move || applied.iter().count()); // drains the apply channel
    network.add_server(me.to_string(), Server::new().add(raft.service()));
    raft
}

/// If the voter crashed before saving its term, it would lead the same term again and create
/// different entries with the same indexes and terms. A learner that had received the first ones
/// could not tell them apart, so its log would differ forever.
#[test]
fn a_learner_gets_nothing_of_a_term_that_is_not_saved() {
    simulate(ANY_SEED, || {
        let network = Network::new();
        let is_stuck = Arc::new(AtomicBool::new(false));
        let ends = ["0", "1"].map(|name| support::connect(&network, &format!("to {name}"), name));

        // The voter adds a learner, which catches up.
        let disk = new_disk();
        let voter = start(&network, &ends, VOTER, &disk);
        let learner = start(&network, &ends, LEARNER, &Persister::new());
        wait_to_lead(&voter);
        let add = Change::Add { id: ServerId::new(LEARNER as u32), address: String::new() };
        voter.change_members(&add, Duration::from_secs(1)).unwrap();
        sleep(CATCH_UP_TIME);
        let learner_log_end = || learner.inspect(|node| node.last());
        let before = learner_log_end();
        voter.kill();

        // The voter restarts and leads a new term, which it cannot save. The learner must see
        // neither that term nor its entry.
        is_stuck.store(true, Ordering::Relaxed);
        let disk = stuck_copy(&disk, &is_stuck);
        let voter = start(&network, &ends, VOTER, &disk);
        wait_to_lead(&voter);
        let proposed = voter.propose("early").unwrap();
        sleep(Duration::from_millis(250)); // more than two heartbeat intervals
        assert_eq!(learner_log_end(), before);
        assert_eq!(learner.state().term, before.term);

        // Once the term is saved, the entry is sent.
        is_stuck.store(false, Ordering::Relaxed);
        sleep(CATCH_UP_TIME);
        assert_eq!(learner_log_end().index, proposed.index);
    });
}

/// The outcome of adding a learner within [`CATCH_UP_TIME`], if the disk hangs for `hang_time`. A
/// command before the change occupies the disk, so that the change and the next command share one
/// write, and the commit index skips the change's entry.
fn add_learner_between_commands(hang_time: Duration) -> Result<(), ChangeError> {
    const MOMENT: Duration = Duration::from_millis(10);

    simulate(ANY_SEED, move || {
        let network = Network::new();
        let ends = support::connect_to_peers(&network, VOTER, 2);
        let disk = new_disk();
        let voter = start(&network, &ends, VOTER, &disk);
        wait_to_lead(&voter);
        voter.propose("first of the term").unwrap();

        disk.set_hanging(true);
        voter.propose("before").unwrap();
        sleep(MOMENT);
        let add = Change::Add { id: ServerId::new(LEARNER as u32), address: String::new() };
        let leader = voter.clone();
        let change = labrt::spawn(move || leader.change_members(&add, CATCH_UP_TIME));
        sleep(MOMENT);
        voter.propose("after").unwrap();

        sleep(hang_time);
        disk.set_hanging(false);
        let outcome = change.join().unwrap();
        voter.kill();
        outcome
    })
}

#[test]
fn a_change_succeeds_exactly_if_it_is_saved_in_time() {
    assert_eq!(add_learner_between_commands(CATCH_UP_TIME / 10), Ok(()));
    assert_eq!(add_learner_between_commands(2 * CATCH_UP_TIME), Err(ChangeError::TimedOut));
}
