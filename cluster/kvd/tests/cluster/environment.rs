//! Servers in unfriendly surroundings: without a terminal, and on a volume that they do not own.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rig::{Servers, succeeds, wait_until_ready};

/// The longest wait for a start.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The id of the user and the group `nobody`.
const NOBODY: u32 = 65534;

#[test]
fn a_server_under_nohup_outlives_its_terminal() {
    let servers = Servers::start("nohup", TIMEOUT, |servers| {
        servers.spawn_founder(
            1,
            Command::new("nohup").arg(rig::program("kvd")).args(servers.options(1, 1)),
        );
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

    install_kvd(&folder.join("kvd"));
    create_volume(&folder.join("first"));
    let options = ["--id", "1", "--cluster", "1=127.0.0.1:0", "--data", "first"];
    succeeds(kvd_as_nobody(&folder).arg("init").args(options));
    serve_and_stop(&folder, "first");

    create_volume(&folder.join("second"));
    let options = ["--id", "1", "--cluster", "1=127.0.0.1:1", "--data", "second"];
    succeeds(kvd_as_nobody(&folder).args(["restore", "first"]).args(options));
    serve_and_stop(&folder, "second");
}

/// Makes a copy of kvd that every user may execute. The build directory may be closed to them.
pub fn install_kvd(path: &Path) {
    // A child of another test could inherit a file that this process writes, and Linux does not
    // execute a file that is open for writing. So another process makes the copy.
    succeeds(Command::new("install").arg(rig::program("kvd")).arg(path));
}

/// Creates a directory that belongs to root, is writable for all, and passes its group on.
fn create_volume(path: &Path) {
    const SET_GROUP_ID: u32 = 0o2000;
    fs::create_dir_all(path).unwrap();
    fs::set_permissions(path, Permissions::from_mode(SET_GROUP_ID | 0o777)).unwrap();
}

/// A command that runs the copy of kvd in `folder` without privileges.
fn kvd_as_nobody(folder: &Path) -> Command {
    let mut command = Command::new(folder.join("kvd"));
    command.uid(NOBODY).gid(NOBODY).current_dir(folder);
    command
}

/// Checks that a server on this volume becomes ready, and stops cleanly.
fn serve_and_stop(folder: &Path, volume: &str) {
    let servers = Servers::start("volumes", TIMEOUT, |servers| {
        let options = ["--id", "1", "--cluster", &servers.members([1]), "--data", volume];
        servers.spawn(1, kvd_as_nobody(folder).args(options));
    });
    wait_until_ready(servers.addresses[1], TIMEOUT);
    servers.signal(1, "TERM");
    assert_eq!(servers.exit_code(1), Some(0));
}
