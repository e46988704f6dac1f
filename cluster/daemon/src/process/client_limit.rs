//! Decides how many client connections a server accepts.
//!
//! Clients must not use up the file descriptors or the threads of the process, because the server
//! could then not write its log or reach its peers. A simulated process has neither limit.

use anyhow::ensure;

use super::{Process, open_files, threads};

/// The default of `--max-clients`. Each client takes two threads, and with its default settings
/// Linux allows a process about 16,000.
const DEFAULT_MAX_CLIENTS: usize = 4096;

/// The file descriptors that one client's connection takes.
const FILES_PER_CLIENT: usize = 4;

impl Process {
    /// The number of client connections to accept. `requested` is the value of `--max-clients`.
    pub(crate) fn client_limit(&self, requested: Option<usize>) -> anyhow::Result<usize> {
        let allowed_by_files = self.clients_allowed_by_files();
        let clients = requested.unwrap_or(DEFAULT_MAX_CLIENTS.min(allowed_by_files));
        ensure!(clients > 0, "--max-clients 0 would refuse every client");
        ensure!(
            clients <= allowed_by_files,
            "--max-clients {clients}: the limit for open files allows only {allowed_by_files} \
             clients. Raise it (ulimit -n, or LimitNOFILE in a systemd unit)"
        );

        let thread_limit = if self.is_real { threads::limit() } else { None };
        let Some(threads) = thread_limit else { return Ok(clients) };
        let allowed_by_threads = threads::clients_within(threads);
        if requested.is_some() && clients > allowed_by_threads {
            log::warn!(
                target: "server",
                "--max-clients {clients}: the limit of {threads} threads allows only \
                 {allowed_by_threads} clients. Raise it (ulimit -u, or TasksMax in a systemd unit)"
            );
        }
        Ok(clients.min(allowed_by_threads))
    }

    fn clients_allowed_by_files(&self) -> usize {
        if !self.is_real {
            return usize::MAX;
        }
        // However low the file limit is, wire's default number of clients is allowed.
        (open_files() / FILES_PER_CLIENT).max(wire::Limits::default().clients)
    }
}
