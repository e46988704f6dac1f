//! A clerk whose requests the test records, so that it can lose their replies and send them again.
//!
//! The clerk is the solution's own, and its RPC types are unknown here. So a [`Tap`] sits on each
//! of its connections, and treats requests as plain bytes.

use std::sync::Arc;
use std::time::Duration;

use labrpc::transport::{Answer, Request, Transport};
use labrpc::{ClientEnd, LinkFaults};
use parking_lot::Mutex;
use tester::timeline::run_time;
use tester::{Client, Cluster, ServerName};

use crate::append::harness::CheckedClerk;

/// One request of a clerk.
#[derive(Clone)]
pub struct SentRequest {
    /// When it was sent, measured from the start of the run.
    pub at: Duration,
    pub to: ServerName,
    pub request: Request,
    /// Whether a reply of any kind has come back.
    pub has_reply: bool,
}

impl SentRequest {
    /// Whether the request is about this key. labgob writes a string as its plain bytes.
    pub fn mentions(&self, key: &str) -> bool {
        self.bytes_around(key).is_some()
    }

    /// The bytes of the request before and after this key, if it is about the key.
    pub fn bytes_around(&self, key: &str) -> Option<(&[u8], &[u8])> {
        let args = &self.request.args;
        let at = args.windows(key.len()).position(|bytes| bytes == key.as_bytes())?;
        Some((&args[..at], &args[at + key.len()..]))
    }
}

/// What a clerk's taps share with the test.
#[derive(Default)]
struct Record {
    /// All requests so far, oldest first.
    sent: Vec<SentRequest>,
    /// A key. The next request that mentions it makes the clerk's links drop all replies.
    loss_trigger: Option<String>,
}

/// A clerk with its network client. Clones are handles to the same clerk.
#[derive(Clone)]
pub struct TappedClerk {
    /// What reports call it, such as `clerk A`.
    pub name: String,
    pub clerk: Arc<CheckedClerk>,
    pub client: Client,
    /// The simulator does not know this lock, so it must never be held while a request or a reply
    /// is passed on.
    record: Arc<Mutex<Record>>,
}

impl TappedClerk {
    /// A clerk that can reach all servers. Its list of them begins with a random one.
    pub fn new(cluster: &Cluster, name: &str) -> TappedClerk {
        let client = cluster.make_client();
        client.set_role(name);
        let mut servers = cluster.group(0).server_names();
        servers.rotate_left(labrt::random_range(0..cluster.n()));

        let record = Arc::<Mutex<Record>>::default();
        let tap = |server| {
            ClientEnd::new(Arc::new(Tap {
                client: client.clone(),
                server,
                record: Arc::clone(&record),
            }))
        };
        let clerk = CheckedClerk::new(&client, servers.into_iter().map(tap).collect());
        TappedClerk { name: name.to_owned(), clerk: Arc::new(clerk), client, record }
    }

    /// The name of the clerk's node in a failure report.
    pub fn node(&self) -> String {
        format!("client-{}", self.client.number())
    }

    /// The requests that the clerk has sent at or after `time`, oldest first.
    pub fn sent_since(&self, time: Duration) -> Vec<SentRequest> {
        let sent = &self.record.lock().sent;
        sent[sent.partition_point(|sent| sent.at < time)..].to_vec()
    }

    /// Like [`TappedClerk::sent_since`], but only the requests that mention `key`.
    pub fn sent_about(&self, key: &str, since: Duration) -> Vec<SentRequest> {
        self.sent_since(since).into_iter().filter(|sent| sent.mentions(key)).collect()
    }

    /// Drops all replies, starting with the next request about `key`. A clerk may first exchange
    /// other messages, for example to register itself.
    pub fn lose_replies_starting_with(&self, key: &str) {
        self.record.lock().loss_trigger = Some(key.to_owned());
    }

    /// Drops all its requests and replies.
    pub fn cut_off(&self) {
        let cut = LinkFaults { cut_requests: true, cut_replies: true, ..LinkFaults::default() };
        self.client.set_links(&cut);
    }

    /// Ends all faults of its links.
    pub fn reconnect(&self) {
        self.record.lock().loss_trigger = None;
        self.client.set_links(&LinkFaults::default());
    }

    /// Delivers another copy of a request to `server`, as a network may, and waits until it has
    /// been handled. The clerk sees neither the copy nor its reply.
    pub fn deliver_again(&self, sent: &SentRequest, server: ServerName) {
        let (done, handled) = labrt::oneshot::channel();
        let answer = Answer::from_fn(move |_| _ = done.send(()));
        self.client.end_to(server).forward(sent.request.clone(), answer);
        // A server need not reply to a request for which no clerk can be waiting.
        let _ = handled.recv_timeout(Duration::from_secs(1));
    }
}

/// The client end from a [`TappedClerk`] to one server.
struct Tap {
    client: Client,
    server: ServerName,
    record: Arc<Mutex<Record>>,
}

impl Transport for Tap {
    /// Records the request, forwards it, and later records whether it got a reply.
    fn send(&self, request: Request, answer: Answer) {
        let sent = SentRequest {
            at: run_time(),
            to: self.server,
            request: request.clone(),
            has_reply: false,
        };

        // Update the record, and release its lock before the network is used.
        let mut record = self.record.lock();
        let begins_loss = record.loss_trigger.take_if(|key| sent.mentions(key)).is_some();
        let position = record.sent.len();
        record.sent.push(sent);
        drop(record);

        if begins_loss {
            self.client.set_links(&LinkFaults { cut_replies: true, ..LinkFaults::default() });
        }

        let record = Arc::clone(&self.record);
        let note_reply = move |outcome: Result<_, _>| {
            record.lock().sent[position].has_reply = outcome.is_ok();
            answer.give(outcome);
        };
        self.client.end_to(self.server).forward(request, Answer::from_fn(note_reply));
    }
}
