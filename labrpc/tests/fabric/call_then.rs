//! Calls that do not block. Their callback must run exactly once, whether or not a reply arrives.

use std::sync::Arc;

use labrpc::{Answer, CallError, ClientEnd, Encoded, Request, Transport};
use labrt::channel::{self, Receiver};

use crate::junk::{Fixture, RecordNumber, SlowNegate};
use crate::{ms, on_both_backends, thread_slack};

/// Starts a call whose callback passes the result to the returned channel. The channel closes when
/// the callback is dropped.
fn start_call(end: &ClientEnd, number: i32) -> Receiver<Result<String, CallError>> {
    let (sender, receiver) = channel::unbounded();
    end.call_then::<RecordNumber>(&number, move |outcome| drop(sender.send(outcome)));
    receiver
}

/// Each callback is called once, with the reply to its own call.
#[test]
fn every_caller_gets_its_reply() {
    on_both_backends(|| {
        let fixture = Fixture::new("server99");
        let end = fixture.end("end1-99");

        let calls: Vec<_> = (0..50).map(|number| start_call(&end, number)).collect();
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
        let fixture = Fixture::new("server99");
        let end = fixture.end("end1-99");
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
        let fixture = Fixture::new("server99");
        let (sender, receiver) = channel::unbounded();
        fixture
            .end("end1-99")
            .call_then::<SlowNegate>(&99, move |outcome| drop(sender.send(outcome)));
        labrt::sleep(ms(100));
        assert!(receiver.try_recv().is_err(), "the call returned while its handler runs");

        fixture.network.delete_server("server99");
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

    let receiver = start_call(&ClientEnd::new(Arc::new(DroppingTransport)), 1);
    assert_eq!(receiver.try_recv(), Ok(Err(CallError::NoReply)));
}
