//! Part 5A: a group other than the first one serves only the shards that it has been given.
//!
//! No configuration sends a clerk to a group that has never had its shard, so the test does that by
//! force: the clerk's proxy diverts its requests from group 1, the owner, to group 3.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use shardkv::ShardClerk;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{ServerName, lab_test};

use super::move_fixture::{MOVING_SHARD, Method, MoveFixture, REQUEST_TIME, long_test, main_key};
use crate::proxy::{Proxy, STORE_SERVER};

/// The group that owns the shard throughout the test.
const OWNER_GID: u64 = 1;
/// A group that has never owned it.
const OTHER_GID: u64 = 3;

/// The maximum number of times that the test makes a call in order to get a reply from the group.
const MAX_ATTEMPTS: usize = 10;

/// The key never has this version, so a Put that names it changes nothing in any group.
const UNREACHED_VERSION: Version = Version::new(1_000_000);

/// A clerk's Get and Put reach a group that has never had the shard. This happens to a clerk with a
/// stale configuration if a former owner rejoins with empty disks, and `ErrNoKey` would then deny a
/// key that exists. Catches: groups that all start out serving every shard.
#[test]
fn a_new_group_serves_no_other_shards_5a() {
    lab_test!(long_test(), || {
        let fixture =
            MoveFixture::new("Test (5A): requests for a shard that a group never had ...");
        let key = main_key(MOVING_SHARD);
        fixture.write(&fixture.make_clerk(), &key);

        let clerk = DivertedClerk::new(&fixture);
        for method in [Method::Get, Method::Put] {
            match clerk.call_until_replied(&fixture, method, &key) {
                Some(call) if call.result == Err(Error::NoKey) => {
                    Findings::of_run().fail(explain_denied_key(&fixture, &key, &call));
                }
                // A correct group replies `WrongGroup` until the clerk's deadline has passed.
                Some(_) => {}
                None => tester::verdicts::skip_check(&format!(
                    "the clerk gets no reply from G{OTHER_GID} to a {method} for a shard that \
                     G{OTHER_GID} never owned"
                )),
            }
        }
        fixture.finish();
    });
}

/// A clerk whose requests all go to the wrong group.
///
/// Each solution defines its own RPCs, so only its own clerk can send them and read the replies.
/// This one runs without the fixture's checks, which would blame the owner for its answers.
struct DivertedClerk {
    clerk: ShardClerk,
    proxy: Proxy,
}

/// A call during which the wrong group has replied.
struct DivertedCall {
    method: Method,
    /// The server that has replied.
    server: ServerName,
    /// What the clerk has returned.
    result: Result<(), Error>,
    called_at: Duration,
    returned_at: Duration,
}

impl DivertedClerk {
    fn new(fixture: &MoveFixture) -> DivertedClerk {
        let proxy = Proxy::new(&fixture.cluster().make_client());
        let clerk = ShardClerk::new(proxy.connect(), &STORE_SERVER.to_string());
        DivertedClerk { clerk, proxy }
    }

    /// Makes short calls until one gets a reply other than `WrongLeader`. `None` if none does.
    fn call_until_replied(
        &self,
        fixture: &MoveFixture,
        method: Method,
        key: &str,
    ) -> Option<DivertedCall> {
        let start = run_time();
        for _ in 0..MAX_ATTEMPTS {
            self.proxy.divert_all_groups_to(fixture.wait_for_leader(OTHER_GID));
            let called_at = run_time();
            let result = self.call_briefly(method, key);

            // The proxy remembers the last such reply, which may belong to an earlier method.
            if let Some(reply) = self.proxy.recent_calls().reply
                && reply.received_at > start
            {
                return Some(DivertedCall {
                    method,
                    server: reply.server,
                    result,
                    called_at,
                    returned_at: run_time(),
                });
            }
        }
        None
    }

    /// Makes a call whose deadline leaves enough time for one reply.
    fn call_briefly(&self, method: Method, key: &str) -> Result<(), Error> {
        let deadline = labrt::now() + REQUEST_TIME;
        match method {
            Method::Get => self.clerk.get_until(deadline, key).map(drop),
            Method::Put => self.clerk.put_until(deadline, key, "v", UNREACHED_VERSION),
        }
    }
}

/// The report for a call that has returned `ErrNoKey`, although the owner has the key.
fn explain_denied_key(fixture: &MoveFixture, key: &str, call: &DivertedCall) -> Finding {
    let DivertedCall { method, server, called_at, returned_at, .. } = *call;
    let observed = format!(
        "G{OTHER_GID} has never owned shard {MOVING_SHARD}, but a clerk's {method}({key}) returns \
         ErrNoKey after a reply from G{OTHER_GID}; the key was written while G{OWNER_GID} owned it"
    );

    let owner = fixture.wait_for_leader(OWNER_GID);
    Finding::new("a group serves only its own shards", observed)
        .step(fixture.witness.written_at(key), [owner], format!("a Put has written {key}"))
        .step(called_at, [server], format!("the test diverts a {method} to G{OTHER_GID}"))
        .step(returned_at, [server], format!("the {method} returns ErrNoKey"))
        .hint(
            "does any group other than group 1 start out serving shards, or does the clerk turn \
             ErrWrongGroup into ErrNoKey?",
        )
}
