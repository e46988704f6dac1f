//! Planted bugs that only real processes can have. The checker must detect each of them.
//!
//! Each test runs twice: with the bug the verdict must be a violation, and without it there must be
//! none.

use std::time::Duration;

use kvd::client::Client;
use porcupine::{Options, Recorder, Verdict, check_operations};

use crate::clients::execute;
use crate::disturbed::Bug;
use crate::model::{Input, Op, Output, StoreModel};
use crate::processes::{Cluster, Program, followers_of};
use crate::schedule::{heal_links, isolate};

// The roles of the servers before a power cut, as offsets from the leader's number.
const LEADER: usize = 0;
/// The follower that has acknowledged the last write.
const UP_TO_DATE: usize = 1;
/// The follower that never received it.
const CUT_OFF: usize = 2;

fn put(value: &str) -> Input {
    Input { key: "k".to_owned(), op: Op::Put(value.to_owned()) }
}

fn get() -> Input {
    Input { key: "k".to_owned(), op: Op::Get }
}

fn client(cluster: &Cluster, server: usize) -> Client {
    Client::new(vec![cluster.address(server).to_string()], Duration::from_secs(5))
}

/// A client writes while one server is cut off. Then the power fails on all machines, and only the
/// servers in `restarted` return. The verdict says whether a read then finds the write.
fn power_cut(bug: Option<Bug>, restarted: &[usize]) -> Verdict {
    let cluster = Cluster::running(Program::Disturbed(bug), 3);
    let leader = cluster.wait_for_leader();
    let recorder = Recorder::new();
    let mut history = recorder.client();
    execute(&mut history, &mut client(&cluster, leader), put("old")).unwrap();
    // A new server votes only once it has caught up, and the third one's vote is needed later.
    for server in 0..3 {
        rig::wait_until_ready(cluster.address(server), Duration::from_secs(30));
    }

    isolate(&cluster, (leader + CUT_OFF) % 3);
    execute(&mut history, &mut client(&cluster, leader), put("new")).unwrap();

    // These servers keep unsynced data only in memory, so killing them acts as a power cut.
    cluster.kill_all();
    heal_links(&cluster);
    for offset in restarted {
        cluster.start_server((leader + offset) % 3);
    }

    let next = cluster.wait_for_leader();
    execute(&mut history, &mut client(&cluster, next), get()).unwrap();
    check_linearizability(&recorder)
}

fn check_linearizability(recorder: &Recorder<Input, Output>) -> Verdict {
    check_operations(&StoreModel, &recorder.take(), &Options::default()).unwrap().verdict()
}

#[test]
fn a_leader_that_counts_its_copy_before_the_sync_is_caught() {
    assert_eq!(power_cut(Some(Bug::ReplyBeforeSync), &[LEADER, CUT_OFF]), Verdict::Illegal);
    assert_eq!(power_cut(None, &[LEADER, CUT_OFF]), Verdict::Ok);
}

#[test]
fn a_follower_that_replies_before_its_sync_is_caught() {
    let restarted = [UP_TO_DATE, CUT_OFF];
    assert_eq!(power_cut(Some(Bug::FollowerRepliesBeforeSync), &restarted), Verdict::Illegal);
    assert_eq!(power_cut(None, &restarted), Verdict::Ok);
}

#[test]
fn a_missing_sync_of_the_directory_is_caught() {
    let restarted = [LEADER, UP_TO_DATE, CUT_OFF];
    assert_eq!(power_cut(Some(Bug::NoDirectorySync), &restarted), Verdict::Illegal);
    assert_eq!(power_cut(None, &restarted), Verdict::Ok);
}

/// Reads from a leader that is cut off, after its successor has executed a write.
fn stale_read(bug: Option<Bug>) -> Verdict {
    let cluster = Cluster::running(Program::Disturbed(bug), 3);
    let leader = cluster.wait_for_leader();
    let recorder = Recorder::new();
    let mut history = recorder.client();
    execute(&mut history, &mut client(&cluster, leader), put("old")).unwrap();

    isolate(&cluster, leader);
    let mut others = followers_of(leader).map(|server| client(&cluster, server));
    let try_write = |attempt: usize| {
        let value = format!("new {attempt}");
        execute(&mut history, &mut others[attempt % 2], put(&value)).is_ok()
    };
    assert!((0..100).any(try_write), "the others do not serve");

    // A correct server refuses this read. An answer enters the history, and makes it illegal.
    let _ = execute(&mut history, &mut client(&cluster, leader), get());
    check_linearizability(&recorder)
}

#[test]
fn reads_without_a_majority_are_caught() {
    assert_eq!(stale_read(Some(Bug::ReadWithoutMajority)), Verdict::Illegal);
    assert_eq!(stale_read(None), Verdict::Ok);
}
