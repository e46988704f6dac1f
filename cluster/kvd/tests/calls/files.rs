//! Files with the users' data are private, and a failed command leaves no partial ones.
//!
//! The scripts run in the test's directory. `$KV` and `$KVD` are the client and the server program,
//! and `$SERVERS` is the address of a running server.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

use kvd::client::base64;
use serde_json::json;

use crate::servers::Servers;
use crate::strace;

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

/// As on NFS without its lock service.
#[test]
fn a_backup_reports_why_it_cannot_lock_its_file() {
    if !strace::is_usable() {
        return;
    }
    let servers = Servers::start_with(1, |_| Vec::new());
    let script = r#"strace -f -o trace -e trace=flock -e inject=flock:error=ENOLCK \
        "$KVD" backup backup --cluster "1=$SERVERS""#;

    let printed = rig::text(&servers.shell(script).output().unwrap());
    assert!(printed.contains("cannot lock backup.part: No locks available"), "{printed}");
    assert!(!servers.rig.folder.join("backup.part").exists());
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

/// As in the manual, root restores onto a volume that belongs to the server's user. The first
/// attempt is killed at its first `fsync`, then at its second, and so on.
#[test]
fn a_repeated_restore_gives_everything_to_the_owner_of_the_volume() {
    const NOBODY: u32 = 65534;
    const MAX_SYNCS: u32 = 30;
    if !strace::is_usable() {
        return;
    }
    let servers = Servers::start(1);
    let volume = servers.rig.folder.join("volume");
    std::fs::create_dir(&volume).unwrap();
    if !rustix::process::geteuid().is_root() || chown(&volume, Some(NOBODY), None).is_err() {
        return println!("SKIPPED: only root can change the owner of a file");
    }
    rig::succeeds(&mut servers.shell(r#""$KV" --servers "$SERVERS" backup backup"#));

    // The path is relative, and both of its directories are missing.
    let restore = r#""$KVD" restore ../backup --id 1 --cluster "1=$SERVERS" --data kvd/data"#;
    let data = volume.join("kvd/data");
    for sync in 1..=MAX_SYNCS {
        let killer = format!("strace -f -e trace=fsync -e inject=fsync:signal=KILL:when={sync}");
        servers.shell(&format!("{killer} {restore}")).current_dir(&volume).output().unwrap();
        let had_finished = kvd::backup::check(&data).is_ok();
        if !had_finished {
            rig::succeeds(servers.shell(restore).current_dir(&volume));
            kvd::backup::check(&data).unwrap();
        }

        let files = std::fs::read_dir(&data).unwrap().map(|file| file.unwrap().path());
        for path in files.chain([volume.join("kvd"), data.clone()]) {
            assert_eq!(path.metadata().unwrap().uid(), NOBODY, "{path:?}, killed at sync {sync}");
        }
        if had_finished {
            return assert!(sync > 1, "no attempt was interrupted");
        }
        std::fs::remove_dir_all(volume.join("kvd")).unwrap();
    }
    panic!("no first attempt has finished");
}
