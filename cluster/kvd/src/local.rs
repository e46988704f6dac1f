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
use serde_json::json;

use crate::client::Client;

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

/// The server processes. Dropping this value kills them.
struct Servers(Vec<Child>);

impl Servers {
    fn running(&mut self) -> usize {
        let is_running = |server: &mut Child| matches!(server.try_wait(), Ok(None));
        self.0.iter_mut().map(is_running).filter(|is_running| *is_running).count()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for server in &mut self.0 {
            let _ = server.kill(); // it may have exited
            let _ = server.wait();
        }
    }
}

/// Runs three servers until Ctrl-C, or until all have exited.
///
/// # Errors
/// If a server cannot start. The message includes the last lines of its log.
pub fn run(options: &Local) -> anyhow::Result<()> {
    run_recording(options, None)
}

/// [`run`], with `--record` for each server if there is a directory for it.
pub(crate) fn run_recording(options: &Local, record: Option<&Path>) -> anyhow::Result<()> {
    let Local { dir, port } = options;
    ensure!(
        *port <= u16::MAX - (SERVERS - 1),
        "--port {port} is too high: the next two ports are needed too"
    );
    let addresses: Vec<String> =
        (*port..*port + SERVERS).map(|port| format!("127.0.0.1:{port}")).collect();
    let members = (1..).zip(&addresses).map(|(id, address)| format!("{id}={address}"));
    let members = members.collect::<Vec<String>>().join(",");
    // Otherwise the leader of another cluster could be mistaken for one of these servers.
    for address in &addresses {
        let free = TcpListener::bind(address);
        free.with_context(|| format!("cannot listen at {address}: choose another --port"))?;
    }
    daemon::keep_ignoring_hangups();
    let asked = Arc::new(AtomicBool::new(false));
    let at_signal = Arc::clone(&asked);
    ctrlc::set_handler(move || at_signal.store(true, Ordering::Release))
        .context("cannot install the signal handler")?;

    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let log_of = |id: usize| dir.join(format!("{id}.log"));
    let mut servers = Servers(Vec::new());
    for id in 1..=addresses.len() {
        let data = dir.join(id.to_string());
        servers.0.push(start(id, &members, &data, record, &log_of(id))?);
    }
    let leader = loop {
        if let Some(leader) = addresses.iter().find(|address| leads(address)) {
            break leader;
        }
        for (at, server) in servers.0.iter_mut().enumerate() {
            if let Some(status) = server.try_wait()? {
                let log = log_of(at + 1);
                bail!("server {} has stopped ({status}): {}", at + 1, last_lines(&log));
            }
        }
        if asked.load(Ordering::Acquire) {
            return Ok(());
        }
        labrt::sleep(POLL_INTERVAL);
    };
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
    while !asked.load(Ordering::Acquire) {
        ensure!(servers.running() > 0, "all servers have stopped: see {}", log_of(1).display());
        labrt::sleep(POLL_INTERVAL);
    }
    // Ctrl-C on a terminal has reached the servers, too.
    let began = labrt::now();
    while servers.running() > 0 && began.elapsed() < STOP_TIMEOUT {
        labrt::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn start(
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
    let lines: Vec<&str> = text.lines().rev().take(3).collect();
    lines.into_iter().rev().collect::<Vec<&str>>().join("\n")
}
