//! Finds the servers at which a test aims its faults: leaders, followers, and the *store*, which
//! keeps the configuration. Also causes the outages of whole groups.
//!
//! Leaders are found by asking each server's Raft directly, so this works during partitions too.

use std::fmt;
use std::time::Duration;

use tester::{Client, ServerName, fatal};

use super::{CALL_LIMIT, GIDS, MoveFixture};
use crate::harness::SERVERS;
use crate::proxy::STORE_SERVER;

/// The ways in which a group can be out of service. In each, a call to one of its servers fails
/// or is answered at once, so the caller needs no timeout.
#[derive(Clone, Copy)]
pub enum Outage {
    /// No server answers.
    Down,
    /// One server answers `WrongLeader`, and the others are down.
    MajorityDown,
    /// All servers answer `WrongLeader`, because they cannot reach each other.
    Partitioned,
}

impl Outage {
    pub const ALL: [Outage; 3] = [Outage::Down, Outage::MajorityDown, Outage::Partitioned];
}

/// Continues a sentence whose subject is the group.
impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outage::Down => "is down",
            Outage::MajorityDown => "has no leader, because only one of its servers runs",
            Outage::Partitioned => "has no leader, because its servers cannot reach each other",
        })
    }
}

impl MoveFixture {
    /// Puts a group out of service. Its servers restart, so that none remains a leader.
    pub fn begin_outage(&self, gid: u64, outage: Outage) {
        let running_servers = match outage {
            Outage::Down => 0,
            Outage::MajorityDown => 1,
            Outage::Partitioned => SERVERS,
        };

        // A server that starts is not connected to its peers.
        let group = self.group(gid);
        group.shutdown();
        for server in 0..running_servers {
            group.start_server(server);
        }
    }

    /// Starts the servers of a group that are down, and connects all of them.
    pub fn end_outage(&self, gid: u64) {
        let group = self.group(gid);
        for server in (0..SERVERS).filter(|&server| !group.is_running(server)) {
            group.start_server(server);
        }
        group.connect_all();
    }

    /// Waits until exactly one running server of the group claims to lead it.
    pub fn wait_for_leader(&self, gid: u64) -> ServerName {
        const POLL_INTERVAL: Duration = Duration::from_millis(20);

        let group = self.group(gid);
        let claims_to_lead = |&server: &usize| {
            self.leader_among(gid, |index| index == server && group.is_running(index)).is_some()
        };

        let start = labrt::now();
        loop {
            let leaders: Vec<usize> = (0..SERVERS).filter(claims_to_lead).collect();
            if let [leader] = leaders[..] {
                return ServerName::new(gid, leader);
            }
            if start.elapsed() > CALL_LIMIT {
                fatal!(
                    "in {} s, the test never found exactly one leader in G{gid}: {}",
                    CALL_LIMIT.as_secs(),
                    group.situation()
                );
            }
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Waits for the group's leader, and returns the server after it.
    pub fn find_follower(&self, gid: u64) -> ServerName {
        ServerName::new(gid, (self.wait_for_leader(gid).index + 1) % SERVERS)
    }

    /// The leaders of all three groups. Waits for elections if necessary.
    pub fn leaders(&self) -> Vec<ServerName> {
        GIDS.iter().map(|&gid| self.wait_for_leader(gid)).collect()
    }

    /// The leaders and the store. Only calls to these servers count as steps of a controller.
    pub fn leaders_and_store(&self) -> Vec<ServerName> {
        self.leaders().into_iter().chain([STORE_SERVER]).collect()
    }

    /// The store and the servers of all three groups, without `excluded`.
    pub fn servers_except(&self, excluded: &[ServerName]) -> Vec<ServerName> {
        GIDS.iter()
            .flat_map(|&gid| self.group(gid).server_names())
            .chain([STORE_SERVER])
            .filter(|server| !excluded.contains(server))
            .collect()
    }
}

/// Lets a client reach these servers and no others.
pub fn connect_only_to(client: &Client, servers: &[ServerName]) {
    client.disconnect_all();
    client.connect_to(servers);
}
