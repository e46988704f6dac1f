//! Servers as processes that keep their addresses, and the programs that call them.

use std::fs::File;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kvd::client::{Client, base64, number};
use serde_json::{Value, json};

pub struct Servers {
    pub folder: PathBuf,
    pub addresses: Vec<String>,
    processes: Vec<Child>,
}

impl Servers {
    /// Starts `count` servers, and waits until one leads.
    pub fn start(count: usize) -> Servers {
        let servers = Servers::start_with(count, |_| Vec::new());
        servers.leader();
        servers
    }

    /// Starts servers with the further options that `prepare` returns.
    pub fn start_with(count: usize, prepare: impl Fn(&Servers) -> Vec<String>) -> Servers {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        // Another program may take a port before its server does.
        for _ in 0..5 {
            let number = NUMBER.fetch_add(1, Ordering::Relaxed);
            let name = format!("kvd-calls-{}-{number}", std::process::id());
            let folder = std::env::temp_dir().join(name);
            std::fs::create_dir_all(&folder).unwrap();
            let free: Vec<_> =
                (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
            let addresses = free.into_iter().map(|it| it.local_addr().unwrap().to_string());
            let mut servers =
                Servers { folder, addresses: addresses.collect(), processes: Vec::new() };
            let options = prepare(&servers);
            if (1..=count).all(|id| servers.start_one(id, &options)) {
                return servers;
            }
        }
        panic!("the servers do not start");
    }

    /// Returns whether the server listens.
    fn start_one(&mut self, id: usize, options: &[String]) -> bool {
        let mut process = Command::new(env!("CARGO_BIN_EXE_kvd"))
            .current_dir(&self.folder)
            .args(["--id", &id.to_string(), "--cluster", &self.members()])
            .args(["--data", &id.to_string()])
            .args(options)
            .stdout(Stdio::piped())
            .stderr(File::create(self.folder.join(format!("{id}.log"))).unwrap())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        self.processes.push(process);
        lines.any(|line| line.unwrap().contains("listens at"))
    }

    /// The value of `--cluster`.
    pub fn members(&self) -> String {
        let members = (1..).zip(&self.addresses).map(|(id, address)| format!("{id}={address}"));
        members.collect::<Vec<String>>().join(",")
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

    /// The index of the leader, once it serves.
    pub fn leader(&self) -> usize {
        wait_for("a leader", || {
            self.call("/v3/kv/put", &json!({ "key": base64("ready") }));
            let status = self.call("/v3/maintenance/status", &json!({}));
            (number(&status["leader"]) as usize).checked_sub(1)
        })
    }

    /// Sends `request` on a new connection.
    pub fn send(&self, server: usize, request: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(&self.addresses[server]).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let _ = stream.write_all(request.as_ref()); // the server may refuse it before its end
        stream
    }

    /// The answers to commands of Redis.
    pub fn redis(&self, server: usize, commands: &str) -> String {
        let answers = until_closed(self.send(server, format!("{commands}\r\nQUIT\r\n")));
        answers.strip_suffix("+OK\r\n").unwrap_or(&answers).to_owned()
    }

    pub fn process_id(&self, server: usize) -> u32 {
        self.processes[server].id()
    }

    /// Sends a signal by name, such as `STOP`.
    pub fn signal(&self, server: usize, signal: &str) {
        let arguments = [format!("-{signal}"), self.process_id(server).to_string()];
        assert!(Command::new("kill").args(arguments).status().unwrap().success());
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = (process.kill(), process.wait()); // it may have ended
        }
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.folder); // nobody needs it
        }
    }
}

/// Repeats `attempt` until it returns something, for at most a minute.
pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = labrt::now();
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "waited in vain for {what}");
        labrt::sleep(Duration::from_millis(20));
    }
}

/// Whether a program is installed. Prints a line if it is not.
pub fn is_installed(program: &str) -> bool {
    let missing = matches!(
        Command::new(program).arg("--help").output(),
        Err(error) if error.kind() == ErrorKind::NotFound
    );
    if missing {
        println!("SKIPPED: {program} is not installed");
    }
    !missing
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

/// Everything that a process prints until its end.
pub fn printed(process: Child) -> String {
    let output = process.wait_with_output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Everything that arrives until the server closes the connection.
pub fn until_closed(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}
