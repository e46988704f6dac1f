//! Three key/value servers survive the crash of their leader: `make example`.
//!
//! The example runs in the simulator, so it takes no time and always prints the same lines. Call
//! `survive_a_crash` directly, and the same code runs on threads.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use kvraft::versioned::{Clerk, KvServer, Options};
use labrpc::{Group, Host};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Result<()> {
    labrt::sim::run(labrt::sim::Config::new(1), survive_a_crash)
        .result
        .map_err(|error| error.to_string())?
}

/// Writes a key, crashes the leader, reads the key from its successor, and restarts the old leader.
fn survive_a_crash() -> Result<()> {
    let group = Group::new(3); // a network, and three disks that are declared new
    let hosts = group.hosts();
    let mut servers = hosts.iter().map(start).collect::<Result<Vec<_>>>()?;

    let clerk = Clerk::new(group.ends())?; // finds the leader, and retries after failures
    clerk.put("colour", "blue", Version::ZERO)?;
    let old_leader = leader(&servers)?;
    println!("put colour = blue; S{old_leader} is the leader");

    servers[old_leader].kill();
    hosts[old_leader].stop_serving();
    println!("S{old_leader} crashes");

    let (value, version) = clerk.get("colour")?;
    println!("get colour = {value}, version {version}; S{} is the leader", leader(&servers)?);

    for number in 0..50 {
        clerk.put(&format!("key {number}"), "more", Version::ZERO)?;
    }
    println!("50 more puts; the two running servers replace their logs with snapshots");

    let before = hosts[old_leader].disk().snapshot_size();
    servers[old_leader] = start(&hosts[old_leader])?;
    labrt::sleep(Duration::from_secs(1));
    let after = hosts[old_leader].disk().snapshot_size();
    println!(
        "S{old_leader} restarts and catches up: its snapshot grows from {before} to {after} bytes"
    );
    Ok(())
}

/// Starts a server from the disk of `host`, and connects it to the network.
fn start(host: &Host) -> Result<KvServer> {
    let server = KvServer::start(Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        // A server takes a snapshot whenever its log approaches this many bytes.
        max_raft_state: Some(1000),
        tuning: Default::default(),
    })?;
    host.serve(server.services());
    Ok(server)
}

/// The index of the first server that considers itself the leader.
fn leader(servers: &[KvServer]) -> Result<usize> {
    let is_leader = |server: &KvServer| server.rsm().raft().state().is_leader();
    Ok(servers.iter().position(is_leader).ok_or("there is no leader")?)
}
