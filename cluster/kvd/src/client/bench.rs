//! The load generator behind `kv bench`: many clients send Puts or Gets for a fixed time.
//!
//! The load is closed-loop, so the throughput depends on the number of clients and their latency.
//! Its keys have a random prefix, so that they cannot be a user's, and are deleted at the end.

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Client, Credentials, Error, base64};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after a failed call, which keeps a client from spinning while the servers are down.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// The load to generate.
#[derive(Clone, Debug)]
pub struct Load {
    pub servers: Vec<String>,
    pub clients: usize,
    /// How long each client keeps sending.
    pub time: Duration,
    /// Whether to send Gets instead of Puts.
    pub reads: bool,
    pub value_bytes: usize,
    pub credentials: Option<Credentials>,
}

/// The result of a run. The latencies are sorted.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    latencies: Vec<Duration>,
    errors: u64,
    elapsed: Duration,
    last_error: String,
    /// Says which keys may be left in the store and why, if they could not be deleted.
    pub leftovers: Option<String>,
}

impl Measured {
    /// The throughput, in successful calls per second.
    pub fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// A percentile of the latency. For example, 99 % of the calls took at most `within(0.99)`.
    pub fn within(&self, fraction: f64) -> Duration {
        let last = self.latencies.len().saturating_sub(1);
        self.latencies.get((last as f64 * fraction) as usize).copied().unwrap_or_default()
    }

    fn record_error(&mut self, error: &Error) {
        self.errors += 1;
        self.last_error = error.to_string();
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = |fraction| self.within(fraction).as_secs_f64() * 1000.0;
        write!(
            f,
            "{:.0}/s, p50 {:.2} ms, p99 {:.2} ms, {} calls, {} errors",
            self.per_second(),
            millis(0.5),
            millis(0.99),
            self.latencies.len(),
            self.errors
        )?;
        if self.errors > 0 { write!(f, " (the last: {})", self.last_error) } else { Ok(()) }
    }
}

/// Generates the load. Each client has its own connection and key, and sends its next call when the
/// last one has been answered.
pub fn run(load: &Load) -> Measured {
    let directory = format!("kv-bench-{:016x}", labrt::random_u64());
    let began = labrt::now();
    let clients: Vec<_> = (0..load.clients)
        .map(|number| {
            let load = load.clone();
            let key = format!("{directory}/{number}");
            labrt::spawn(move || run_client(&load, number, &key))
        })
        .collect();

    let mut total = Measured::default();
    for client in clients {
        let Ok(measured) = client.join() else { continue };
        total.latencies.extend(measured.latencies);
        total.errors += measured.errors;
        if measured.errors > 0 {
            total.last_error = measured.last_error;
        }
    }
    total.elapsed = began.elapsed();
    total.latencies.sort_unstable();

    if let Err(error) = delete_keys(load, &directory) {
        let remedy = format!("kv del --prefix {directory}/");
        total.leftovers = Some(format!("the keys were not deleted, so run `{remedy}`: {error}"));
    }
    total
}

/// Deletes all keys that begin with `directory` and a slash.
fn delete_keys(load: &Load, directory: &str) -> Result<(), Error> {
    // `0` follows `/` in ASCII.
    let [from, to] = ["/", "0"].map(|end| base64(format!("{directory}{end}")));
    let range = json!({ "key": from, "range_end": to });
    new_client(load, 0).call("/v3/kv/deleterange", &range).map(drop)
}

/// Runs the client with this number until its time is up.
fn run_client(load: &Load, number: usize, key: &str) -> Measured {
    let mut client = new_client(load, number);
    let key = base64(key);
    let value = base64(vec![b'x'; load.value_bytes]);
    let put = json!({ "key": key, "value": value });
    let (path, body): (&str, Value) = if load.reads {
        ("/v3/kv/range", json!({ "key": key }))
    } else {
        ("/v3/kv/put", put.clone())
    };

    // A reader first creates the key that it will read.
    let mut measured = Measured::default();
    if load.reads
        && let Err(error) = client.call("/v3/kv/put", &put)
    {
        measured.record_error(&error);
    }

    let began = labrt::now();
    while began.elapsed() < load.time {
        let sent_at = labrt::now();
        match client.call(path, &body) {
            Ok(_) => measured.latencies.push(sent_at.elapsed()),
            Err(error) => {
                measured.record_error(&error);
                labrt::sleep(ERROR_PAUSE);
            }
        }
    }
    measured
}

/// A client that tries the servers in an order of its own, so that the load is spread over them.
fn new_client(load: &Load, number: usize) -> Client {
    let mut servers = load.servers.clone();
    let count = servers.len().max(1);
    servers.rotate_left(number % count);
    Client::new(servers, CALL_TIMEOUT).with_credentials(load.credentials.clone())
}
