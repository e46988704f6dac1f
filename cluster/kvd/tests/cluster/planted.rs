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
use crate::processes::{Cluster, Program};
use crate::schedule::isolate;

fn put(value: &str) -> Input {
    Input { key: "k".to_owned(), op: Op::Put(value.to_owned()) }
}

fn get() -> Input {
    Input { key: "k".to_owned(), op: Op::Get }
}

fn client(cluster: &Cluster, server: usize) -> Client {
    Client::new(vec![cluster.address(server).to_string()], Duration::from_secs(5))
}

/// Clients write while one server is cut off. Then the power fails on all machines, and only some
/// servers return. `back` lists them by position, counted from the old leader. The second server
/// had acknowledged the write; the third one never received it.
fn power_cut(bug: Option<Bug>, back: &[usize]) -> Verdict {
    let cluster = Cluster::running(Program::Disturbed(bug), 3);
    let leader = cluster.wait_for_leader();
    let recorder = Recorder::new();
    let mut me = recorder.client();
    execute(&mut me, &mut client(&cluster, leader), put("old")).unwrap();
    // A new server votes only once it has caught up, and the third one's vote is needed later.
    for server in 0..3 {
        rig::wait_until_ready(cluster.address(server), Duration::from_secs(30));
    }
    isolate(&cluster, Some((leader + 2) % 3));
    execute(&mut me, &mut client(&cluster, leader), put("new")).unwrap();
    (0..3).for_each(|server| cluster.kill(server));
    isolate(&cluster, None);
    back.iter().for_each(|after| cluster.start_server((leader + after) % 3));
    let next = cluster.wait_for_leader();
    execute(&mut me, &mut client(&cluster, next), get()).unwrap();
    judge(&recorder)
}

fn judge(recorder: &Recorder<Input, Output>) -> Verdict {
    check_operations(&StoreModel, &recorder.take(), &Options::default()).unwrap().verdict()
}

#[test]
fn a_leader_that_counts_its_copy_before_the_sync_is_caught() {
    assert_eq!(power_cut(Some(Bug::ReplyBeforeSync), &[0, 2]), Verdict::Illegal);
    assert_eq!(power_cut(None, &[0, 2]), Verdict::Ok);
}

#[test]
fn a_follower_that_replies_before_its_sync_is_caught() {
    assert_eq!(power_cut(Some(Bug::FollowerRepliesBeforeSync), &[1, 2]), Verdict::Illegal);
    assert_eq!(power_cut(None, &[1, 2]), Verdict::Ok);
}

#[test]
fn a_missing_sync_of_the_directory_is_caught() {
    assert_eq!(power_cut(Some(Bug::NoDirectorySync), &[0, 1, 2]), Verdict::Illegal);
    assert_eq!(power_cut(None, &[0, 1, 2]), Verdict::Ok);
}

/// Reads from a leader that is cut off, after its successor has executed a write.
fn stale_read(bug: Option<Bug>) -> Verdict {
    let cluster = Cluster::running(Program::Disturbed(bug), 3);
    let leader = cluster.wait_for_leader();
    let recorder = Recorder::new();
    let mut me = recorder.client();
    execute(&mut me, &mut client(&cluster, leader), put("old")).unwrap();
    isolate(&cluster, Some(leader));
    let mut others = [1, 2].map(|after| client(&cluster, (leader + after) % 3));
    let is_written = |n: usize| {
        let value = format!("new {n}");
        execute(&mut me, &mut others[n % 2], put(&value)).is_ok()
    };
    assert!((0..100).any(is_written), "the others do not serve");
    let _ = execute(&mut me, &mut client(&cluster, leader), get()); // it must not answer
    judge(&recorder)
}

#[test]
fn reads_without_a_majority_are_caught() {
    assert_eq!(stale_read(Some(Bug::ReadWithoutMajority)), Verdict::Illegal);
    assert_eq!(stale_read(None), Verdict::Ok);
}
