//! Servers in unfriendly surroundings: without a terminal, and on a volume that they do not own.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use rig::{Servers, succeeds, wait_until_ready};

const KVD: &str = env!("CARGO_BIN_EXE_kvd");

/// The longest wait for a start.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The id of the user and the group `nobody`.
const NOBODY: u32 = 65534;

#[test]
fn a_server_under_nohup_outlives_its_terminal() {
    let servers = Servers::start("nohup", TIMEOUT, |servers| {
        servers.spawn(1, Command::new("nohup").arg(KVD).args(servers.options(1, 1)));
    });

    servers.signal(1, "HUP");
    // A server that exits on SIGHUP would never become ready, because its first election takes far
    // longer than an exit.
    wait_until_ready(servers.addresses[1], TIMEOUT);
    assert!(!servers.log(1).contains("stopping"));

    servers.signal(1, "TERM");
    assert_eq!(servers.exit_code(1), Some(0));
}

/// As with `fsGroup` in Kubernetes. Only root can set this up.
#[test]
fn an_unprivileged_user_serves_and_restores_on_a_volume_of_root() {
    let folder = rig::Folder::new("volumes");
    if fs::metadata(&*folder).unwrap().uid() != 0 {
        return println!("SKIPPED: only root can run a server as another user");
    }

    // The build directory may be closed to other users.
    fs::copy(KVD, folder.join("kvd")).unwrap();
    // Creates a volume that belongs to root but is writable for all, and a command for `nobody`.
    let kvd_as_nobody = |volume: &str| {
        let mut command = Command::new(folder.join("kvd"));
        fs::create_dir_all(folder.join(volume)).unwrap();
        fs::set_permissions(folder.join(volume), Permissions::from_mode(0o2777)).unwrap();
        command.uid(NOBODY).gid(NOBODY).current_dir(&*folder);
        command
    };
    let serve_and_stop = |volume: &str| {
        let servers = Servers::start("volumes", TIMEOUT, |servers| {
            let options = ["--id", "1", "--cluster", &servers.members([1]), "--data", volume];
            servers.spawn(1, kvd_as_nobody(volume).args(options));
        });
        wait_until_ready(servers.addresses[1], TIMEOUT);
        servers.signal(1, "TERM");
        assert_eq!(servers.exit_code(1), Some(0));
    };

    serve_and_stop("first");
    let options = ["--id", "1", "--cluster", "1=127.0.0.1:1", "--data", "second"];
    succeeds(kvd_as_nobody("second").args(["restore", "first"]).args(options));
    serve_and_stop("second");
}
