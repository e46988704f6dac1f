//! The store of the configuration, wrapped so that the witness can follow its content.
//!
//! The witness must learn of each Put, and must be able to query the configuration without being
//! delayed by the test's faults. So the solution's server of lab 2 has two entrances:
//!
//! ```text
//!   clerks, controllers ──▶ network ──▶ wrapper ──┬──▶ kvsrv::KvServer
//!                                          │      │
//!   witness ◀──────── after each Put ──────┘      │
//!      └───────────── direct calls ───────────────┘
//! ```

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Error, Get, Put};
use labrpc::transport::{Answer, Caller, Request, Transport};
use labrpc::{CallError, ClientEnd, Server, Service};
use shardkv::Connect;

use crate::proxy::STORE_SERVER;

/// The time after which a direct call to any other server fails. It keeps retries from spinning.
const UNREACHABLE_DELAY: Duration = Duration::from_millis(100);

/// The two entrances of a running store.
pub struct Store {
    /// The service for the network.
    pub service: Service,
    /// Makes client ends that reach only the store, without faults or delays.
    pub connect_directly: Connect,
}

impl Store {
    /// Starts the server. `on_put` is called with the outcome of each Put from the network.
    pub fn start(on_put: impl Fn(Result<(), Error>) + Send + Sync + 'static) -> Store {
        let kv_server = kvsrv::KvServer::new();
        let server = Server::new().add(kv_server.service());
        let direct_end = ClientEnd::new(Arc::new(DirectTransport { server }));

        // The wrapper starts from the solution's service, so that it keeps any additional RPCs.
        let service = forward_gets(kv_server.service(), direct_end.clone());
        let service = forward_puts(service, direct_end.clone(), on_put);

        let connect_directly = Arc::new(move |name: &str| match name.parse() {
            Ok(STORE_SERVER) => direct_end.clone(),
            _ => ClientEnd::new(Arc::new(UnreachableTransport)),
        });
        Store { service, connect_directly }
    }
}

/// Replaces the service's handler of Get by one that passes the request on to `store`.
fn forward_gets(service: Service, store: ClientEnd) -> Service {
    service.deferred_method::<Get>(move |args, caller| {
        store.call_then::<Get>(&args, move |reply| {
            if let Ok(reply) = reply {
                caller.respond(&reply);
            }
        });
    })
}

/// Does the same for Put, and calls `on_put` before the reply is sent.
fn forward_puts(
    service: Service,
    store: ClientEnd,
    on_put: impl Fn(Result<(), Error>) + Send + Sync + 'static,
) -> Service {
    service.method::<Put>(move |args| {
        let reply = store.call::<Put>(&args).expect("the store answers a Put");
        on_put(reply.outcome);
        reply
    })
}

/// Hands each request straight to a server.
struct DirectTransport {
    server: Server,
}

impl Transport for DirectTransport {
    fn send(&self, request: Request, answer: Answer) {
        let caller = Box::new(DirectCaller { answer });
        self.server.serve(request.service, request.method, request.args, caller);
    }
}

/// Takes the reply to a direct call. It never stops waiting, because nothing can be lost.
struct DirectCaller {
    answer: Answer,
}

impl Caller for DirectCaller {
    fn is_awaited(&self) -> bool {
        true
    }

    fn answer(self: Box<Self>, outcome: Result<Vec<u8>, CallError>) {
        self.answer.give(outcome);
    }
}

/// Loses every request, so that the witness's queries cannot affect a group.
struct UnreachableTransport;

impl Transport for UnreachableTransport {
    fn send(&self, _request: Request, answer: Answer) {
        labrt::after(UNREACHABLE_DELAY, move || drop(answer));
    }
}
