//! A server becomes unreachable while its handler runs. The call must then fail within 100 ms, as
//! if the caller checked on its server at that interval.

use std::time::Duration;

use labrpc::{CallError, ClientEnd, Network, Server, Service};
use labrt::channel::Receiver;
use labrt::{now, spawn};

use crate::junk::{Fixture, SlowNegate, record_number};
use crate::{enabled_end, in_simulator, ms, on_both_backends, thread_slack};

const SERVER: &str = "server99";
const END: &str = "end1-99";

/// The time within which a caller notices that its server has become unreachable.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Reply = Result<i32, CallError>;

/// Calls [`SlowNegate`] in a new task, and returns the channel on which the result arrives.
fn call_in_background(end: ClientEnd) -> Receiver<Reply> {
    let (done, finished) = labrt::channel::bounded(1);
    spawn(move || {
        let _ = done.send(end.call::<SlowNegate>(&99));
    });
    finished
}

/// Calls a handler that takes 20 s, runs `kill` after one second, and checks that the call ends in
/// time.
fn check_call_is_ended_by(kill: impl FnOnce(&Fixture)) {
    let fixture = Fixture::new(SERVER);
    let finished = call_in_background(fixture.end(END));
    labrt::sleep(ms(1000));
    assert!(
        finished.recv_timeout(POLL_INTERVAL).is_err(),
        "the call returned while its handler runs"
    );

    let start = now();
    kill(&fixture);
    let reply = finished.recv_timeout(POLL_INTERVAL + thread_slack());
    assert_eq!(reply, Ok(Err(CallError::NoReply)), "after {:?}", start.elapsed());
}

/// TestKilled: the server is deleted.
#[test]
fn deleted_server() {
    on_both_backends(|| check_call_is_ended_by(|fixture| fixture.network.delete_server(SERVER)));
}

/// A new server under the same name does not take over the old one's calls.
#[test]
fn replaced_server() {
    on_both_backends(|| {
        check_call_is_ended_by(|fixture| fixture.network.add_server(SERVER, Server::new()))
    });
}

/// A partition ends the calls that are in flight across it.
#[test]
fn disabled_end() {
    on_both_backends(|| {
        check_call_is_ended_by(|fixture| fixture.network.enable(END, false).unwrap())
    });
}

/// A deleted end behaves like a disabled one.
#[test]
fn deleted_end() {
    on_both_backends(|| check_call_is_ended_by(|fixture| fixture.network.delete_end(END).unwrap()));
}

/// A call goes on if its end is enabled again before the caller's next check.
#[test]
fn a_short_interruption_goes_unnoticed() {
    // On threads, the test can stall while the end is disabled, and the caller would notice.
    in_simulator(|| {
        let fixture = Fixture::new(SERVER);
        let end = fixture.end(END);
        let finished = call_in_background(end.clone());
        labrt::sleep(ms(50));

        fixture.network.enable(END, false).unwrap();
        fixture.network.enable(END, true).unwrap();
        assert!(finished.recv_timeout(3 * POLL_INTERVAL).is_err());

        // The next interruption is still noticed.
        fixture.network.enable(END, false).unwrap();
        assert_eq!(finished.recv_timeout(POLL_INTERVAL), Ok(Err(CallError::NoReply)));
    });
}

/// If a handler finishes after its server was removed, its reply is dropped.
#[test]
fn the_reply_of_a_dead_server_is_refused() {
    on_both_backends(|| {
        let network = Network::new();
        let (release, released) = labrt::channel::bounded::<()>(0);
        let slow = Service::new("JunkServer").method::<SlowNegate>(move |number| {
            let _ = released.recv();
            -number
        });
        network.add_server("server", Server::new().add(slow));
        let end = enabled_end(&network, "end", "server");

        // The handler is held until its server is gone.
        let finished = call_in_background(end);
        labrt::sleep(ms(20));
        network.delete_server("server");
        release.send(()).unwrap();
        assert_eq!(finished.recv(), Ok(Err(CallError::NoReply)));

        let counted = network.total_bytes();
        labrt::sleep(ms(20));
        assert_eq!(network.total_bytes(), counted, "a reply that is not delivered is not counted");
    });
}

/// A caller checks its server while the reply is held back, and continues to wait for the reply.
#[test]
fn a_poll_leaves_held_replies_alone() {
    in_simulator(|| {
        let fixture = Fixture::new(SERVER);
        fixture.network.set_long_reordering(true);
        let end = fixture.end(END);
        let call = |number| {
            let end = end.clone();
            spawn(move || record_number(&end, number).is_ok())
        };
        let calls: Vec<_> = (0..20).map(call).collect();

        // Disable and enable the end while the requests are in flight, which takes at least 100 µs.
        // The callers check their servers within 100 ms, when all replies have been sent.
        labrt::sleep(Duration::from_micros(50));
        fixture.network.enable(END, false).unwrap();
        fixture.network.enable(END, true).unwrap();
        labrt::sleep(ms(1));
        fixture.network.delete_server(SERVER);

        let succeeded = calls.into_iter().map(|call| call.join().unwrap());
        assert_eq!(succeeded.filter(|succeeded| *succeeded).count(), 20);
    });
}
