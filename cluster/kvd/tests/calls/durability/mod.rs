//! Real servers and commands sync their data, and do so before they rely on it.
//!
//! `kill -9` cannot reveal a missing sync, because the kernel keeps the data, and the simulated
//! power cuts do not reach the code that calls the kernel. So these tests watch the system calls.
//! They check only the order of the calls, and never their times.
//!
//! [`syncs`] has the rules for every trace, such as that a file is synced before it is renamed, and
//! its directory afterwards. Each test provokes some changes, and checks that the trace has them.

mod rpcs;
mod syncs;
mod traced;

use std::fs;

use labrt::Persister;
use raft::messages::{AppendOutcome, VoteKind};
use raft::offline::SavedHeader;
use raft::rpc::{AppendEntries, RequestVote};

use crate::strace::{Action, Call, Trace};
use rpcs::Rpc;
use syncs::assert_synced_next;
use traced::{TracedServers, copy_after_init};

const FIRST_LOG: &str = "log-0000000000000001";

/// A test writes several keys, because a killed server's trace may lack its last replies.
const KEYS: [&str; 4] = ["first-key", "second-key", "third-key", "last-key"];

// ---- Acknowledgements ----

#[test]
fn a_write_is_synced_before_its_client_gets_the_reply() {
    let Some(servers) = TracedServers::start(1) else { return };
    for key in KEYS {
        servers.set(key, "value");
    }
    let trace = servers.kill(1);

    let requests = trace.select(Action::Receive, "socket");
    let mut replies = trace.select(Action::Send, "socket");
    replies.retain(|reply| reply.data == b"+OK\r\n");
    assert!(!replies.is_empty());

    for reply in replies {
        // Each connection carries one request.
        let request = requests.iter().find(|request| request.path == reply.path).unwrap();
        let key = KEYS.into_iter().find(|key| contains(&request.data, key)).unwrap();
        let records = disk_after_power_cut(&trace, reply).take_records().unwrap();
        let is_durable = records.iter().any(|record| contains(&record.parts().concat(), key));
        assert!(is_durable, "{key} is not durable before {reply}");
    }
}

/// In a cluster of two, every election and every write needs the other server's reply.
#[test]
fn votes_and_entries_are_synced_before_a_peer_gets_the_reply() {
    let Some(servers) = TracedServers::start(2) else { return };
    for key in KEYS {
        servers.set(key, "value");
    }
    let traces = [servers.kill(1), servers.kill(2)];

    let votes: usize = traces.iter().map(check_granted_votes).sum();
    let entries: usize = traces.iter().map(check_accepted_entries).sum();
    assert!(votes > 0 && entries > 0, "found {votes} votes and {entries} entries");
}

/// Checks that each vote was durable when the server granted it. Returns the number of votes.
fn check_granted_votes(trace: &Trace) -> usize {
    let mut votes = rpcs::answered::<RequestVote>(trace);
    votes.retain(|rpc| rpc.reply.granted && rpc.args.kind != VoteKind::PreVote);

    for Rpc { args, sent_by, .. } in &votes {
        let saved = SavedHeader::read(&disk_after_power_cut(trace, sent_by).header()).unwrap();
        let has_vote = saved.term == args.term && saved.voted_for == Some(args.candidate);
        // A later term also keeps the server from voting again in this one.
        assert!(has_vote || saved.term > args.term, "the vote is not durable before {sent_by}");
    }
    votes.len()
}

/// Checks that each entry was durable when the server accepted it. Returns the number of entries.
fn check_accepted_entries(trace: &Trace) -> usize {
    let mut appends = rpcs::answered::<AppendEntries>(trace);
    appends
        .retain(|rpc| rpc.reply.outcome == AppendOutcome::Matched && !rpc.args.entries.is_empty());

    for Rpc { args, sent_by, .. } in &appends {
        let disk = disk_after_power_cut(trace, sent_by);
        let saved = SavedHeader::read(&disk.header()).unwrap();
        let last_saved = saved.base.index + disk.take_records().unwrap().len();
        let last_accepted = args.prev.index + args.entries.len();
        // The leader of a later term may have removed the entries again.
        assert!(
            last_saved >= last_accepted || saved.term > args.term,
            "entry {last_accepted} is not durable before {sent_by}"
        );
    }
    appends.iter().map(|rpc| rpc.args.entries.len()).sum()
}

/// What a server would certainly still have if the power failed as `call` begins. It must have
/// started right after `init`, and have written only one log file.
fn disk_after_power_cut(trace: &Trace, call: &Call) -> Persister {
    let syncs = trace.select(Action::Sync, FIRST_LOG);
    let last_sync = syncs.iter().rfind(|sync| sync.returned < call.began).expect("a synced log");
    let writes = trace.select(Action::Write, FIRST_LOG);
    // A starting server first repeats the last write that it finds. All later ones append.
    let synced = writes.iter().skip(1).filter(|write| write.returned < last_sync.began);

    let folder = rig::Folder::new("kvd-power-cut");
    for file in fs::read_dir(copy_after_init(last_sync.path.parent().unwrap())).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), folder.join(file.file_name())).unwrap();
    }
    let mut log = fs::read(folder.join(FIRST_LOG)).unwrap();
    log.extend(synced.flat_map(|write| write.data.clone()));
    fs::write(folder.join(FIRST_LOG), log).unwrap();
    wal::read(&*folder).unwrap()
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

// ---- A server's files ----

/// Checks that a file whose name begins with `prefix` was written under another name and renamed.
#[track_caller]
fn assert_written_atomically(trace: &Trace, prefix: &str) {
    let temporary = trace.calls.iter().find_map(|call| match &call.action {
        Action::Rename { from } if call.name().starts_with(prefix) => Some(from),
        _ => None,
    });
    let temporary = temporary.unwrap_or_else(|| panic!("no file is renamed to {prefix}"));
    assert!(trace.calls.iter().any(|call| call.action == Action::Write && call.path == *temporary));
}

/// What a killed server has left may exist only in the kernel's memory.
#[test]
fn a_restarted_server_syncs_what_it_finds_before_it_removes_files() {
    let Some(servers) = TracedServers::start(1) else { return };
    servers.set("key", "value");
    servers.kill(1);

    let leftover = "snapshot-0000000000000009.tmp";
    let data = servers.path("1");
    fs::write(data.join(leftover), "").unwrap();
    servers.restart(1);
    let trace = servers.kill(1);

    let removal = trace.select(Action::Remove, leftover)[0];
    for path in [data.join(FIRST_LOG), data] {
        let mut earlier = trace.calls.iter().filter(|call| call.returned < removal.began);
        assert!(earlier.any(|call| call.syncs(&path)), "{path:?} is not synced before {removal}");
    }
}

/// The server begins a new log file, saves a snapshot, and removes the damaged file. It could not
/// start if a power cut brought that file back.
#[test]
fn a_snapshot_durably_replaces_a_damaged_log() {
    let Some(servers) = TracedServers::start(1) else { return };
    servers.set("key", "before");

    // Make the file far longer than what the server has written.
    let log = servers.path("1").join(FIRST_LOG);
    fs::File::options().write(true).open(&log).unwrap().set_len(1 << 20).unwrap();
    servers.set("key", "during");
    servers.rig.wait_until("the removal of the damaged file", || !log.exists());
    servers.set("key", "after");
    let trace = servers.kill(1);

    assert_written_atomically(&trace, "snapshot-");
    assert_written_atomically(&trace, "identity.json");
    assert!(!trace.select(Action::Create, "log-").is_empty());
    assert_synced_next(&trace, trace.select(Action::Remove, FIRST_LOG)[0], &servers.path("1"));
}

/// A snapshot is flushed every 8 MiB, or the log's syncs would have to wait for all of it.
#[test]
#[ignore = "endurance"]
fn a_large_snapshot_is_synced_while_it_is_written() {
    let Some(servers) = TracedServers::start(1) else { return };
    for key in 0..9 {
        servers.set(&key.to_string(), &"x".repeat(1_000_000));
    }
    servers.take_snapshots();
    let trace = servers.kill(1);

    let is_followed_by_write = |sync: &Call| {
        trace.after(sync).any(|call| call.action == Action::Write && call.path == sync.path)
    };
    assert!(trace.select(Action::Sync, "snapshot-").into_iter().any(is_followed_by_write));
}

// ---- Commands ----

#[test]
fn backups_and_restores_are_synced_before_their_commands_succeed() {
    let Some(servers) = TracedServers::start(1) else { return };
    servers.set("key", "value");

    let backup = servers.run("backup", "backup", &[]);
    assert_written_atomically(&backup, "backup");
    let is_opened_again = !backup.select(Action::Open, "backup").is_empty();
    assert!(!is_opened_again, "on an SMB share, only the descriptor with the lock can read");
    servers.kill(1);

    // Restore from the file, and from the server's data directory.
    for source in ["backup", "1"] {
        let data = servers.path(&format!("from-{source}/data"));
        let restore =
            servers.run("restore", source, &["--id", "1", "--data", data.to_str().unwrap()]);
        assert_written_atomically(&restore, "snapshot-");
        assert_written_atomically(&restore, "identity.json");

        let marked = restore.select(Action::Create, "restoring")[0].returned;
        let unmarked = restore.select(Action::Remove, "restoring")[0].began;
        for write in restore.calls.iter().filter(|call| call.action == Action::Write) {
            assert!((marked..unmarked).contains(&write.began), "the marker is missing at {write}");
        }
    }
}
