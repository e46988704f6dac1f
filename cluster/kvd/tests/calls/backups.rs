//! Backups that have to wait for their turn.
//!
//! The leader holds one backup at a time. A client's *turn* lasts until it has fetched the last
//! part, or until it has been silent for 30 s.

use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use crate::http2;
use crate::servers::{Servers, TIMEOUT};

/// More than one part of a backup, so that the leader has to keep it between two requests.
const STORE_BYTES: usize = 5_000_000;

/// Starts `count` servers, whose store has [`STORE_BYTES`] in the keys 0 to 9.
fn start_filled(count: usize) -> Servers {
    let servers = Servers::start(count);
    servers.fill(10, STORE_BYTES / 10);
    servers
}

/// Starts a backup that a signal kills at its first write, so that its turn lasts for 30 s.
fn interrupt_backup(servers: &Servers) {
    // The limit for the size of files causes SIGXFSZ, and the other limit prevents a core dump.
    let script = r#"ulimit -c 0; ulimit -f 1; exec "$KV" --servers "$SERVERS" backup interrupted"#;
    let output = servers.shell(script).output().unwrap();
    assert_eq!(output.status.code(), None, "{output:?}");
}

fn kv_backup(servers: &Servers, file: &str) -> Command {
    servers.shell(&format!(r#"exec "$KV" --servers "$SERVERS" backup {file} 2>&1"#))
}

/// Requests `count` backups over gRPC, and returns when the server has begun all these calls.
fn grpc_backups(servers: &Servers, server: usize, count: u32) -> TcpStream {
    let calls = http2::calls("Maintenance/Snapshot", &[], count);
    let windows = http2::open_windows(http2::WIDE_WINDOW, count);
    let stream = servers.send(server, [calls, windows].concat());
    let all_begun = format!("kvd_grpc_calls_total {count}\n");
    servers.rig.wait_until("the calls begin", || servers.metrics(server).contains(&all_begun));
    stream
}

#[test]
fn a_backup_into_a_missing_directory_does_not_delay_the_next() {
    let servers = start_filled(1);
    let failure = rig::text(&kv_backup(&servers, "missing/backup").output().unwrap());
    assert!(failure.contains("cannot create missing/backup"), "{failure}");

    // If the failed command had taken a turn, this one would wait for almost 30 s.
    let began = labrt::now();
    let printed = rig::succeeds(&mut kv_backup(&servers, "backup"));
    assert!(!printed.contains("waiting"), "{printed}");
    assert!(began.elapsed().as_secs() < 25, "it has waited for a turn to expire");
}

#[test]
fn waiting_backups_say_why_and_survive_a_change_of_leader() {
    let servers = start_filled(3);
    interrupt_backup(&servers);
    let leader = servers.wait_for_leader();
    let follower = (leader + 1) % 3;

    let mut kv = rig::Process::spawn(&mut kv_backup(&servers, "backup"));
    let grpc = grpc_backups(&servers, follower, 1);
    let reason = "waiting: another backup";
    assert!(kv.line_with(reason, TIMEOUT).is_some(), "kv does not say why it waits");
    servers.rig.wait_until("the log says why", || servers.log(follower).contains(reason));

    servers.signal(leader, "KILL");
    assert!(http2::read_sizes(grpc, 1)[0] > STORE_BYTES);
    assert_eq!(kv.exit_code(TIMEOUT), Some(0));
}

/// Seven backups in progress would use up the memory for all requests and answers.
#[test]
fn waiting_grpc_backups_hold_nothing_that_others_need() {
    /// The number of gRPC backups that a server admits at a time, including those that wait.
    const MAX_BACKUPS: u32 = 32;

    let servers = start_filled(1);
    interrupt_backup(&servers);
    let is_another_admitted = || {
        let stream = servers.send(0, http2::calls("Maintenance/Snapshot", &[], 1));
        http2::read_answers(stream, 1) == [http2::Answer::Message]
    };

    let waiting = grpc_backups(&servers, 0, MAX_BACKUPS);
    assert!(servers.redis(0, "MGET 0 1 2 3 4 5 6 7 8 9").len() > STORE_BYTES);
    assert!(!is_another_admitted());

    // Their places must be free well before the interrupted backup's turn ends.
    drop(waiting);
    rig::wait_until("a free place", Duration::from_secs(15), is_another_admitted);
}
