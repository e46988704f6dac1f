//! What a task on a server needs to call other groups, for example to pull a shard from its
//! previous owner. [`Harness::spawn_on_servers`](crate::Harness::spawn_on_servers) provides it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use labrpc::ClientEnd;
use rsm::exactly_once::{CallError, Clerk, Service};
use tester::{Client, ServerName};

use crate::background::OPERATOR_FAILS_ONE_IN;
use crate::clerk::new_clerk;
use crate::groups::Groups;

/// How long a server tries to deliver a delayed copy. It must give up, because it may have stopped.
const DELIVERY_TIME: Duration = Duration::from_secs(2);

/// One server of a [`Harness`](crate::Harness) as a caller, from its start to its crash or
/// shutdown. After that, its calls get no reply. Reports show them under the server's name.
///
/// The calls share the server's network faults. They are cut while it is disconnected, isolated,
/// mute, deaf, or on the side of a partition that has no majority. They also get the latency,
/// losses and duplicates of its group's links. A fault that names single links leaves them alone,
/// so a deposed leader may still reach other groups. The callee answers as it answers a client.
#[derive(Clone)]
pub struct Host {
    pub(crate) name: ServerName,
    /// The server's outgoing connections.
    pub(crate) client: Client,
    pub(crate) groups: Arc<Groups>,
}

impl Host {
    /// The number of the server's own group.
    pub fn group(&self) -> u64 {
        self.name.group
    }

    /// Ends to the servers of group `gid`, for RPCs of your own. The test fails if there is no such
    /// group.
    #[track_caller]
    pub fn ends(&self, gid: u64) -> Vec<ClientEnd> {
        // A server may still call a group that the test has removed. The cluster has forgotten such
        // a group, but the harness remembers it.
        let remembered = self.groups.members.lock().get(&gid).map(|member| member.group.clone());
        let group = match remembered {
            Some(removed) if self.groups.cluster.find_group(gid).is_none() => removed,
            _ => self.groups.cluster.group(gid),
        };
        self.client.ends_to(&group.server_names())
    }

    /// A new clerk of group `gid`, which may be the server's own. Like a `daemon::Client`, the
    /// result dereferences to a [`Clerk`].
    ///
    /// It is [flaky](crate::Harness::flaky_clerks), and fails one call in five during the faults.
    /// The oracle does not judge its waits, because its server may be cut off.
    #[track_caller]
    pub fn clerk<M: Service>(&self, gid: u64) -> Arc<Clerk<M>> {
        let ends = self.ends(gid);
        let background = Arc::clone(&self.groups.background);

        // The watcher runs at the start of each call. It either fails the call, or returns a guard
        // to hold during it. Nobody tracks the waits of a server, so that guard is empty.
        let clerk = new_clerk(ends.clone(), gid).with_watcher(move |request| {
            if !background.draw_failure(OPERATOR_FAILS_ONE_IN) {
                return Ok(Box::new(()));
            }

            // A request that has timed out may still arrive. A query has no effect to repeat.
            let request = request.and_then(|request| request.downcast_ref::<M::Request>());
            if let Some(request) = request.cloned() {
                let late_clerk = new_clerk::<M>(ends.clone(), gid);
                background
                    .maybe_send_late(move || _ = late_clerk.call_within(DELIVERY_TIME, request));
            }
            Err(CallError::TimedOut)
        });
        Arc::new(clerk)
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("name", &self.name).finish_non_exhaustive()
    }
}
