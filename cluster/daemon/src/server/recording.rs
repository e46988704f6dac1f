//! `--record`: records the events of Raft and of messages, one per line.
//!
//! `cargo lab page DIR` renders the recordings of all servers as one page. The clocks of the
//! servers must agree, as on a single machine, or within some milliseconds, as with NTP.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use labrt::Mutex;
use labrt::events::{self, Parts, Record, Sink};
use log::warn;
use wire::tls::server_name;

/// The largest size of a recording in bytes. It is reached after some minutes under full load.
const MAX_BYTES: usize = 256 << 20;

/// Receives the events of this process, and writes them as those of one server.
struct Recording {
    output: Mutex<Output>,
    /// The start of the process's own clock, in nanoseconds since 1970.
    clock_start_nanos: u64,
    server_name: Arc<str>,
    server_id: u32,
}

struct Output {
    file: File,
    /// The size of the recording so far, in bytes.
    written: usize,
}

/// Records the events of this process from now on, in `dir`. An older file of this server is
/// replaced.
///
/// # Errors
/// If the file cannot be created.
pub fn start(dir: &Path, id: u32) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let name = server_name(id);
    let file = File::create(dir.join(format!("{name}.jsonl")))?;

    #[expect(
        clippy::disallowed_methods,
        reason = "the servers have only the time of day in common"
    )]
    let today = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let recording = Recording {
        clock_start_nanos: (today.as_nanos() as u64).saturating_sub(labrt::now().as_nanos()),
        output: Mutex::new(Output { file, written: 0 }),
        server_name: name.into(),
        server_id: id,
    };
    events::listen_everywhere(Some(Arc::new(recording)));
    Ok(())
}

impl Sink for Recording {
    /// Errors are ignored: a server must not stop because its recording fails.
    fn record(&self, record: &Record) {
        let record = Record {
            t: self.clock_start_nanos + record.t,
            node: Arc::clone(&self.server_name),
            task: Cow::Borrowed(""),
            // The page links events by their task numbers, so include the server's id.
            number: (u64::from(self.server_id) << 32) | record.number,
            about: None,
            ..record.clone()
        };
        let Ok(mut line) = serde_json::to_vec(&record) else { return };
        line.push(b'\n');

        let Output { file, written } = &mut *self.output.lock();
        if *written > MAX_BYTES {
            return;
        }
        let _ = file.write_all(&line);
        *written += line.len();
        if *written > MAX_BYTES {
            warn!(target: "server", "recording stopped at its size limit, after {written} bytes");
        }
    }

    fn parts(&self) -> Parts {
        Parts::RAFT.union(Parts::RPC)
    }
}
