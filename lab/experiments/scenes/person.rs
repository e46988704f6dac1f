//! Alice and Bob, the clients in a scripted run of a cluster.
//!
//! They call the service through its *clerk*, the client library that retries until it finds the
//! leader. Most calls add a *step* to the run's story: a sentence such as "Bob gets x from S1, and
//! reads a", which a web page marks on that person's *lane* of a timeline. Because answers end up
//! in such sentences, they are plain text, such as `OK`, `a` or `ErrVersion`.

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use kvraft::versioned::Clerk;
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{ClientEnd, LinkFaults};
use labrt::events::{self, Operation};
use labrt::{Instant, JoinHandle};
use parking_lot::Mutex;
use tester::Client;

use crate::stage::{LATENCY, Service, Stage, ms};

/// The only key of all experiments.
pub const KEY: &str = "x";

/// How long a person waits for an answer. A clerk can try each server in this time.
pub const TIMEOUT: Duration = ms(4000);

/// The timeout of a Put that cannot be committed. It only has to reach the leader's log.
const SHORT_TIMEOUT: Duration = ms(120);

/// The answer of a call that has timed out.
pub const NO_ANSWER: &str = "no answer";

/// A client of the service. Clones are handles to the same client.
#[derive(Clone)]
pub struct Person {
    stage: Stage,
    name: &'static str,
    pub client: Client,
    /// The server to which the latest request went.
    last_server: Arc<Mutex<usize>>,
    key: String,
    /// Whether the steps mention versions.
    shows_versions: bool,
}

/// A connection to one server that records each use in [`Person::last_server`], so that a step can
/// say which server has answered.
struct TrackedEnd {
    person: Person,
    server: usize,
}

impl Transport for TrackedEnd {
    fn send(&self, request: Request, answer: Answer) {
        let TrackedEnd { person, server } = self;
        *person.last_server.lock() = *server;
        person.client.end_to(person.stage.address(*server)).forward(request, answer);
    }
}

impl Person {
    pub fn new(stage: &Stage, name: &'static str) -> Person {
        let client = stage.cluster.make_client();
        client.set_role(name);
        let stage = stage.clone();
        let key = KEY.to_owned();
        Person { stage, name, client, last_server: Arc::default(), key, shows_versions: false }
    }

    /// The same person, who uses another key than [`KEY`].
    pub fn with_key(&self, key: &str) -> Person {
        Person { key: key.to_owned(), ..self.clone() }
    }

    /// The same person, whose steps also mention the versions that they read and expect.
    pub fn with_versions(&self) -> Person {
        Person { shows_versions: true, ..self.clone() }
    }

    /// The name of this person's node in the trace, and so of their lane on the page.
    pub fn node(&self) -> String {
        format!("client-{}", self.client.number())
    }

    /// Adds a step on this person's lane.
    pub fn say(&self, text: impl Into<String>) {
        self.stage.add_step_and_pause(self.node(), text.into());
    }

    /// Client ends to these servers, in this order.
    pub fn ends(&self, servers: &[usize]) -> Vec<ClientEnd> {
        let ends = servers.iter().map(|&server| TrackedEnd { person: self.clone(), server });
        ends.map(|end| ClientEnd::new(Arc::new(end))).collect()
    }

    /// A clerk that tries `first`, and then the other servers of its group.
    pub fn clerk(&self, first: usize) -> Clerk {
        let mut servers = vec![first];
        if self.stage.service != Service::Shards {
            servers.extend(self.stage.all_servers().into_iter().filter(|&server| server != first));
        }
        Clerk::new(self.ends(&servers)).expect("there are servers")
    }

    /// Makes a call, which the page shows as a bar with this label. `call` gets its deadline.
    pub fn call(&self, label: &str, call: impl FnOnce(Instant) -> Result<String, Error>) -> String {
        let clerk = self.client.number() as i64;
        events::emit(|| Operation::Clerk { clerk, node: self.node() });
        events::emit(|| Operation::Called { clerk, request: label.to_owned() });

        let answer = match call(labrt::now() + TIMEOUT) {
            Ok(answer) => answer,
            Err(Error::TimedOut) => NO_ANSWER.to_owned(),
            Err(error) => format!("Err{error:?}"),
        };
        events::emit(|| Operation::Returned { clerk, answer: answer.clone() });
        answer
    }

    /// Where the latest call went: `S1`, or `S1 after trying S0` if it did not end at `first`.
    fn route(&self, first: usize) -> String {
        let last = *self.last_server.lock();
        let name = self.stage.name(last);
        if last == first { name } else { format!("{name} after trying {}", self.stage.name(first)) }
    }

    /// Like [`get`](Person::get), but adds no step to the story.
    pub fn get_silently(&self, server: usize) -> String {
        self.call("get", |deadline| {
            let (value, version) = self.clerk(server).get_until(deadline, &self.key)?;
            Ok(if self.shows_versions { format!("{value} at version {version}") } else { value })
        })
    }

    /// Gets the key, trying `server` first. Returns the value or the error.
    pub fn get(&self, server: usize) -> String {
        let answer = self.get_silently(server);
        let verb = if answer.starts_with("Err") { "is told" } else { "reads" };
        let name = self.name;
        let key = &self.key;
        let route = self.route(server);
        self.say(format!("{name} gets {key} from {route}, and {verb} {answer}"));
        answer
    }

    /// Like [`put`](Person::put), but adds no step to the story, and waits at most for `limit`.
    pub fn put_silently(
        &self,
        clerk: &Clerk,
        value: &str,
        version: u64,
        limit: Duration,
    ) -> String {
        self.call(&format!("put {value}"), |deadline| {
            let deadline = deadline.min(labrt::now() + limit);
            let version = Version::new(version);
            clerk.put_until(deadline, &self.key, value, version).map(|()| "OK".to_owned())
        })
    }

    /// Sets the key if it has this `version`, trying `server` first. Returns `OK` or the error.
    pub fn put(&self, server: usize, value: &str, version: u64) -> String {
        let answer = self.put_silently(&self.clerk(server), value, version, TIMEOUT);

        let expecting = format!(", expecting version {version}");
        let expecting = if self.shows_versions { expecting.as_str() } else { "" };
        let name = self.name;
        let key = &self.key;
        let route = self.route(server);
        self.say(format!(
            "{name} puts {key} = {value} at {route}{expecting}, and is told {answer}"
        ));
        answer
    }

    /// Puts `x` at a leader that is cut off, and soon gives up.
    pub fn put_in_vain(&self, server: usize, value: &str, version: u64) {
        let answer = self.put_silently(&self.clerk(server), value, version, SHORT_TIMEOUT);
        let name = self.name;
        let key = &self.key;
        self.say(format!(
            "{name} puts {key} = {value} at S{server}, which logs it but gives {answer}"
        ));
    }

    /// Starts a Put in the background, which tries only these `servers` and adds no step.
    pub fn start_put(&self, servers: &[usize], value: &str, version: u64) -> JoinHandle<String> {
        let clerk = Clerk::new(self.ends(servers)).expect("there are servers");
        let person = self.clone();
        let value = value.to_owned();
        tester::spawn(move || person.put_silently(&clerk, &value, version, TIMEOUT))
    }

    /// Loses the reply to the call that `start` begins, and every retry until
    /// [`reconnect`](Person::reconnect). Returns once the reply is lost.
    pub fn lose_reply<T>(&self, start: impl FnOnce() -> T) -> T {
        let lost = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        self.client.set_links(&lost);
        let call = start();
        // Wait for four messages: the request, a round trip to the followers, and the reply.
        labrt::sleep(4 * LATENCY + ms(5));
        self.client.set_links(&LinkFaults { cut_requests: true, ..lost });
        call
    }

    /// Removes all faults from this person's links.
    pub fn reconnect(&self) {
        self.client.set_links(&LinkFaults::default());
    }
}
