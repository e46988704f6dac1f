//! Runs a replicated service as a process. The `main` function of a service is one call of
//! [`main`]:
//!
//! ```text
//!   service serve --id 1 --cluster 1=…,2=…,3=… --data DIR     one server, until a signal comes
//!   service member --cluster 1=…,2=…,3=… replace 3 4=…        changes the members while they serve
//!   service call --cluster 1=…,2=…,3=… '{"Add": …}'           one request, written as JSON
//! ```
//!
//! A server with its own protocols, such as `kvd`, calls only [`open`]:
//!
//! ```text
//!   config, logs ─▶ open ─▶ data folder (wal), connections to the others (wire), one port
//!                            └──────────── rsm::Options ────────────┘
//! ```
//!
//! A server whose folder does not fit its options or the other servers takes no part
//! ([`identity`]). docs/CLUSTER.md describes certificates and the other options.
#![forbid(unsafe_code)]

mod address;
pub mod advice;
pub mod certs;
pub mod changes;
pub mod config;
pub mod group;
pub mod identity;
pub mod join;
pub mod logs;
pub mod member_command;
mod members;
mod monitor;
mod peer;
mod queries;
mod recording;
mod report;
mod service;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::net::{SocketAddr, TcpListener};
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use labrt::Persister;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use address::OwnAddress;
use advice::Advice;
use config::{Config, Founding, Unresolved, for_servers};
use group::{Group, present};
use identity::{Identity, Removed, Roster, Unfit};
pub use queries::{main_timed, main_with_queries};
pub use report::has_room;
pub use service::{main, main_from, main_with};

/// The longest time for a snapshot to arrive and to be saved.
const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(120);

/// The resources of a server: its connections, its disk and its port.
#[derive(Debug)]
pub struct Ground {
    /// The connections to the other servers. Requests are accepted after [`wire::Endpoint::serve`].
    pub endpoint: wire::Endpoint,
    /// For [`rsm::Rsm::start`]: client ends to all servers, the number of this one, its disk.
    pub options: rsm::Options,
    /// The port for clients and servers. Pass it to [`wire::Endpoint::listen`], or to a front with
    /// several protocols.
    pub listener: TcpListener,
    /// The members, if they shall be able to change: see [`Group::directory`].
    pub group: Arc<Group>,
}

/// Opens the data folder and the port, and starts to connect to the other servers.
///
/// `deadlines` lists, by `Service.Method`, the RPCs that may take longer than the usual 2 s.
///
/// # Errors
/// [`Unfit`] if the data belongs to another server. Others if the data is damaged,
/// belongs to a newer build or is in use, or if an address or a thread is not available. The data
/// is then unchanged.
///
/// Later, the other servers may know why this one must not take part. It must then stop
/// ([`wire::Endpoint::unfit`]).
///
/// A server with an empty folder that lists only itself first listens for 3 s. If a server with
/// data calls it meanwhile, it belongs to a cluster that has grown, and it waits for a majority of
/// it.
pub fn open(
    config: &Config,
    after_sync: wal::AfterSync,
    deadlines: BTreeMap<String, Duration>,
) -> anyhow::Result<Ground> {
    open_with(config, Founding::default(), after_sync, deadlines)
}

/// [`open`] with a choice of the servers that may begin a new cluster.
///
/// # Errors
/// Those of [`open`].
pub fn open_with(
    config: &Config,
    founding: Founding,
    after_sync: wal::AfterSync,
    mut deadlines: BTreeMap<String, Duration>,
) -> anyhow::Result<Ground> {
    // This comes first, so that a second start of the same server ends here.
    let persister = open_data(config, after_sync)?;
    if let Some(folder) = &config.record {
        recording::start(folder, config.id).with_context(|| folder.display().to_string())?;
    }
    let listener = listen(&config.listen)?;
    if let (Some(tls), Some(own)) = (&config.tls, config.members.get(&config.id))
        && let Some(host) = certs::missing_name(tls, own)
    {
        log::warn!(
            target: "server",
            "the certificate of this server lacks its address {host}, so clients reject it: remove \
             it from the folder of the authority, and create it again (certs)"
        );
    }
    if let Some(problem) = config.tls.as_ref().and_then(certs::problem) {
        log::warn!(
            target: "server",
            "nobody accepts the certificate of this server: {problem}. Check the clock of this \
             machine. If it is right, remove the certificate from the folder of the authority, and \
             create it again (certs)"
        );
    }
    for method in ["Raft.InstallSnapshot", "Raft.InstallSnapshotAndMembers"] {
        deadlines.insert(method.to_owned(), SNAPSHOT_DEADLINE);
    }
    let wire = |members: &BTreeMap<u32, String>| {
        let address = |(id, address): (&u32, &String)| (*id, for_servers(address).to_owned());
        let members = members.iter().map(address).collect();
        let wire = wire::Options::new(config.name.clone(), config.id, members);
        wire::Options { deadlines: deadlines.clone(), tls: config.tls.clone(), ..wire }
    };
    let open = |folder| Identity::open(config, founding, folder, &persister).map(Arc::new);
    let identity = config.data.as_deref().map(open).transpose()?;
    let mut members = config.members.clone();
    if let Some(identity) = identity.as_ref().filter(|identity| identity.is_new_and_alone()) {
        listen_for_a_cluster(identity, wire(&members), &listener)?;
    }
    let roster = identity.as_ref().and_then(|identity| identity.run());
    let Roster { first, peers } = roster.unwrap_or_else(|| Roster::first(&config.members));
    for (id, address) in present(&peers) {
        members.entry(id).or_insert(address);
    }
    let endpoint = match &identity {
        Some(identity) => wire::Endpoint::introduced(wire(&members), Arc::clone(identity) as _)?,
        None => wire::Endpoint::start(wire(&members))?,
    };
    let me = peers.iter().position(|peer| peer.id == config.id);
    let options = rsm::Options {
        peers: peers.iter().map(|peer| endpoint.end(peer.id)).collect(),
        me: me.context("the id is not a member's")?,
        persister,
        max_raft_state: Some(config.log_bytes),
        tuning: raft::Tuning::default(),
    };
    let group = Group::new(config.id, endpoint.clone(), identity, peers, first);
    Ok(Ground { endpoint, options, listener, group })
}

/// The interval at which a new server looks whether it has its cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until a new server that lists only itself has begun a cluster, or has found its old one.
/// Its Raft must not run before: it would elect itself.
fn listen_for_a_cluster(
    identity: &Arc<Identity>,
    options: wire::Options,
    listener: &TcpListener,
) -> anyhow::Result<()> {
    if identity.waits_for().is_none() {
        return Ok(());
    }
    log::info!(target: "server", "the folder is empty: listening for servers that have data");
    let endpoint = wire::Endpoint::introduced(options.clone(), Arc::clone(identity) as _)?;
    endpoint.set_members(&options.members); // so that servers may call that it does not list
    endpoint.listen(listener.try_clone()?)?;
    let mut told = Advice::Wait;
    while let Some((text, advice)) = identity.waits_for() {
        if let Some(problem) = identity.reason_to_end() {
            return Err(problem);
        }
        if advice != told && advice != Advice::Wait {
            log::warn!(target: "server", "{text}");
            told = advice;
        }
        labrt::sleep(POLL_INTERVAL);
    }
    endpoint.stop();
    labrt::sleep(POLL_INTERVAL); // until the endpoint accepts no more connections
    Ok(())
}

/// The sizes of a log file: a quarter of the log, so that the folder is not much larger.
const FILE_BYTES: RangeInclusive<usize> = 64 << 10..=64 << 20;

fn open_data(config: &Config, after_sync: wal::AfterSync) -> anyhow::Result<Persister> {
    let Some(folder) = &config.data else {
        log::warn!(target: "server", "everything is in memory: never restart this server alone");
        return Ok(Persister::new());
    };
    identity::check_restored(folder)?;
    identity::check_place(folder)?;
    let file_bytes = (config.log_bytes / 4).clamp(*FILE_BYTES.start(), *FILE_BYTES.end()) as u64;
    let options =
        wal::Options { after_sync, file_bytes, waits_for_room: true, ..wal::Options::default() };
    let persister = wal::open(folder, options).with_context(|| folder.display().to_string())?;
    // Folders of older builds could be read by all users of the machine.
    let rights = std::fs::metadata(folder)?.permissions();
    if rights.mode() & 0o007 != 0 {
        std::fs::set_permissions(folder, Permissions::from_mode(rights.mode() & 0o770))?;
    }
    Ok(persister)
}

/// Prepares this process for a server: its files are private to its user, it may open as many files
/// as the system allows, and it returns freed memory. Returns the number of files. Call it first in
/// `main`, because the process may start again.
pub fn prepare_process() -> usize {
    return_freed_memory();
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    // The allocator keeps memory for each thread. With huge pages, it takes ten times as much.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true); // a kernel may not know it
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    let limit = if setrlimit(Resource::Nofile, raised).is_ok() { raised } else { limit };
    limit.current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// From now on, a panic on any thread ends the process with exit code 1. A server that has lost one
/// of its threads would otherwise look healthy. Call it once the server has started.
pub fn end_at_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        log::error!(target: "server", "this server stops, because one of its threads has panicked");
        std::process::exit(1);
    }));
}

/// Makes glibc return each freed block of at least 128 KiB to the system. Its own limit grows to
/// 32 MiB, and then each thread keeps the gaps between its large blocks: a store with values of 1
/// MB needs 3 times its size instead of 2.3 times.
///
/// glibc reads this variable only when a process begins, so the process executes its program again.
/// If that fails, it continues as it is.
fn return_freed_memory() {
    const LIMIT: &str = "MALLOC_MMAP_THRESHOLD_";
    if cfg!(target_env = "gnu")
        && std::env::var_os(LIMIT).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        let mut words = std::env::args_os();
        let mut again = Command::new(program);
        if let Some(name) = words.next() {
            again.arg0(name);
        }
        let _ = again.args(words).env(LIMIT, (128 << 10).to_string()).exec();
    }
}

/// The text of a problem and its causes. Many errors already contain the text of their cause.
pub fn text_of(problem: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in problem.chain().map(ToString::to_string) {
        if cause.contains(&text) {
            text = cause;
        } else if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// The exit code after a problem. With 2 and 3, repeating the same command does not help, and
/// systemd does not start the server again.
pub fn exit_code(problem: &anyhow::Error, otherwise: u8) -> ExitCode {
    ExitCode::from(match otherwise {
        _ if problem.is::<Unfit>() => 2,
        _ if problem.is::<Removed>() => 3,
        // The network of a machine that has just started may not be complete.
        _ if problem.is::<Unresolved>() => 1,
        otherwise => otherwise,
    })
}

/// Listens at the first free address of the list.
///
/// # Errors
/// A text with the addresses, if none is free.
pub fn listen(addresses: &[SocketAddr]) -> anyhow::Result<TcpListener> {
    let text = || addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    TcpListener::bind(addresses).with_context(|| format!("cannot listen at {}", text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_problem_repeats_no_cause() {
        let missing = std::env::temp_dir().join("no-such-folder");
        let problem = anyhow::Error::from(wal::read(missing).unwrap_err()).context("the backup");
        let text = text_of(&problem);
        assert!(text.starts_with("the backup: cannot "), "{text}");
        assert_eq!(text.matches(&problem.root_cause().to_string()).count(), 1, "{text}");
    }
}
