//! A clerk whose requests and pauses are recorded, for the tests of how a clerk retries.
//!
//! The clerk is the solution's own, so a test cannot look inside it. Instead, a [`MeteredEnd`] on
//! each of its connections notes every request and every reply in a shared [`Pace`].

use std::sync::Arc;
use std::time::Duration;

use labrpc::{Answer, ClientEnd, Request, Transport};
use labrt::Instant;
use parking_lot::Mutex;
use tester::{Client, ServerName, run_time};

use crate::harness::CheckedClerk;

/// A clerk that has the servers in this order, and the record of its requests.
pub fn metered_clerk(client: &Client, servers: &[ServerName]) -> (CheckedClerk, Arc<Mutex<Pace>>) {
    let pace = Arc::<Mutex<Pace>>::default();
    let metered = |&server: &ServerName| {
        let end = client.end_to(server);
        let pace = Arc::clone(&pace);
        ClientEnd::new(Arc::new(MeteredEnd { end, server, pace }))
    };
    (CheckedClerk::new(client, servers.iter().map(metered).collect()), pace)
}

/// When a clerk sent a request, and to which server.
#[derive(Clone, Copy)]
pub struct SentRequest {
    pub at: Duration,
    pub to: ServerName,
}

/// A clerk's requests, and its pauses: the times in which it has no request in flight.
#[derive(Default)]
pub struct Pace {
    /// All requests, oldest first.
    pub sent: Vec<SentRequest>,
    /// The lengths of the pauses that have ended.
    pub pauses: Vec<Duration>,
    /// The number of requests that have neither been answered nor failed yet.
    in_flight: usize,
    /// The start of the current pause, if there is one.
    idle_since: Option<Instant>,
}

impl Pace {
    fn on_request(&mut self, now: Instant, server: ServerName) {
        if let Some(idle_since) = self.idle_since.take()
            && now > idle_since
        {
            self.pauses.push(now - idle_since);
        }
        self.sent.push(SentRequest { at: run_time(), to: server });
        self.in_flight += 1;
    }

    fn on_reply(&mut self, now: Instant) {
        // A test may have reset the record while this request was in flight.
        self.in_flight = self.in_flight.saturating_sub(1);
        self.idle_since = (self.in_flight == 0).then_some(now);
    }
}

/// A client end that records the [`Pace`] of its clerk.
struct MeteredEnd {
    end: ClientEnd,
    server: ServerName,
    /// The simulator does not know this lock, so it must never be held while a request or a reply
    /// is passed on.
    pace: Arc<Mutex<Pace>>,
}

impl Transport for MeteredEnd {
    fn send(&self, request: Request, answer: Answer) {
        let now = labrt::now();
        self.pace.lock().on_request(now, self.server);

        let pace = Arc::clone(&self.pace);
        let on_reply = move |outcome| {
            let now = labrt::now();
            pace.lock().on_reply(now);
            answer.give(outcome);
        };
        self.end.forward(request, Answer::from_fn(on_reply));
    }
}
