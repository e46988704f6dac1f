//! Servers as processes that keep their addresses, and the programs that call them.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kvd::client::{Client, base64, number};
use rig::Proxy;
use serde_json::{Value, json};

/// The limit for every wait. It is generous, because the machine may be busy with other tests.
pub const TIMEOUT: Duration = Duration::from_mins(1);

/// A cluster of kvd processes. The methods take an index in `addresses`, which is the server's id
/// minus one.
pub struct Servers {
    /// Owns the processes, their logs and their directory. Its methods take ids.
    pub rig: rig::Servers,
    pub addresses: Vec<String>,
}

impl Servers {
    /// Starts `count` servers, and waits until one leads.
    pub fn start(count: usize) -> Servers {
        let servers = Servers::start_with(count, |_| Vec::new());
        servers.wait_for_leader();
        servers
    }

    /// Starts servers with the further options that `prepare` returns.
    pub fn start_with(count: usize, prepare: impl Fn(&rig::Servers) -> Vec<String>) -> Servers {
        let rig = rig::Servers::start("kvd-calls", TIMEOUT, |rig| {
            let options = prepare(rig);
            for id in 1..=count {
                let mut kvd = Command::new(rig::program("kvd"));
                kvd.current_dir(&*rig.folder).args(rig.options(id, count)).args(&options);
                rig.spawn_founder(id, &mut kvd);
            }
        });
        Servers::of(rig, count)
    }

    /// Starts a server behind each proxy, through which only the other servers reach it, and waits
    /// until one leads.
    pub fn start_behind(proxies: &[Proxy]) -> Servers {
        let member = |(proxy, id): (&Proxy, usize)| format!("{id}={}", proxy.address);
        let members = proxies.iter().zip(1..).map(member).collect::<Vec<_>>().join(",");

        let rig = rig::Servers::start("kvd-calls", TIMEOUT, |rig| {
            for (proxy, id) in proxies.iter().zip(1..) {
                proxy.set_target(rig.addresses[id]);
                let mut kvd = Command::new(rig::program("kvd"));
                kvd.args(["--id", &id.to_string(), "--cluster", &members]);
                kvd.arg("--listen").arg(rig.addresses[id].to_string());
                rig.spawn_founder(id, kvd.arg("--data").arg(rig.data(id)));
            }
        });
        let servers = Servers::of(rig, proxies.len());
        servers.wait_for_leader();
        servers
    }

    fn of(rig: rig::Servers, count: usize) -> Servers {
        let addresses = rig.addresses[1..=count].iter().map(ToString::to_string).collect();
        Servers { rig, addresses }
    }

    /// Repeats a call until it succeeds.
    pub fn call(&self, path: &str, body: &Value) -> Value {
        let mut client = Client::new(self.addresses.clone(), Duration::from_secs(10));
        wait_for(path, || client.call(path, body).ok())
    }

    /// The number of writes of a key.
    pub fn version(&self, key: &str) -> u64 {
        number(&self.call("/v3/kv/range", &json!({ "key": base64(key) }))["kvs"][0]["version"])
    }

    /// Waits until a write of the key `ready` succeeds, and returns the index of the leader.
    pub fn wait_for_leader(&self) -> usize {
        wait_for("a leader", || {
            self.call("/v3/kv/put", &json!({ "key": base64("ready") }));
            let status = self.call("/v3/maintenance/status", &json!({}));
            // The id is 0 while there is no leader.
            (number(&status["leader"]) as usize).checked_sub(1)
        })
    }

    /// Sends `request` on a new connection.
    pub fn send(&self, server: usize, request: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(&self.addresses[server]).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let _ = stream.write_all(request.as_ref()); // the server may refuse it before its end
        stream
    }

    /// The answers to commands of Redis.
    pub fn redis(&self, server: usize, commands: &str) -> String {
        let answers = until_closed(self.send(server, format!("{commands}\r\nQUIT\r\n")));
        answers.trim_suffix("+OK\r\n").to_owned()
    }

    /// A script that runs in the test's folder. It finds the programs in `$KV` and `$KVD`, and the
    /// addresses in `$SERVERS`.
    pub fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", script])
            .envs([("KV", rig::program("kv")), ("KVD", rig::program("kvd"))])
            .env("SERVERS", self.addresses.join(","))
            .current_dir(&*self.rig.folder);
        shell
    }

    /// What a server has logged so far.
    pub fn log(&self, server: usize) -> String {
        self.rig.log(server + 1)
    }

    /// A server's page of metrics, which is empty if the server does not respond.
    pub fn metrics(&self, server: usize) -> String {
        rig::get(&self.addresses[server], "/metrics").unwrap_or_default()
    }

    /// Writes a value of `value_bytes` to each of `count` keys, which are named `0`, `1` and so on.
    pub fn fill(&self, count: usize, value_bytes: usize) {
        let value = base64(vec![b'x'; value_bytes]);
        for key in 0..count {
            self.call("/v3/kv/put", &json!({ "key": base64(key.to_string()), "value": value }));
        }
    }

    /// Sends a signal by name, such as `STOP`.
    pub fn signal(&self, server: usize, signal: &str) {
        self.rig.signal(server + 1, signal);
    }
}

/// Polls until `holds` is true. Panics after [`TIMEOUT`], with `what` in the message.
#[track_caller]
pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    rig::wait_until(what, TIMEOUT, holds);
}

/// Like [`wait_until`], for a `poll` that returns a value.
#[track_caller]
pub fn wait_for<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    rig::wait_for(what, TIMEOUT, poll)
}

/// Starts `etcdctl` with this standard input.
pub fn etcdctl(address: &str, words: &[&str], input: &str) -> Child {
    let mut process = Command::new("etcdctl")
        .args(["--endpoints", address, "--command-timeout", "20s", "--dial-timeout", "20s"])
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    process
}

/// Everything that a process prints until it exits.
pub fn printed(process: Child) -> String {
    rig::text(&process.wait_with_output().unwrap())
}

/// Everything that arrives until the server closes the connection.
pub fn until_closed(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy_owned(bytes)
}
