//! Servers of a small service as processes, with the commands that `daemon::App` gives them.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use labrpc::Method;
use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// The variable with the arguments of a process that runs the service, one a line.
const ARGUMENTS: &str = "FRAME_TEST_ARGUMENTS";

/// The longest wait for a start, an election or a change.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Sum(u64);

impl StateMachine for Sum {
    type Request = u64;
    type Reply = u64;

    fn do_op(&mut self, more: u64) -> u64 {
        self.0 += more;
        self.0
    }
}

impl Service for Sum {
    const NAME: &'static str = "Sum";
}

/// An RPC of the service's own, whose handler has a bug.
#[derive(Debug)]
struct Fail;

impl Method for Fail {
    const SERVICE: &'static str = "Own";
    const METHOD: &'static str = "Fail";
    type Args = ();
    type Reply = ();
}

/// The `main` function of the processes that the tests start.
#[test]
fn as_a_process() {
    let Ok(arguments) = std::env::var(ARGUMENTS) else { return };
    let own = labrpc::Service::new(Fail::SERVICE).method::<Fail>(|()| panic!("a bug"));
    let code = daemon::main_from(arguments.lines().map(Into::into), Sum(0), |_| vec![own]);
    std::process::exit((0..4).find(|it| ExitCode::from(*it) == code).expect("documented").into());
}

fn program(words: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "as_a_process", "--nocapture"]);
    command.env(ARGUMENTS, format!("sum\n{}", words.join("\n"))).stdin(Stdio::null());
    command
}

/// Runs a command that must succeed. Returns its last line.
fn succeeds(words: &[&str]) -> String {
    let output = program(words).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace().last().unwrap_or_default().to_owned()
}

struct Servers {
    folder: PathBuf,
    /// By id: the address for calls, and that for monitoring.
    addresses: Vec<[SocketAddr; 2]>,
    processes: Vec<Option<Child>>,
}

impl Servers {
    fn start(name: &str) -> Servers {
        let folder = std::env::temp_dir().join(format!("frame-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let free = || TcpListener::bind("127.0.0.1:0").unwrap();
        let ports: Vec<_> = (0..5).map(|_| [free(), free()]).collect();
        let addresses = ports.into_iter().map(|it| it.map(|it| it.local_addr().unwrap())).collect();
        let mut servers = Servers { folder, addresses, processes: (0..5).map(|_| None).collect() };
        (1..=3).for_each(|id| servers.run(id, "--cluster", &[1, 2, 3]));
        (1..=3).for_each(|id| servers.wait_until_ready(id));
        servers
    }

    fn list(&self, ids: &[usize]) -> String {
        let member = |id: &usize| format!("{id}={}", self.addresses[*id][0]);
        ids.iter().map(member).collect::<Vec<_>>().join(",")
    }

    fn run(&mut self, id: usize, option: &str, ids: &[usize]) {
        let (data, metrics) = (self.folder.join(id.to_string()), self.addresses[id][1].to_string());
        let log = std::fs::File::create(data.with_extension("log")).unwrap();
        let (number, list, data) = (id.to_string(), self.list(ids), data.to_str().unwrap());
        let words =
            ["serve", "--id", &number, option, &list, "--metrics", &metrics, "--data", data];
        self.processes[id] =
            Some(program(&words).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    fn kill(&mut self, id: usize) {
        if let Some(mut process) = self.processes[id].take() {
            let _ = process.kill(); // it may have ended
            process.wait().unwrap();
        }
    }

    fn get(&self, id: usize, path: &str) -> String {
        let mut text = String::new();
        if let Ok(mut stream) = TcpStream::connect(self.addresses[id][1]) {
            let _ = write!(stream, "GET {path} HTTP/1.1\r\n\r\n"); // or the answer is empty
            let _ = stream.read_to_string(&mut text);
        }
        text
    }

    fn wait(&mut self, what: &str, mut is_so: impl FnMut(&mut Servers) -> bool) {
        let began = labrt::now();
        while !is_so(self) {
            assert!(began.elapsed() < TIMEOUT, "{what}: see {}", self.folder.display());
            labrt::sleep(Duration::from_millis(20));
        }
    }

    fn wait_until_ready(&mut self, id: usize) {
        self.wait("it is not ready", |it| it.get(id, "/readyz").starts_with("HTTP/1.1 200"));
    }

    /// Waits until a server ends by itself. Returns its exit code.
    fn end(&mut self, id: usize) -> Option<i32> {
        let mut process = self.processes[id].take().unwrap();
        let began = labrt::now();
        while process.try_wait().unwrap().is_none() && began.elapsed() < TIMEOUT {
            labrt::sleep(Duration::from_millis(20));
        }
        let _ = process.kill(); // it should have ended
        process.wait().unwrap().code()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        (0..self.processes.len()).for_each(|id| self.kill(id));
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.folder); // nobody needs it
        }
    }
}

#[test]
fn a_dead_server_is_replaced_while_the_others_serve() {
    let mut servers = Servers::start("replace");
    let first = servers.list(&[1, 2, 3]);
    assert_eq!(succeeds(&["call", "--cluster", &first, "5"]), "5");
    servers.kill(3);
    servers.run(4, "--join", &[1, 2]);
    succeeds(&["member", "--cluster", &first, "replace", "3", &servers.list(&[4])]);
    servers.wait_until_ready(4);
    assert!(servers.get(4, "/metrics").contains("\nsum_refilling 0\n"));
    servers.run(3, "--cluster", &[1, 2, 3]);
    assert_eq!(servers.end(3), Some(3));
    // Server 4 is needed from now on.
    servers.kill(1);
    let now = servers.list(&[2, 4]);
    assert_eq!(succeeds(&["call", "--seconds", "60", "--cluster", &now, "2"]), "7");
    servers.kill(2);
    servers.wait("it stays ready", |it| it.get(4, "/readyz").contains("no leader answers"));
    assert!(servers.get(4, "/livez").starts_with("HTTP/1.1 200"));
}

/// After the restart, the leader does not know that the change of the members is committed.
#[test]
fn an_idle_service_refills_a_server() {
    let mut servers = Servers::start("idle");
    let first = servers.list(&[1, 2, 3]);
    assert_eq!(succeeds(&["call", "--cluster", &first, "5"]), "5");
    servers.kill(3);
    servers.run(4, "--join", &[1, 2]);
    succeeds(&["member", "--cluster", &first, "replace", "3", &servers.list(&[4])]);
    servers.wait_until_ready(4);
    [1, 2, 4].into_iter().for_each(|id| servers.kill(id));
    std::fs::remove_dir_all(servers.folder.join("4")).unwrap();
    (1..=2).for_each(|id| servers.run(id, "--cluster", &[1, 2, 3]));
    servers.run(4, "--join", &[1, 2]);
    servers.wait_until_ready(4);
}

#[test]
fn a_panic_in_an_own_rpc_ends_the_process() {
    let mut servers = Servers::start("panic");
    let members = [(1, servers.addresses[1][0].to_string())].into();
    let client =
        wire::Endpoint::start(wire::Options::new(Sum::NAME, wire::CLIENT, members)).unwrap();
    assert!(client.end(1).call::<Fail>(&()).is_err());
    assert_eq!(servers.end(1), Some(1));
}
