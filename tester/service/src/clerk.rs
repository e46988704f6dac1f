//! A clerk that tells the oracle when it waits.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use labrt::Instant;
use rsm::exactly_once::{CallError, Clerk, Requester, Service};
use rsm::queries::Queries;
use tester::{Client, Cluster, Group, Waiting, fatal};

/// A [`Clerk`] whose waits the [oracle](tester::oracle) judges: while a nemesis runs, the test
/// fails if a call or a query takes too long although a majority of the group is healthy.
///
/// It dereferences to the clerk for `wait` and its variants, which may rightly take any time. The
/// `async` methods and calls through a `&Clerk` are not judged either, so let your own client code
/// accept a [`Requester`].
pub struct TestClerk<M> {
    clerk: Clerk<M>,
    client: Client,
    group: Group,
}

impl<M: Service> TestClerk<M> {
    /// A clerk of group `gid`, on a new client of the cluster. The test fails if there is no such
    /// group, or if it has no servers.
    #[track_caller]
    pub fn new(cluster: &Cluster, gid: u64) -> TestClerk<M> {
        let (group, client) = (cluster.group(gid), cluster.make_client());
        match Clerk::new(client.ends_to(&group.server_names())) {
            Ok(clerk) => TestClerk { clerk, client, group },
            Err(error) => fatal!("cannot make a clerk for group {gid}: {error}"),
        }
    }

    /// The clerk's connections, which a test can cut.
    pub fn client(&self) -> &Client {
        &self.client
    }

    fn waiting(&self, what: &str) -> Waiting {
        let (client, gid) = (self.client.number(), self.group.gid());
        self.group.waiting(|| format!("a {what} of client {client} to group {gid}"))
    }

    /// [`Clerk::call`], with its errors.
    pub fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self.call_until(labrpc::NEVER, request)
    }

    /// [`Clerk::call_within`], with its errors.
    pub fn call_within(
        &self,
        timeout: Duration,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        self.call_until(labrt::now() + timeout, request)
    }

    /// [`Clerk::call_until`], with its errors.
    pub fn call_until(
        &self,
        deadline: Instant,
        request: M::Request,
    ) -> Result<M::Reply, CallError> {
        let _waiting = self.waiting("call");
        self.clerk.call_until(deadline, request)
    }
}

impl<M: Queries> TestClerk<M> {
    /// [`Clerk::query`], with its errors.
    pub fn query(&self, query: M::Query) -> Result<Option<M::Answer>, CallError> {
        self.query_until(labrpc::NEVER, query)
    }

    /// [`Clerk::query_within`], with its errors.
    pub fn query_within(
        &self,
        timeout: Duration,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        self.query_until(labrt::now() + timeout, query)
    }

    /// [`Clerk::query_until`], with its errors.
    pub fn query_until(
        &self,
        deadline: Instant,
        query: M::Query,
    ) -> Result<Option<M::Answer>, CallError> {
        let _waiting = self.waiting("query");
        self.clerk.query_until(deadline, query)
    }
}

impl<M: Service> Requester<M> for TestClerk<M> {
    fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        TestClerk::call(self, request)
    }
}

impl<M> Deref for TestClerk<M> {
    type Target = Clerk<M>;

    fn deref(&self) -> &Clerk<M> {
        &self.clerk
    }
}

impl<M> fmt::Debug for TestClerk<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (client, group) = (self.client.number(), self.group.gid());
        f.debug_struct("TestClerk").field("client", &client).field("group", &group).finish()
    }
}
