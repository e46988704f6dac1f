//! Crashes of a server's node. Only simulated nodes can crash.
//!
//! `SlowNegate` takes 20 s to reply, so its handler is still running when a test crashes the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrpc::{CallError, Server, Service};
use labrt::{Node, now, spawn};

use crate::junk::{Fixture, JunkServer, SlowNegate, record_number};
use crate::{eventually, in_simulator, ms, on_both_backends};

/// A network whose server has its own node.
fn fixture_with_node() -> (Fixture, Node) {
    let fixture = Fixture::new("server");
    let node = Node::new("server-node");
    let server = node.enter(|| Server::new().add(fixture.junk.service()));
    fixture.network.add_server("server", server);
    (fixture, node)
}

/// Handlers run on the node that was current when their server was created.
#[test]
fn handlers_run_on_the_servers_node() {
    on_both_backends(|| {
        let (fixture, node) = fixture_with_node();
        let end = fixture.end("end");
        assert_eq!(node.live_tasks(), 0);

        let call = spawn(move || end.call::<SlowNegate>(&1));
        eventually(|| node.live_tasks() == 1);

        fixture.network.cleanup();
        assert_eq!(call.join().unwrap(), Err(CallError::NoReply));
    });
}

/// If a handler ends because its node crashes, its caller gets `NoReply` within 100 ms. So do later
/// callers.
#[test]
fn a_crash_in_a_handler_ends_the_call() {
    in_simulator(|| {
        let (fixture, node) = fixture_with_node();
        let end = fixture.end("end");
        let call = spawn({
            let end = end.clone();
            move || (end.call::<SlowNegate>(&1), now())
        });
        labrt::sleep(ms(50));

        let crash = now();
        node.crash().unwrap();
        let (reply, ended) = call.join().unwrap();
        assert_eq!(reply, Err(CallError::NoReply));
        assert!(ended - crash < ms(100), "took {:?}", ended - crash);

        // Later calls fail too, and may take up to 1 ms more for the latency of their request.
        for number in 0..20 {
            let start = now();
            assert_eq!(record_number(&end, number), Err(CallError::NoReply));
            assert!(start.elapsed() < ms(101), "took {:?}", start.elapsed());
        }
        assert_eq!(fixture.junk.recorded_numbers(), []);

        // After a restart under the same name, the old end works again.
        let restarted = Arc::new(JunkServer::default());
        let node = Node::new("server-node again");
        fixture.network.add_server("server", Server::on(node).add(restarted.service()));
        assert_eq!(record_number(&end, 7).unwrap(), "handler2-7");
    });
}

/// Crashes at random moments under load. Every call ends, and the handler of every successful call
/// has run.
#[test]
fn crashes_under_load() {
    const CALLERS: i32 = 10;
    const CALLS_EACH: i32 = 50;

    in_simulator(|| {
        let (fixture, node) = fixture_with_node();

        let succeeded = Arc::new(AtomicU64::new(0));
        let mut callers = Vec::new();
        for caller in 0..CALLERS {
            let end = fixture.end(caller);
            let succeeded = Arc::clone(&succeeded);
            callers.push(spawn(move || {
                for number in 0..CALLS_EACH {
                    if record_number(&end, 100 * caller + number).is_ok() {
                        succeeded.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }));
        }

        // The calls need about 30 ms, so the crash comes while they are in progress.
        labrt::sleep(labrt::random_range(ms(1)..ms(20)));
        node.crash().unwrap();
        for caller in callers {
            caller.join().unwrap();
        }

        let ran = fixture.junk.recorded_numbers().len() as u64;
        let succeeded = succeeded.load(Ordering::Relaxed);
        assert!((1..=ran).contains(&succeeded), "{succeeded} of {ran}");
        assert!(ran < (CALLERS * CALLS_EACH) as u64, "the crash came too late");
    });
}

/// If a handler panics on threads, its caller gets no reply. (In a simulation the panic ends the
/// run.)
#[test]
fn a_panicking_handler_answers_nothing() {
    let fixture = Fixture::new("server");
    let service =
        Service::new("JunkServer").method::<SlowNegate>(|number| panic!("{number} is on purpose"));
    fixture.network.add_server("server", Server::new().add(service));
    assert_eq!(fixture.end("end").call::<SlowNegate>(&1), Err(CallError::NoReply));
}
