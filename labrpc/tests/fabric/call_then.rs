//! Calls that do not block. Their callback must run exactly once, whether or not a reply arrives.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.
//!
//! [`RecordNumber`] replies `handler2-<number>` immediately, whereas [`SlowNegate`] takes 20 s.

use std::sync::Arc;

use labrpc::transport::{Answer, Request, Transport};
use labrpc::{CallError, ClientEnd, Encoded, Method};
use labrt::channel::{self, Receiver};

use crate::junk::{Fixture, RecordNumber, SlowNegate};
use crate::{ms, on_both_backends, thread_slack};

/// Starts a call whose callback passes the result to the returned channel. The channel closes when
/// the callback is dropped.
fn start_call<M: Method>(end: &ClientEnd, args: M::Args) -> Receiver<Result<M::Reply, CallError>> {
    let (sender, receiver) = channel::unbounded();
    end.call_then::<M>(&args, move |outcome| drop(sender.send(outcome)));
    receiver
}

/// Each callback is called once, with the reply to its own call.
#[test]
fn every_caller_gets_its_reply() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");

        let calls: Vec<_> =
            (0..50).map(|number| start_call::<RecordNumber>(&end, number)).collect();
        for (number, call) in calls.into_iter().enumerate() {
            assert_eq!(call.recv(), Ok(Ok(format!("handler2-{number}"))));
            assert!(call.recv().is_err(), "call {number} has ended twice");
        }
    });
}

/// Arguments that were encoded once arrive at each server as others do.
#[test]
fn encoded_arguments_serve_several_calls() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        let args = Encoded::<RecordNumber>::new(&7).unwrap();

        for _ in 0..2 {
            let (sender, receiver) = channel::unbounded();
            end.call_encoded_then(&args, move |outcome| drop(sender.send(outcome)));
            assert_eq!(receiver.recv(), Ok(Ok("handler2-7".to_owned())));
        }
    });
}

/// If a server is deleted while its handler runs, the call ends without a reply within 100 ms.
#[test]
fn a_deleted_server_is_no_reply() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let receiver = start_call::<SlowNegate>(&fixture.end("end"), 99);
        labrt::sleep(ms(100));
        assert!(receiver.try_recv().is_err(), "the call returned while its handler runs");

        fixture.network.delete_server("server");
        assert_eq!(receiver.recv_timeout(ms(100) + thread_slack()), Ok(Err(CallError::NoReply)));
    });
}

/// If a transport drops a request, the call ends without a reply.
#[test]
fn a_dropped_answer_is_no_reply() {
    struct DroppingTransport;
    impl Transport for DroppingTransport {
        fn send(&self, _: Request, answer: Answer) {
            drop(answer);
        }
    }

    let receiver = start_call::<RecordNumber>(&ClientEnd::new(Arc::new(DroppingTransport)), 1);
    assert_eq!(receiver.try_recv(), Ok(Err(CallError::NoReply)));
}
