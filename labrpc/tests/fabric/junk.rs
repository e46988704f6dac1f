//! The test server, and a network for it.
//!
//! It mirrors the `JunkServer` of the course's tests in Go, and keeps that server's method names
//! and replies on the wire, so that the two test suites can be compared.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{CallError, ClientEnd, Method, Name, Network, Server, Service};
use labrt::Mutex;
use serde::{Deserialize, Serialize};

/// Declares a method of the service `JunkServer`.
macro_rules! junk_method {
    ($name:ident = $wire_name:literal: $args:ty => $reply:ty) => {
        pub(crate) struct $name;
        impl Method for $name {
            const SERVICE: &'static str = "JunkServer";
            const METHOD: &'static str = $wire_name;
            type Args = $args;
            type Reply = $reply;
        }
    };
}

pub(crate) use junk_method;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct JunkArgs {
    pub(crate) x: i32,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct JunkReply {
    pub(crate) x: String,
}

junk_method!(ParseNumber = "Handler1": String => i32);
junk_method!(RecordNumber = "Handler2": i32 => String);
junk_method!(SlowNegate = "Handler3": i32 => i32);
junk_method!(TakeBoxed = "Handler4": Box<JunkArgs> => JunkReply);
junk_method!(TakeByValue = "Handler5": JunkArgs => JunkReply);
junk_method!(TextLength = "Handler6": String => usize);
junk_method!(MakeText = "Handler7": usize => String);

/// How long [`SlowNegate`] takes, so that a test can interrupt a handler while it runs.
const SLOW_HANDLER_TIME: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct JunkServer {
    /// The arguments of [`RecordNumber`], in order of execution. As in the course, most other
    /// handlers take this lock too.
    numbers: Mutex<Vec<i32>>,
}

impl JunkServer {
    /// Shows which calls of [`RecordNumber`] were executed, and how often.
    pub(crate) fn recorded_numbers(&self) -> Vec<i32> {
        self.numbers.lock().clone()
    }

    pub(crate) fn service(self: &Arc<JunkServer>) -> Service {
        Service::new("JunkServer")
            .method::<ParseNumber>(self.locking(|_, text: String| text.parse().unwrap_or(0)))
            .method::<RecordNumber>(self.locking(|numbers, number| {
                numbers.push(number);
                format!("handler2-{number}")
            }))
            .method::<SlowNegate>(self.locking(|_, number: i32| {
                labrt::sleep(SLOW_HANDLER_TIME);
                -number
            }))
            .method::<TakeBoxed>(|_| JunkReply { x: "pointer".into() })
            .method::<TakeByValue>(|_| JunkReply { x: "no pointer".into() })
            .method::<TextLength>(self.locking(|_, text: String| text.len()))
            .method::<MakeText>(self.locking(|_, count| "y".repeat(count)))
    }

    /// Returns a handler that runs `body` under the server's lock.
    fn locking<Args, Reply>(
        self: &Arc<JunkServer>,
        body: fn(&mut Vec<i32>, Args) -> Reply,
    ) -> impl Fn(Args) -> Reply + use<Args, Reply> {
        let server = Arc::clone(self);
        move |args| body(&mut server.numbers.lock(), args)
    }
}

/// A network with one test server.
pub(crate) struct Fixture {
    pub(crate) network: Network,
    pub(crate) junk: Arc<JunkServer>,
    server: Name,
}

impl Fixture {
    /// Creates a reliable network, and registers the server under this name.
    pub(crate) fn new(server: impl Into<Name>) -> Fixture {
        let network = Network::new();
        let junk = Arc::new(JunkServer::default());
        let server = server.into();
        network.add_server(server.clone(), Server::new().add(junk.service()));
        Fixture { network, junk, server }
    }

    /// An enabled end that is connected to the server.
    pub(crate) fn end(&self, name: impl Into<Name>) -> ClientEnd {
        let name = name.into();
        let end = self.disabled_end(name.clone());
        self.network.enable(name, true).unwrap();
        end
    }

    /// A disabled end that is connected to the server.
    pub(crate) fn disabled_end(&self, name: impl Into<Name>) -> ClientEnd {
        let name = name.into();
        let end = self.network.make_end(name.clone()).unwrap();
        self.network.connect(name, self.server.clone()).unwrap();
        end
    }
}

/// Has the server record `number`. Its reply is `handler2-<number>`.
pub(crate) fn record_number(end: &ClientEnd, number: i32) -> Result<String, CallError> {
    end.call::<RecordNumber>(&number)
}
