//! `kvd local`: three servers on this machine, to try kvd without options or a checkout.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use daemon::config::{ServerOptions, Settings};
use daemon::{Exit, host, identity};
use serde_json::json;

use crate::client::Client;
use crate::server::Kvd;

/// The options of `kvd local`.
#[derive(Debug, clap::Args)]
pub struct Local {
    /// Directory for the data and the logs. If it is not empty, the servers continue with their
    /// data
    #[arg(default_value = "kvd-data")]
    pub dir: PathBuf,
    /// The port of the first server; the others use the next two
    #[arg(long, default_value_t = 7001)]
    pub port: u16,
}

const SERVERS: u16 = 3;

/// The interval at which the processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After Ctrl-C, servers transfer their leadership. After this time, they are killed, which loses
/// no data either.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of lines of a server's log that are shown if it cannot start.
const SHOWN_LOG_LINES: usize = 3;

/// The server processes, in the order of their ids. Dropping this value kills them.
struct Servers {
    processes: Vec<Child>,
}

impl Servers {
    /// Starts a server at each address, with its data and its log in `dir`.
    fn start(addresses: &[String], dir: &Path, record: Option<&Path>) -> anyhow::Result<Servers> {
        let members = (1..).zip(addresses).map(|(id, address)| format!("{id}={address}"));
        let members = members.collect::<Vec<String>>().join(",");
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;

        init_if_new(addresses.len(), &members, dir)?;

        let mut servers = Servers { processes: Vec::new() };
        for id in 1..=addresses.len() {
            let data = dir.join(id.to_string());
            servers.processes.push(spawn_server(id, &members, &data, record, &log_path(dir, id))?);
        }
        Ok(servers)
    }

    /// Returns the address of the first leader, or `None` if the user stops the servers earlier.
    fn wait_for_leader<'a>(
        &mut self,
        addresses: &'a [String],
        dir: &Path,
        should_stop: &AtomicBool,
    ) -> anyhow::Result<Option<&'a str>> {
        loop {
            if let Some(leader) = addresses.iter().find(|address| leads(address)) {
                return Ok(Some(leader));
            }
            self.ensure_all_running(dir)?;
            if should_stop.load(Ordering::Acquire) {
                return Ok(None);
            }
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until all servers have exited, but at most for [`STOP_TIMEOUT`].
    fn wait_for_exit(&mut self) {
        let began = labrt::now();
        while self.count_running() > 0 && began.elapsed() < STOP_TIMEOUT {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    fn count_running(&mut self) -> usize {
        self.processes
            .iter_mut()
            .map(Child::try_wait)
            .filter(|exit| matches!(exit, Ok(None)))
            .count()
    }

    /// Fails if a server has exited, with the end of its log in `dir`.
    fn ensure_all_running(&mut self, dir: &Path) -> anyhow::Result<()> {
        for (id, server) in (1..).zip(&mut self.processes) {
            if let Some(status) = server.try_wait()? {
                bail!("server {id} has stopped ({status}): {}", last_lines(&log_path(dir, id)));
            }
        }
        Ok(())
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for server in &mut self.processes {
            let _ = server.kill(); // it may have exited
            let _ = server.wait();
        }
    }
}

/// Runs three servers until Ctrl-C, or until all have exited. Each gets `--record` if there is a
/// directory for it.
///
/// # Errors
/// If a server cannot start. The message includes the last lines of its log.
pub(crate) fn run(options: &Local, record: Option<&Path>) -> anyhow::Result<()> {
    let Local { dir, port } = options;
    let addresses = addresses_from(*port)?;
    ensure_free(&addresses)?;
    let should_stop = install_signal_handler()?;
    let mut servers = Servers::start(&addresses, dir, record)?;

    let Some(leader) = servers.wait_for_leader(&addresses, dir, &should_stop)? else {
        return Ok(());
    };
    print_instructions(options, &addresses, leader);

    while !should_stop.load(Ordering::Acquire) {
        ensure!(
            servers.count_running() > 0,
            "all servers have stopped: see {}",
            log_path(dir, 1).display()
        );
        labrt::sleep(POLL_INTERVAL);
    }

    // Ctrl-C on a terminal has reached the servers, too.
    servers.wait_for_exit();
    Ok(())
}

/// The servers' addresses, from `port` on.
fn addresses_from(port: u16) -> anyhow::Result<Vec<String>> {
    ensure!(
        port <= u16::MAX - (SERVERS - 1),
        "--port {port} is too high: the next two ports are needed too"
    );
    Ok((0..SERVERS).map(|offset| format!("127.0.0.1:{}", port + offset)).collect())
}

/// Fails if an address is in use, because the leader of another cluster could then be mistaken for
/// one of these servers.
fn ensure_free(addresses: &[String]) -> anyhow::Result<()> {
    for address in addresses {
        let free = TcpListener::bind(address);
        free.with_context(|| format!("cannot listen at {address}: choose another --port"))?;
    }
    Ok(())
}

/// Returns a flag that Ctrl-C sets.
fn install_signal_handler() -> anyhow::Result<Arc<AtomicBool>> {
    daemon::keep_ignoring_hangups();
    let should_stop = Arc::new(AtomicBool::new(false));
    let handler_flag = Arc::clone(&should_stop);
    ctrlc::set_handler(move || handler_flag.store(true, Ordering::Release))
        .context("cannot install the signal handler")?;
    Ok(should_stop)
}

fn print_instructions(options: &Local, addresses: &[String], leader: &str) {
    let Local { dir, port } = options;
    // The reader of the output may have exited.
    let _ = writeln!(
        std::io::stdout(),
        "Three servers run at {}; {leader} leads. In another terminal:\n  \
         kv --servers {leader} put greeting hello\n  \
         redis-cli -c -p {port} get greeting\n  \
         etcdctl --endpoints {leader} get greeting\n\
         Ctrl-C stops them. Data and logs are in {}.",
        addresses.join(", "),
        dir.display()
    );
}

fn log_path(dir: &Path, id: usize) -> PathBuf {
    dir.join(format!("{id}.log"))
}

/// Runs `kvd init` for the empty data directories in `dir`, unless any belongs to a cluster. An
/// empty one has then lost its data, and recovers from the others.
fn init_if_new(server_count: usize, members: &str, dir: &Path) -> anyhow::Result<()> {
    let data_dirs: Vec<PathBuf> = (1..=server_count).map(|id| dir.join(id.to_string())).collect();
    for data in &data_dirs {
        if identity::has_cluster(data)? {
            return Ok(());
        }
    }

    for (id, data) in (1..).zip(data_dirs) {
        // The operator may have restored a backup.
        if !identity::is_vacant(&data)? {
            continue;
        }
        let server = Settings {
            id: Some(id),
            cluster: Some(members.parse()?),
            data: Some(data),
            // No directory has a cluster, so `init` need not spend time listening for one.
            listen: Some("127.0.0.1:0".to_owned()),
            ..Settings::default()
        };
        let mut options = ServerOptions::default();
        options.settings = server;
        let Exit { code, text, .. } = host::init(Kvd::new(None), options);
        ensure!(code == 0, "server {id}: {text}");
    }
    Ok(())
}

/// Starts this program again, as server `id`.
fn spawn_server(
    id: usize,
    members: &str,
    data: &Path,
    record: Option<&Path>,
    log: &Path,
) -> anyhow::Result<Child> {
    let log: File = OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .with_context(|| format!("cannot open {}", log.display()))?;

    let mut server = Command::new(std::env::current_exe()?);
    server.args(["--id", &id.to_string(), "--cluster", members, "--data"]).arg(data);
    if let Some(record) = record {
        server.arg("--record").arg(record);
    }
    server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    server.spawn().context("cannot start a server")
}

/// Whether the server at this address answers that it leads.
fn leads(address: &str) -> bool {
    let mut client = Client::new(vec![address.to_owned()], Duration::from_secs(1));
    let status = client.call_here("/v3/maintenance/status", &json!({}));
    status.is_ok_and(|status| status["header"]["member_id"] == status["leader"])
}

/// The last lines of a log, or an empty string if it cannot be read.
fn last_lines(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(SHOWN_LOG_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_server_may_have_the_highest_port() {
        let addresses = addresses_from(65533).unwrap();
        assert_eq!(addresses, ["127.0.0.1:65533", "127.0.0.1:65534", "127.0.0.1:65535"]);
        assert!(addresses_from(65534).is_err());
    }
}
