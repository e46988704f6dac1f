//! How a backup finds the leader.

use std::process::Command;

use kvd::client::Client;
use kvd::store::Bytes;
use serde::{Deserialize, Serialize};

use crate::fixed_ports::{Servers, TIMEOUT};

/// The RPC with which a client fetches the parts of a backup. It is private in kvd, so it is
/// repeated here, with the same names for its request and its reply.
#[derive(Debug)]
struct Part;

#[derive(Serialize, Deserialize)]
struct Wanted {
    /// The backup to continue, or `None` to begin a new one.
    backup: Option<u64>,
    /// The offset of the part, in bytes.
    from: u64,
}

#[derive(Serialize, Deserialize)]
struct Found {
    backup: u64,
    length: u64,
    part: Bytes,
}

impl labrpc::Method for Part {
    const SERVICE: &'static str = "Backup";
    const METHOD: &'static str = "Part";
    type Args = Wanted;
    type Reply = Result<Found, String>;
}

/// Three servers with one key, and the id of a follower that knows the leader.
fn start_with_follower() -> (Servers, usize) {
    let servers = Servers::start();
    servers.put(1, "old");
    for id in 1..=3 {
        rig::wait_until_ready(servers.addresses[id], TIMEOUT);
    }
    let follower = servers.wait_for_follower();
    (servers, follower)
}

/// Asks a follower for three backups, and returns how many it has delivered. Returns `None` if an
/// RPC fails or there is an election, because the round then proves nothing.
fn count_backups_from_follower(servers: &Servers, endpoint: &wire::Endpoint) -> Option<usize> {
    let term = servers.term();
    let follower = servers.wait_for_follower() as u32;

    // One request would not be enough, because other calls are forwarded from the second one on.
    let mut delivered = 0;
    for _ in 0..3 {
        let reply = endpoint.end(follower).call::<Part>(&Wanted { backup: None, from: 0 }).ok()?;
        if reply.is_ok() {
            delivered += 1;
        }
    }
    (servers.term() == term).then_some(delivered)
}

/// A leader that is deposed during a download is a follower when the next part is requested. If it
/// forwarded that request, the new leader would not have the backup.
#[test]
fn a_follower_does_not_forward_requests_for_a_backup() {
    let (servers, _) = start_with_follower();
    let mut client = Client::new(servers.running_addresses(), TIMEOUT);
    let options = kvd::members::options_for_client(&mut client, "kvd".into(), None);
    let endpoint = wire::Endpoint::for_operator(options.unwrap()).unwrap();

    let backups_made = servers.wait_for("a round of requests in one term", || {
        count_backups_from_follower(&servers, &endpoint)
    });
    assert_eq!(backups_made, 0);
}

/// The operator's options predate the server that now leads.
#[test]
fn a_backup_finds_a_leader_that_the_options_do_not_list() {
    let (servers, follower) = start_with_follower();

    let file = servers.folder.join("backup");
    let mut backup = Command::new(rig::program("kvd"));
    backup.arg("backup").arg(&file).args(["--cluster", &servers.member_entry(follower)]);
    let title = rig::succeeds(&mut backup);
    assert!(title.contains(" 1 keys"), "{title}");
}
