//! Every wait ends: tests with deadlines, leaders that are cut off, and requests that are too
//! large.

use std::time::Duration;

use kvapi::{Clerk as _, Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, Version};
use kvraft::Reads;
use labrpc::LinkFaults;
use tester::kv::GenericTest;
use tester::{Cluster, assert_eq, lab_test};

use crate::harness::{Servers, set_up};

/// The maximum time of a call while a minority is cut off: an election, and the time for which the
/// old leader keeps a request.
const LIMIT: Duration = Duration::from_secs(4);

/// The leader that the clerk used last is cut off from its group. It knows no other leader, but the
/// clerk can still reach it. The majority must answer before the network heals, for both kinds of
/// reads.
#[test]
fn a_leader_that_is_cut_off_keeps_no_client() {
    for reads in [Reads::Logged, Reads::ReadIndex] {
        lab_test!(move || {
            let (h, running) =
                Servers::new(5)
                    .set_up_versioned_with("Test: cut off", false, move |it| it.with_reads(reads));
            let ck = h.make_clerk();
            let first = h.put(&ck, "k", "old", Version::ZERO);
            assert_eq!(first, Ok(()), "the first Put of a key, while nothing fails");
            let (theirs, writer) = (h.clone(), ck.clone());
            let read = served_without(h.cluster(), running.leader(), move || {
                let _ = theirs.put(&writer, "k", "new", Version::new(1));
                theirs.get(&writer, "k")
            });
            assert_eq!(read, Ok(("new".to_owned(), Version::new(2))));
            h.cleanup();
        });
    }
}

/// The same test for the service with Put, Append and Get.
#[test]
fn a_leader_that_is_cut_off_keeps_no_client_of_the_early_service() {
    for reads in [Reads::Logged, Reads::ReadIndex] {
        lab_test!(move || {
            let (h, running) = Servers::new(5).set_up_reading(reads);
            h.cluster().begin("Test: cut off");
            let ck = h.make_clerk();
            h.append(&ck, "k", "old");
            let (theirs, writer) = (h.clone(), ck.clone());
            let read = served_without(h.cluster(), running.leader(), move || {
                theirs.append(&writer, "k", ", new");
                theirs.get(&writer, "k")
            });
            assert_eq!(read, "old, new");
            h.cleanup();
        });
    }
}

/// The result of `call`, which begins when this leader and a minority are cut off. The call must
/// return in time.
fn served_without<T: Send + 'static>(
    cluster: &Cluster,
    leader: usize,
    call: impl FnOnce() -> T + Send + 'static,
) -> T {
    let group = cluster.group(0);
    let (majority, minority) = group.make_partition(leader);
    group.partition(&majority, &minority);
    let begun = labrt::now();
    let calling = tester::spawn(call);
    while !calling.is_finished() && begun.elapsed() < LIMIT {
        labrt::sleep(Duration::from_millis(10));
    }
    assert!(calling.is_finished(), "the client still waits for the old leader");
    calling.join().expect("it has finished")
}

/// Without a majority, calls end at their deadlines, and report that the result is unknown.
#[test]
fn calls_end_at_their_deadlines() {
    lab_test!(|| {
        let (h, _) = set_up(&GenericTest { servers: 3, ..GenericTest::new("deadlines") });
        let ck = h.make_clerk();
        assert_eq!(h.put(&ck, "k", "v", Version::ZERO), Ok(()));
        h.cluster().group(0).shutdown_server(0);
        h.cluster().group(0).shutdown_server(1);
        let deadline = || labrt::now() + Duration::from_millis(500);
        let begun = labrt::now();
        assert_eq!(ck.get_until(deadline(), "k"), Err(Error::TimedOut));
        assert_eq!(ck.put_until(deadline(), "k", "w", Version::new(1)), Err(Error::TimedOut));
        let took = begun.elapsed().as_millis();
        assert!((990..1300).contains(&took), "two calls of 500 ms took {took} ms");
        h.cluster().cleanup();
    });
}

/// The same test for the service with Put, Append and Get.
#[test]
fn calls_of_the_early_service_end_at_their_deadlines() {
    lab_test!(|| {
        let (h, _) = Servers::new(3).set_up();
        let ck = h.make_clerk();
        h.append(&ck, "k", "a");
        h.cluster().group(0).shutdown_server(0);
        h.cluster().group(0).shutdown_server(1);
        let deadline = || labrt::now() + Duration::from_millis(500);
        let begun = labrt::now();
        let read = ck.bare().get_until(deadline(), "k");
        assert_eq!(
            read,
            Err(Error::TimedOut),
            "a Get from one of three servers, which may be behind"
        );
        assert_eq!(ck.bare().append_until(deadline(), "k", "b"), Err(Error::TimedOut));
        let took = begun.elapsed().as_millis();
        assert!((990..1300).contains(&took), "two calls of 500 ms took {took} ms");
        // The append was sent and may still take effect. The next one has its own number.
        let group = h.cluster().group(0);
        [0, 1].into_iter().for_each(|i| group.start_server(i));
        group.connect_all();
        assert_eq!(ck.bare().append("k", "c"), Ok(()));
        let value = ck.bare().get("k");
        assert!(["ac", "abc"].contains(&value.as_str()), "{value}");
        h.cluster().cleanup();
    });
}

/// A write is executed, but its answers are lost, so the call ends at its deadline. The clerk goes on
/// with another write. Catches: a new request that counts as a copy of the lost one.
#[test]
fn a_clerk_goes_on_after_lost_answers() {
    lab_test!(|| {
        let (h, _) = Servers::new(3).set_up();
        let ck = h.make_clerk();
        h.append(&ck, "k", "a");
        h.cluster().set_client_links(LinkFaults { cut_replies: true, ..LinkFaults::default() });
        let deadline = labrt::now() + Duration::from_millis(500);
        assert_eq!(ck.bare().append_until(deadline, "k", "b"), Err(Error::TimedOut));
        h.cluster().set_client_links(LinkFaults::default());
        assert_eq!(ck.bare().append("k", "c"), Ok(()));
        let value = ck.bare().get("k");
        assert!(value.ends_with('c'), "Append(k, c) was acknowledged, and is lost: {value:?}");
        h.cluster().cleanup();
    });
}

/// Several tasks append through one clerk, on a network that delays and loses messages. Catches: a
/// write that overtakes an earlier one of its clerk, which then counts as a copy.
#[test]
fn tasks_that_share_a_clerk_lose_no_append() {
    lab_test!(|| {
        let (h, _) = Servers::new(3).set_up();
        let ck = h.make_clerk();
        h.cluster().set_reliable(false);
        let append = |task: usize| {
            let ck = ck.clone();
            tester::spawn(move || (0..5).try_for_each(|_| ck.bare().append("k", &task.to_string())))
        };
        for task in (0..4).map(append).collect::<Vec<_>>() {
            assert_eq!(task.join().unwrap(), Ok(()));
        }
        let value = ck.bare().get("k");
        assert!(value.len() == 20, "of 20 Appends through one clerk, some are lost: {value:?}");
        h.cluster().cleanup();
    });
}

/// Keys and values that are too long are rejected at once and change nothing.
#[test]
fn what_is_too_large_is_refused() {
    lab_test!(|| {
        let (h, _) = set_up(&GenericTest { servers: 3, ..GenericTest::new("limits") });
        let ck = h.make_clerk();
        assert_eq!(h.put(&ck, "k", "v", Version::ZERO), Ok(()));
        let sent = h.cluster().bytes_total();
        let value = "v".repeat(MAX_VALUE_BYTES + 1);
        assert_eq!(ck.put("k", &value, Version::new(1)), Err(Error::TooLarge));
        let key = "k".repeat(MAX_KEY_BYTES + 1);
        assert_eq!(ck.put(&key, "v", Version::ZERO), Err(Error::TooLarge));
        assert_eq!(ck.get(&key), Err(Error::TooLarge));
        let sent = h.cluster().bytes_total() - sent;
        assert!(sent < 10_000, "{sent} bytes were sent");
        h.check_get(&ck, "k", "v", Version::new(1));
        h.cleanup();
    });
}

/// A value cannot grow beyond the limit, and a repeated request gets the same answer.
#[test]
fn a_value_does_not_grow_beyond_the_limit() {
    use kvraft::append::{
        Change, Machine, PutAppendArgs, PutAppendError, RequestId, SessionId, Stamp,
    };
    use rsm::Request as _;

    lab_test!(|| {
        let mut machine = Machine::default();
        let mut append = |number, bytes: usize| {
            let write = RequestId { session: SessionId::new(1), opened: Stamp::ZERO, number };
            let change = Change::Append("v".repeat(bytes));
            PutAppendArgs { write, key: "k".to_owned(), change }.execute(&mut machine)
        };
        assert_eq!(append(1, MAX_VALUE_BYTES), Ok(()));
        assert_eq!(append(2, 1), Err(PutAppendError::TooLarge), "an Append beyond the limit");
        assert_eq!(
            append(2, 1),
            Err(PutAppendError::TooLarge),
            "a repeated Append beyond the limit"
        );
        assert_eq!(append(1, MAX_VALUE_BYTES), Ok(()), "an old copy of an Append that has fitted");
        assert_eq!(machine.get("k").map(|value| value.len()), Some(MAX_VALUE_BYTES));
    });
}
