//! Files with the users' data are private, and a failed command leaves no partial ones.
//!
//! The scripts run in the test's directory. `$KV` and `$KVD` are the client and the server program,
//! and `$SERVERS` is the address of a running server.

use std::os::unix::fs::PermissionsExt as _;

use kvd::client::base64;
use serde_json::json;

use crate::servers::Servers;

#[test]
fn backups_and_restored_directories_are_private() {
    let servers = Servers::start(1);
    // An interrupted backup has left a file that everybody can read.
    std::fs::write(servers.rig.folder.join("second.part"), "old").unwrap();
    let script = r#"umask 0
        "$KV" --servers "$SERVERS" backup first
        "$KVD" backup second --cluster "1=$SERVERS"
        "$KVD" restore first --id 1 --cluster "1=$SERVERS" --data restored"#;
    rig::succeeds(&mut servers.shell(script));

    let restored = std::fs::read_dir(servers.rig.folder.join("restored")).unwrap();
    let named = ["first", "second", "restored"].map(|name| servers.rig.folder.join(name));
    for path in restored.map(|file| file.unwrap().path()).chain(named) {
        let mode = path.metadata().unwrap().permissions().mode();
        let access_for_others = mode & 0o077;
        assert_eq!(access_for_others, 0, "{} has the mode {mode:o}", path.display());
    }
}

/// Runs a command whose writes fail as on a full disk, once a file has `blocks` times 512 bytes.
/// Returns the names of the files that it leaves in the directory `out`.
fn files_left_by(servers: &Servers, command: &str, blocks: u32) -> Vec<String> {
    let script = format!("mkdir out; trap '' XFSZ; ulimit -f {blocks}; {command}");
    let output = servers.shell(&script).output().unwrap();
    assert!(!output.status.success() && rig::text(&output).contains("cannot"), "{output:?}");

    let files = std::fs::read_dir(servers.rig.folder.join("out")).unwrap();
    let mut names: Vec<String> =
        files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn a_failed_backup_leaves_no_file() {
    let backup = r#""$KV" --servers "$SERVERS" backup out/b"#;
    let blocks = 1; // the file is begun, but cannot be finished
    let files = files_left_by(&Servers::start(1), backup, blocks);
    assert!(files.is_empty(), "{files:?}");
}

#[test]
fn a_certificate_that_cannot_be_written_leaves_no_file() {
    let create_certs = r#""$KVD" certs out --cluster "1=$SERVERS""#;
    let blocks = 0; // the very first write fails
    let files = files_left_by(&Servers::start(1), create_certs, blocks);
    assert!(files.is_empty(), "{files:?}");
}

#[test]
fn a_failed_restore_leaves_no_data() {
    let servers = Servers::start(1);
    servers.call("/v3/kv/put", &json!({ "key": base64("k"), "value": base64(vec![0; 500_000]) }));
    rig::succeeds(&mut servers.shell(r#""$KV" --servers "$SERVERS" backup backup"#));

    // 200 blocks hold only a fifth of the value. Only the lock and the marker of an unfinished
    // restore may remain, and they must not hinder a second attempt.
    let restore = r#""$KVD" restore backup --id 1 --cluster "1=$SERVERS" --data out"#;
    assert_eq!(files_left_by(&servers, restore, 200), ["lock", "restoring"]);
    rig::succeeds(&mut servers.shell(restore));
}
