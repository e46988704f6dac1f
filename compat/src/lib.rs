//! Programs and data of earlier releases, which the tests run and read with this release. README.md
//! says what is in each folder.

#![doc(hidden)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

pub use rig::{Folder, succeeds, text};

/// The packages with programs. Built together, they need the same features as all tests do.
const PROGRAMS: [&str; 9] = [
    "compat",
    "frozen_service",
    "frozen_tally",
    "jobs",
    "kvd",
    "lab",
    "porcupine-checker",
    "staff",
    "tally",
];

/// A program of this release, built as `cargo test` builds it.
pub fn program(name: &str) -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    let target = BUILT.get_or_init(|| {
        // target/debug/deps/data-…
        let this = std::env::current_exe().expect("the system knows it");
        let target = this.ancestors().nth(3).expect("cargo has built this test");
        let mut build = lab::binaries::cargo();
        build.current_dir(root()).env("CARGO_TARGET_DIR", target);
        build.args(["build", "--quiet", "--profile", "test", "--bins", "--examples"]);
        succeeds(build.args(PROGRAMS.iter().flat_map(|package| ["--package", package])));
        target.to_owned()
    });
    // The programs of services are examples.
    let example = target.join("debug/examples").join(name);
    if example.exists() { example } else { target.join("debug").join(name) }
}

/// The folder of the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in a folder")
}

/// Three servers as processes, which end with this value.
pub struct Servers {
    _processes: rig::Servers,
    /// As the option `--cluster` has it.
    pub members: String,
    pub addresses: Vec<String>,
}

impl Servers {
    /// Starts servers with the data in `1`, `2` and `3` below `data`. `command` makes the command
    /// up to the options.
    pub fn start(data: &Path, command: impl Fn() -> Command) -> Servers {
        let member = |rig: &rig::Servers, id| (id, rig.addresses[id as usize].to_string());
        Servers::launch(data, |rig| (1..=3).map(|id| member(rig, id)).collect(), command)
    }

    /// Starts servers with these ids at these addresses.
    pub fn start_at(
        data: &Path,
        members: Vec<(u32, String)>,
        command: impl Fn() -> Command,
    ) -> Servers {
        Servers::launch(data, |_| members.clone(), command)
    }

    fn launch(
        data: &Path,
        members: impl Fn(&rig::Servers) -> Vec<(u32, String)>,
        command: impl Fn() -> Command,
    ) -> Servers {
        let list = |rig: &rig::Servers| {
            let list = members(rig).into_iter().map(|(id, address)| format!("{id}={address}"));
            list.collect::<Vec<String>>().join(",")
        };
        let rig = rig::Servers::start("compat", Duration::from_secs(60), |rig| {
            for (id, _) in members(rig) {
                let mut server = command();
                server.args(["--id", &id.to_string(), "--cluster", &list(rig), "--data"]);
                rig.spawn(id as usize, server.arg(data.join(id.to_string())));
            }
        });
        let addresses = members(&rig).into_iter().map(|(_, address)| address).collect();
        Servers { members: list(&rig), addresses, _processes: rig }
    }
}
