//! What the simulated test does not cover: the programs as real processes, and the stored types.

mod bank;
mod machine;
mod store;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use rig::{Servers, succeeds};

/// The longest wait for anything, which allows for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

fn certs(servers: &Servers) -> PathBuf {
    servers.folder.join("certs")
}

fn create_certs(program: &str, servers: &Servers, members: &str) {
    let mut command = Command::new(rig::program(program));
    succeeds(command.arg("certs").arg(certs(servers)).args(["--cluster", members]));
}
