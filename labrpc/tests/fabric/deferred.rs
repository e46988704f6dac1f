//! Deferred handlers, which return immediately and reply later through a [`Responder`].

use std::assert_matches;
use std::sync::Arc;

use labrpc::{CallError, ClientEnd, Method, Network, Responder, Server, Service};
use labrt::{Node, now, spawn};

use crate::{enabled_end, eventually, in_simulator, ms, on_both_backends, thread_slack};

struct Wait;

impl Method for Wait {
    const SERVICE: &'static str = "Bell";
    const METHOD: &'static str = "Wait";
    type Args = u32;
    type Reply = String;
}

/// A call that the server has received and not yet answered.
struct HeldCall {
    number: u32,
    responder: Responder<Wait>,
}

/// A server whose callers wait until the test answers them.
struct HoldingServer {
    network: Network,
    waiting: Arc<labrt::Mutex<Vec<HeldCall>>>,
}

impl HoldingServer {
    fn new(node: &Node) -> HoldingServer {
        let network = Network::new();
        let waiting = Arc::new(labrt::Mutex::new(Vec::new()));
        let service = Service::new(Wait::SERVICE).deferred_method::<Wait>({
            let waiting = Arc::clone(&waiting);
            move |number, responder| waiting.lock().push(HeldCall { number, responder })
        });
        network.add_server("bell", Server::on(node.clone()).add(service));
        HoldingServer { network, waiting }
    }

    fn end(&self) -> ClientEnd {
        enabled_end(&self.network, "end", "bell")
    }

    fn waiting_count(&self) -> usize {
        self.waiting.lock().len()
    }

    fn take_calls(&self) -> Vec<HeldCall> {
        std::mem::take(&mut *self.waiting.lock())
    }
}

/// Each caller gets the answer to its own call, in any order and from any task. No call needs a
/// task that waits.
#[test]
fn each_caller_gets_its_answer() {
    on_both_backends(|| {
        let node = Node::new("bell");
        let server = HoldingServer::new(&node);
        let end = server.end();

        let calls: Vec<_> = (0..50)
            .map(|number| {
                let end = end.clone();
                spawn(move || end.call::<Wait>(&number))
            })
            .collect();
        eventually(|| server.waiting_count() == 50 && node.live_tasks() == 0);

        // Answer in the opposite order of arrival.
        for HeldCall { number, responder } in server.take_calls().into_iter().rev() {
            responder.respond(&format!("{number}!"));
        }
        for (number, call) in calls.into_iter().enumerate() {
            assert_eq!(call.join().unwrap(), Ok(format!("{number}!")));
        }
        assert_eq!(server.network.total_count(), 50);
    });
}

/// If its responder is dropped, a caller gets `NoReply` within 100 ms.
#[test]
fn a_dropped_responder_is_no_reply() {
    on_both_backends(|| {
        let server = HoldingServer::new(&Node::new("bell"));
        let end = server.end();
        let call = spawn(move || (end.call::<Wait>(&1), now()));
        eventually(|| server.waiting_count() == 1);

        let dropped_at = now();
        drop(server.take_calls());
        let (reply, ended_at) = call.join().unwrap();
        assert_eq!(reply, Err(CallError::NoReply));
        let took = ended_at - dropped_at;
        assert!(took < ms(100) + thread_slack(), "took {took:?}");
    });
}

/// A successful answer for a deleted server does not reach the caller.
#[test]
fn the_answer_of_a_deleted_server_is_no_reply() {
    on_both_backends(|| {
        let server = HoldingServer::new(&Node::new("bell"));
        let end = server.end();
        let call = spawn(move || end.call::<Wait>(&1));
        eventually(|| server.waiting_count() == 1);

        server.network.delete_server("bell");
        for HeldCall { responder, .. } in server.take_calls() {
            responder.respond(&"too late".to_owned());
        }
        assert_eq!(call.join().unwrap(), Err(CallError::NoReply));
    });
}

/// Responders that a server keeps for later do not keep the server alive. They are dropped when it
/// crashes or is deleted.
#[test]
fn a_crash_frees_what_was_kept_for_later() {
    in_simulator(|| {
        let node = Node::new("bell");
        let server = HoldingServer::new(&node);
        let end = server.end();
        let call = spawn(move || end.call::<Wait>(&1));
        eventually(|| server.waiting_count() == 1);

        let kept = Arc::downgrade(&server.waiting);
        node.crash().unwrap();
        server.network.delete_server("bell");
        drop(server);
        assert!(kept.upgrade().is_none(), "the list owns a call that owns the list");
        assert_eq!(call.join().unwrap(), Err(CallError::NoReply));
    });
}

/// Arguments of the wrong type are rejected before the handler sees them.
#[test]
fn junk_is_refused() {
    struct WaitWithTexts;
    impl Method for WaitWithTexts {
        const SERVICE: &'static str = Wait::SERVICE;
        const METHOD: &'static str = Wait::METHOD;
        type Args = Vec<String>;
        type Reply = String;
    }

    on_both_backends(|| {
        let server = HoldingServer::new(&Node::new("bell"));
        let reply = server.end().call::<WaitWithTexts>(&vec!["one".to_owned(), "two".to_owned()]);
        assert_matches!(reply, Err(CallError::Decode { .. }));
        assert_eq!(server.waiting_count(), 0);
    });
}

/// The server can see that a caller has given up, and can skip work for it.
#[test]
fn a_caller_that_gave_up_is_not_awaited() {
    on_both_backends(|| {
        let server = HoldingServer::new(&Node::new("bell"));
        let end = server.end();
        let call = spawn(move || end.call_within::<Wait>(ms(200), &1));
        eventually(|| server.waiting_count() == 1);

        let responder = server.take_calls().pop().unwrap().responder;
        assert!(responder.is_awaited());
        assert_eq!(call.join().unwrap(), Err(CallError::NoReply));
        assert!(!responder.is_awaited());

        // Replying anyway is harmless.
        responder.respond(&"too late".to_owned());
    });
}
