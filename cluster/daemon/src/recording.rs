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

struct Recording {
    file: Mutex<(File, usize)>,
    /// The start of the process's own clock, in nanoseconds since 1970.
    start: u64,
    name: Arc<str>,
    id: u32,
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
    let start = (today.as_nanos() as u64).saturating_sub(labrt::now().as_nanos());
    let file = Mutex::new((file, 0));
    events::listen_everywhere(Some(Arc::new(Recording { file, start, name: name.into(), id })));
    Ok(())
}

impl Sink for Recording {
    /// Errors are ignored: a server must not stop because its recording fails.
    fn record(&self, record: &Record) {
        let record = Record {
            t: self.start + record.t,
            node: Arc::clone(&self.name),
            task: Cow::Borrowed(""),
            // The page links events by their task numbers, so include the server's id.
            number: u64::from(self.id) << 32 | record.number,
            about: None,
            ..record.clone()
        };
        let Ok(mut line) = serde_json::to_vec(&record) else { return };
        line.push(b'\n');
        let (file, written) = &mut *self.file.lock();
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
