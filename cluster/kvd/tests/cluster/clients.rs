//! Clients that use the store during faults and record the answers.
//!
//! Each client sends random Gets, Puts and conditional Puts, and moves to the next server after an
//! error. The recorded history is the input of the linearizability checker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvd::client::{Client, Error, base64, bytes, number};
use labrt::{JoinHandle, random_range};
use porcupine::{Operation, Recorder};
use serde_json::{Value, json};

use crate::model::{Input, Op, Output};
use crate::processes::SharedAddress;

/// There are few keys, so that clients often use the same one concurrently.
const KEYS: usize = 4;

/// A history with fewer answers proves little about the servers.
pub const ANSWERS_MIN: usize = 100;

/// [`Load::wait_for_answers`] gives up after this many polls, which take 20 s.
const MAX_POLLS: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The running clients.
pub struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

/// What the clients' threads share with the test.
struct Shared {
    servers: Vec<SharedAddress>,
    recorder: Recorder<Input, Output>,
    stop: AtomicBool,
    /// The number of operations that have succeeded.
    answered: AtomicUsize,
}

/// Starts `count` clients. All times come from one monotonic clock.
pub fn start(servers: &[SharedAddress], count: usize) -> Load {
    let began = labrt::now();
    let shared = Arc::new(Shared {
        servers: servers.to_vec(),
        recorder: Recorder::with_clock(move || began.elapsed().as_nanos() as u64),
        stop: AtomicBool::new(false),
        answered: AtomicUsize::new(0),
    });
    let spawn_client = |client| {
        let shared = Arc::clone(&shared);
        labrt::spawn(move || run_client(client, &shared))
    };
    let clients = (0..count).map(spawn_client).collect();
    Load { shared, clients }
}

impl Load {
    /// Waits until the clients have [`ANSWERS_MIN`] further answers, for at most 20 s, and returns
    /// whether they have them. Earlier answers cannot show what the last fault has done.
    pub fn wait_for_answers(&self) -> bool {
        let wanted = self.shared.answered.load(Ordering::Acquire) + ANSWERS_MIN;
        for _ in 0..MAX_POLLS {
            if self.shared.answered.load(Ordering::Acquire) >= wanted {
                return true;
            }
            labrt::sleep(POLL_INTERVAL);
        }
        false
    }

    /// Stops the clients and returns the recorded operations.
    pub fn finish(self) -> Vec<Operation<Input, Output>> {
        self.shared.stop.store(true, Ordering::Release);
        for client in self.clients {
            client.join().expect("a client does not panic");
        }
        self.shared.recorder.history()
    }
}

/// A client of the JSON gateway at one address.
struct Connection {
    address: String,
    gateway: Client,
}

impl Connection {
    fn new(address: String) -> Connection {
        let gateway = Client::new(vec![address.clone()], Duration::from_secs(5));
        Connection { address, gateway }
    }
}

/// Chooses an operation. Half are Gets, and the rest write `value`, half of them only at `version`.
fn random_input(value: String, version: u64) -> Input {
    let op = match random_range(0..4) {
        0 | 1 => Op::Get,
        2 => Op::Put(value),
        _ => Op::PutVersion(version, value),
    };
    Input { key: random_range(0..KEYS).to_string(), op }
}

/// Runs the client with this number until `stop` is set.
fn run_client(client: usize, shared: &Shared) {
    let Shared { servers, recorder, stop, answered } = shared;
    let mut history = recorder.client();
    let mut connection: Option<Connection> = None;
    let mut server = client % servers.len();
    // The version that this client has read last, which its conditional Puts expect.
    let mut version = 0;
    for sequence in 0.. {
        if stop.load(Ordering::Acquire) {
            return;
        }
        labrt::sleep(Duration::from_millis(random_range(0..6)));

        // Values are unique, so that each read identifies the write that it has seen.
        let input = random_input(format!("{client}.{sequence}"), version);

        // A server gets a new address whenever it restarts.
        let address = servers[server].lock().to_string();
        connection = connection.filter(|open| open.address == address);
        let gateway = &mut connection.get_or_insert_with(|| Connection::new(address)).gateway;

        match execute(&mut history, gateway, input) {
            Ok(output) => {
                answered.fetch_add(1, Ordering::AcqRel);
                if let Some((_value, read_version)) = output.found {
                    version = read_version;
                }
            }
            Err(error) => {
                if let Error::Unknown(_) = error {
                    connection = None;
                }
                server = (server + 1) % servers.len();
            }
        }
    }
}

/// Executes one operation at one server, and records its call and its result in `history`.
pub fn execute(
    history: &mut porcupine::Client<Input, Output>,
    gateway: &mut Client,
    input: Input,
) -> Result<Output, Error> {
    let (path, body) = request(&input);
    let op = input.op.clone();

    let call = history.call(input);
    let outcome = gateway.call_here(path, &body).map(|answer| parse_output(&op, &answer));
    match &outcome {
        Ok(output) => call.returned(output.clone()),
        Err(Error::Rejected(reason)) => panic!("the request is rejected: {reason}"),
        // A read changes nothing, so only a write can have an unknown outcome.
        Err(Error::Unknown(_)) if op != Op::Get => call.unknown(),
        Err(_) => call.did_not_happen(),
    }
    outcome
}

/// The path and the body of the gateway's call for an operation.
fn request(input: &Input) -> (&'static str, Value) {
    let key = base64(&input.key);
    match &input.op {
        Op::Get => ("/v3/kv/range", json!({ "key": key })),
        Op::Put(value) => ("/v3/kv/put", json!({ "key": key, "value": base64(value) })),
        Op::PutVersion(version, value) => {
            let compare =
                json!({ "key": key, "target": "VERSION", "version": version.to_string() });
            let put = json!({ "request_put": { "key": key, "value": base64(value) } });
            ("/v3/kv/txn", json!({ "compare": [compare], "success": [put] }))
        }
    }
}

/// Converts the gateway's answer into the model's terms.
fn parse_output(op: &Op, answer: &Value) -> Output {
    let found = answer["kvs"].get(0).map(|entry| {
        let value = String::from_utf8(bytes(&entry["value"])).expect("texts only");
        (value, number(&entry["version"]))
    });
    let done = match op {
        Op::Get | Op::Put(_) => true,
        Op::PutVersion(..) => answer["succeeded"] == true,
    };
    Output { done, found, revision: number(&answer["header"]["revision"]) }
}
