//! Servers and commands that run under strace. Each trace must pass [`assert_all_synced`] before a
//! test gets it.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::syncs::assert_all_synced;
use crate::servers::TIMEOUT;
use crate::strace::{self, Trace};

/// A cluster of traced servers, with ids from 1.
pub struct TracedServers {
    pub rig: rig::Servers,
    count: usize,
}

impl TracedServers {
    /// Starts `count` servers. Returns `None` if the test has to be skipped.
    pub fn start(count: usize) -> Option<TracedServers> {
        if !strace::is_usable() {
            return None;
        }
        let rig = rig::Servers::start("kvd-durability", TIMEOUT, |rig| {
            for id in 1..=count {
                spawn(rig, id, count);
            }
        });
        Some(TracedServers { rig, count })
    }

    /// A path among those whose changes are checked. Server 1 has the data directory `1`.
    pub fn path(&self, name: &str) -> PathBuf {
        volume(&self.rig).join(name)
    }

    /// Starts a server that was killed, with a new trace.
    pub fn restart(&self, id: usize) {
        spawn(&self.rig, id, self.count);
        self.rig.listens_at(id);
    }

    /// Kills a server, and returns its trace.
    pub fn kill(&self, id: usize) -> Trace {
        self.rig.kill(id);
        self.checked_trace(&id.to_string())
    }

    /// Runs `kvd SUBCOMMAND FILE OPTIONS` for this cluster until it succeeds, which an election can
    /// prevent at first. Returns its trace.
    pub fn run(&self, subcommand: &str, file: &str, options: &[&str]) -> Trace {
        let mut kvd = strace::command(&rig::program("kvd"), &trace_file(&self.rig, subcommand));
        kvd.arg(subcommand).arg(self.path(file)).args(options);
        repeat_until_success(kvd.args(["--cluster", &self.rig.members(1..=self.count)]));
        self.checked_trace(subcommand)
    }

    fn checked_trace(&self, name: &str) -> Trace {
        let trace = Trace::read(&trace_file(&self.rig, name));
        assert_all_synced(&trace, &volume(&self.rig));
        trace
    }

    /// Repeats Redis's `SET` at server 1, each time on a new connection, until it is acknowledged.
    pub fn set(&self, key: &str, value: &str) {
        let words = ["SET", key, value].map(|word| format!("${}\r\n{word}\r\n", word.len()));
        let request = format!("*3\r\n{}", words.concat());
        rig::wait_for_ok("a write", TIMEOUT, || {
            let mut stream = TcpStream::connect(self.rig.addresses[1])?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.write_all(request.as_bytes())?;

            let mut reply = String::new();
            BufReader::new(stream).read_line(&mut reply)?;
            if reply == "+OK\r\n" { Ok(()) } else { Err(io::Error::other(reply)) }
        });
    }

    /// Makes all servers save a snapshot.
    pub fn take_snapshots(&self) {
        let address = self.rig.addresses[1].to_string();
        let mut kv = Command::new(rig::program("kv"));
        repeat_until_success(kv.args(["--servers", &address, "snapshot"]));
    }
}

fn spawn(rig: &rig::Servers, id: usize, count: usize) {
    let name = id.to_string();
    let data = volume(rig).join(&name);
    let mut kvd = strace::command(&rig::program("kvd"), &trace_file(rig, &name));
    kvd.args(["--id", &name, "--cluster", &rig.members(1..=count), "--data"]).arg(&data);

    if rig.is_new(id) {
        rig::init(&kvd);
        assert_all_synced(&Trace::read(&trace_file(rig, &name)), &volume(rig));
        rig::succeeds(Command::new("cp").arg("-R").arg(&data).arg(copy_after_init(&data)));
    }
    rig.spawn(id, &mut kvd);
}

/// Where a data directory is kept as `init` has left it.
pub fn copy_after_init(data: &Path) -> PathBuf {
    data.with_extension("init")
}

/// The directory for data and backups, which the first `init` has to create.
fn volume(rig: &rig::Servers) -> PathBuf {
    rig.folder.canonicalize().unwrap().join("volume")
}

fn trace_file(rig: &rig::Servers, name: &str) -> PathBuf {
    rig.folder.join(format!("{name}.trace"))
}

fn repeat_until_success(command: &mut Command) {
    rig::wait_for_ok(&format!("{command:?}"), TIMEOUT, || {
        let output = command.output().unwrap();
        if output.status.success() { Ok(()) } else { Err(rig::text(&output)) }
    });
}
