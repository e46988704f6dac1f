//! Clerks for the Put/Append/Get service whose operations are recorded in a history.

use kvapi::append::Clerk;
use labrpc::ClientEnd;

use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::fatal;
use crate::kv::clerk;
use crate::kv::harness::{Api, Harness};
use crate::kv::op_log::{Answer, Op, Request, done};
use crate::kv::verdict::{Legality, judge_append_history};

/// The service of the earlier editions: Put, Append and Get, without versions.
#[derive(Debug)]
pub struct Unversioned;

impl Api for Unversioned {
    type Clerk = dyn Clerk + Send + Sync;

    fn judge(ops: &[Op]) -> Legality {
        judge_append_history(ops)
    }
}

/// A clerk with its network client. Clones are handles to the same clerk.
pub type TestClerk = clerk::TestClerk<dyn Clerk + Send + Sync>;

/// The harness of the service with Put, Append and Get.
///
/// A write with an unknown outcome fails the test, unless the test uses
/// [`try_append`](AppendHarness::try_append).
pub type AppendHarness = Harness<Unversioned>;

impl Harness<Unversioned> {
    /// A harness over this cluster. `make_clerk` gets a client and its client ends to the servers
    /// of group 0.
    pub fn new<C: Clerk + Send + Sync + 'static>(
        cluster: Cluster,
        make_clerk: impl Fn(&Client, Vec<ClientEnd>) -> C + Send + Sync + 'static,
    ) -> AppendHarness {
        let boxed = move |client: &Client, servers| Box::new(make_clerk(client, servers)) as _;
        let random_keys = false;
        Harness::with_maker(cluster, boxed, random_keys)
    }

    /// Performs a Get, records it in the history and counts it.
    #[track_caller]
    pub fn get(&self, clerk: &TestClerk, key: &str) -> String {
        let request = Request::Get { key: key.to_owned() };
        let result = self.record(
            clerk,
            request,
            |clerk, deadline| clerk.get_until(deadline, key),
            |value| Answer::Text(value.as_str().into()),
        );
        self.cluster().op();
        match result {
            Ok(value) => value,
            Err(error) => fatal!("Get({}) gave {error}", key.escape_debug()),
        }
    }

    /// Performs a Put, records it in the history and counts it.
    #[track_caller]
    pub fn put(&self, clerk: &TestClerk, key: &str, value: &str) {
        let request = Request::Set { key: key.to_owned(), value: value.to_owned() };
        let result = self.record(
            clerk,
            request,
            |clerk, deadline| clerk.put_until(deadline, key, value),
            done,
        );
        self.cluster().op();
        if let Err(error) = result {
            fatal!("Put({}, {value:?}) gave {error}", key.escape_debug());
        }
    }

    /// Performs an Append, records it in the history and counts it.
    #[track_caller]
    pub fn append(&self, clerk: &TestClerk, key: &str, value: &str) {
        if let Err(error) = self.try_append(clerk, key, value) {
            fatal!("Append({}, {value:?}) gave {error}", key.escape_debug());
        }
    }

    /// Performs an Append during which the service may forget the client. It is recorded and
    /// counted like any other.
    ///
    /// # Errors
    /// Returns the clerk's error.
    pub fn try_append(
        &self,
        clerk: &TestClerk,
        key: &str,
        value: &str,
    ) -> Result<(), kvapi::Error> {
        let request = Request::Append { key: key.to_owned(), value: value.to_owned() };
        let result = self.record(
            clerk,
            request,
            |clerk, deadline| clerk.append_until(deadline, key, value),
            done,
        );
        self.cluster().op();
        result
    }

    /// Fails the test unless the key has this value.
    #[track_caller]
    pub fn check(&self, clerk: &TestClerk, key: &str, value: &str) {
        let got = self.get(clerk, key);
        if got != value {
            crate::safety::violation!("Get({key}) gave {got:?}, expected {value:?}");
        }
    }
}
