//! Imitates the machines on which [`crate::manual`] follows the procedures of `docs/servers`.
//!
//! A machine is a directory, and has the id of its server. Before a command runs, the manual's
//! paths are redirected into that directory, and its addresses to local ports. Shell functions
//! stand in for the programs that need root.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use kvd::client::Credentials;
use rig::{Folder, Ports};

use crate::manual_pages::{self as pages, Block, Place};

/// The id of the operator's own machine, which runs no server.
pub const OPERATOR: u32 = 0;

/// In the manual, host N has the address 10.0.0.N and runs server N. The exception is this host,
/// the highest one, to which it moves server 3.
pub const MOVED_HOST: usize = 9;

/// The time after which a block of commands is killed, because some of them loop until success.
const SCRIPT_TIMEOUT_SECONDS: &str = "90";

/// The manual's directories, each with its replacement within a machine's directory.
const DIRECTORIES: [(&str, &str); 4] = [
    ("/etc", "/etc"),
    ("/var/lib/kvd", "/data"),
    ("/usr/local/bin", "/bin"),
    ("/backups", "/backups"),
];

/// The Bash code that precedes every script. `ROOT` is the machine's directory.
const STAND_INS: &str = r#"
set -eu
export ROOT TMPDIR="$ROOT" PATH="$ROOT/bin:$PATH"

# Everything runs as the test's user, and the manual's loops poll faster.
useradd() { :; }
sleep() { command sleep 0.1; }

# Ignores mode and group. Links the files, but copies the certificates, which alone have a group:
# a server must not see the operator's new ones before they are installed.
install() {
    local paths=() transfer=(ln -sf)
    while [ $# -gt 0 ]; do
        case $1 in
            -m) shift 2 ;;
            -g) transfer=(cp); shift 2 ;;
            -d) mkdir -p "${@: -1}"; return ;;
            *) paths+=("$(realpath -m "$1")"); shift ;;
        esac
    done
    mkdir -p "${paths[-1]}"
    "${transfer[@]}" "${paths[@]}"
}

# Plays systemd: restarts the server a second after it exits, until the file `stopped` appears.
# The file `pid` names the server's process, and `running` exists until this function returns.
supervise() {
    while [ ! -e "$ROOT/stopped" ]; do
        "$ROOT/bin/kvd" --config "$ROOT/etc/kvd.toml" 2>>"$ROOT.log" &
        echo $! >"$ROOT/pid"
        status=0
        wait $! || status=$?
        case $status in
            2 | 3) break ;; # the server needs an operator, or was removed
        esac
        [ -e "$ROOT/stopped" ] || sleep 1
    done
    rm "$ROOT/running"
}

# The supervisor gets a session of its own, so that it outlives the script.
start_service() {
    rm -f "$ROOT/stopped"
    touch "$ROOT/running"
    setsid bash -c "$(declare -f supervise); supervise" </dev/null >/dev/null 2>&1 &
}

# The signal is repeated, because the supervisor may just be starting another process.
stop_service() {
    touch "$ROOT/stopped"
    while [ -e "$ROOT/running" ]; do
        kill "$(cat "$ROOT/pid")" 2>/dev/null || true
        command sleep 0.05
    done
}

systemctl() {
    case $1 in
        start | enable) start_service ;;
        stop | disable) stop_service ;;
        restart) stop_service; start_service ;;
    esac
}
"#;

/// How a server's configuration file tells it to find its cluster.
#[derive(Clone, Copy)]
pub enum Membership<'a> {
    /// The file lists the members with these ids.
    Listed(&'a [u32]),
    /// The file has the manual's `join` option.
    Joining,
}

/// A server that is in use, and the address at which clients reach it.
struct Server {
    id: u32,
    address: String,
}

/// The imitated machines. Dropping this value stops their servers.
pub struct Machines {
    folder: Folder,
    /// The local replacement for each host's address, indexed by host.
    addresses: Ports,
    /// The addresses of `--metrics`, indexed by machine.
    metrics: Ports,
    servers: Vec<Server>,
}

/// Setting machines up, and keeping track of their servers.
impl Machines {
    /// Creates the operator's machine, with the certificates for servers 1 to 3.
    pub fn new() -> Machines {
        let machines = Machines {
            folder: Folder::new("kvd-manual"),
            addresses: Ports::reserve(MOVED_HOST + 1),
            metrics: Ports::reserve(MOVED_HOST + 1),
            servers: Vec::new(),
        };
        std::fs::create_dir_all(machines.root(OPERATOR)).unwrap();
        machines.run_block(OPERATOR, &pages::block(pages::SET_UP, "kvd certs"));
        machines
    }

    /// Creates a cluster of these members. As in the manual, all get `init` before any starts.
    pub fn set_up_cluster(&mut self, members: &[u32]) {
        for &id in members {
            self.install(id, Membership::Listed(members));
            self.run_block(id, &pages::block(pages::SET_UP, "kvd init"));
        }
        for &id in members {
            self.start(id);
        }
    }

    /// Prepares a further machine, and starts its server, which waits to be added.
    pub fn set_up_joining(&mut self, id: u32) {
        self.install(id, Membership::Joining);
        self.start(id);
    }

    /// Gives a machine its files. The caller has to install them.
    pub fn prepare(&self, id: u32, membership: Membership<'_>) {
        std::fs::create_dir_all(self.root(id).join("data")).unwrap();
        self.deliver_files(id);
        self.configure(id, membership);
    }

    fn install(&self, id: u32, membership: Membership<'_>) {
        self.prepare(id, membership);
        self.run_block(id, &pages::block(pages::SET_UP, "useradd"));
    }

    fn start(&mut self, id: u32) {
        self.run_block(id, &pages::block(pages::SET_UP, "systemctl enable"));
        self.record_addition(id);
    }

    /// Links the files that the manual tells the operator to copy to a new machine.
    pub fn deliver_files(&self, id: u32) {
        let certs = self.root(OPERATOR).join("certs");
        for file in [
            programs_dir().join("kvd"),
            programs_dir().join("kv"),
            certs.join("ca.pem"),
            certs.join(format!("server-{id}.pem")),
            certs.join(format!("server-{id}.key")),
            rig::package_folder().join("kvd.service"),
        ] {
            let link = self.root(id).join(file.file_name().unwrap());
            let _ = std::os::unix::fs::symlink(&file, link);
        }
    }

    /// Writes a server's configuration file.
    pub fn configure(&self, id: u32, membership: Membership<'_>) {
        let file = match membership {
            Membership::Listed(members) => {
                let mut file = pages::listed_server_options(id) + "[cluster]\n";
                file.extend(members.iter().map(|id| format!("{id} = \"10.0.0.{id}:7001\"\n")));
                file
            }
            Membership::Joining => pages::joining_server_options(id),
        };
        std::fs::write(self.root(id).join("kvd.toml"), self.localise(id, &file)).unwrap();
    }

    /// Records that server `id` is in use.
    pub fn record_addition(&mut self, id: u32) {
        self.servers.push(Server { id, address: self.addresses[id as usize].to_string() });
    }

    /// Records that a procedure has moved server `id` to another host.
    pub fn record_move(&mut self, id: u32, host: usize) {
        let server = self.servers.iter_mut().find(|server| server.id == id).unwrap();
        server.address = self.addresses[host].to_string();
    }

    /// Records that a procedure has removed server `id` from the cluster.
    pub fn record_removal(&mut self, id: u32) {
        self.servers.retain(|server| server.id != id);
    }

    /// The directory of a machine.
    pub fn root(&self, id: u32) -> PathBuf {
        self.folder.join(id.to_string())
    }

    pub fn server_addresses(&self) -> Vec<String> {
        self.servers.iter().map(|server| server.address.clone()).collect()
    }

    /// For each server in use, the file with the id of its latest process.
    pub fn pid_files(&self) -> Vec<PathBuf> {
        self.servers.iter().map(|server| self.root(server.id).join("pid")).collect()
    }

    pub fn client_credentials(&self) -> Credentials {
        Credentials::load(&self.root(OPERATOR).join("certs"), None).unwrap()
    }
}

/// Running the manual's commands.
impl Machines {
    /// Follows a section of the manual. Where it speaks of all machines, it means those in `all`.
    pub fn follow(&self, heading: &str, all: &[u32]) {
        for block in pages::blocks(heading) {
            println!("{heading}: {}", block.introduction);
            match block.place() {
                Place::Server(id) => self.run_block(id, &block),
                Place::Operator => self.run_block(OPERATOR, &block),
                Place::AllInTurn => {
                    for &id in all {
                        self.run_block(id, &block);
                    }
                }
            }
        }
    }

    /// Runs a block on one machine, and checks its output.
    pub fn run_block(&self, id: u32, block: &Block) {
        let printed = self.run(id, &block.commands);
        self.check_output(id, block, &printed);
    }

    /// Checks that machine `id` has printed each line that the manual shows, apart from numbers.
    fn check_output(&self, id: u32, block: &Block, printed: &str) {
        for line in &block.output {
            let expected = pages::shape(&self.localise(id, line));
            assert!(pages::shape(printed).contains(&expected), "no {line:?} in:\n{printed}");
        }
    }

    /// Runs commands on a machine, as one script that must succeed. Returns its standard output.
    pub fn run(&self, id: u32, commands: &[String]) -> String {
        let script = self.localise(id, &commands.join("\n"));
        let inherited_path = std::env::var("PATH").unwrap_or_default();
        let output = Command::new("timeout")
            .args([SCRIPT_TIMEOUT_SECONDS, "bash", "-c", &format!("{STAND_INS}\n{script}")])
            .env("ROOT", self.root(id))
            .env("PATH", format!("{}:{inherited_path}", programs_dir().display()))
            .current_dir(self.root(id))
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "machine {id}: {script}\n{}", rig::text(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Replaces the manual's paths and addresses in `text` with those of machine `id`.
    fn localise(&self, id: u32, text: &str) -> String {
        let root = self.root(id).display().to_string();
        let mut text = text.replace("/etc/systemd/system", "/etc");
        for (real, imitated) in DIRECTORIES {
            text = text.replace(real, &format!("{root}{imitated}"));
        }

        for (host, address) in self.addresses.iter().enumerate() {
            text = text.replace(&format!("10.0.0.{host}:7001"), &address.to_string());
        }
        text = text.replace("127.0.0.1:9479", &self.metrics[id as usize].to_string());
        // The temporary server that opens a backup gets the operator's port, which is unused.
        text.replace("127.0.0.1:7009", &self.addresses[OPERATOR as usize].to_string())
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        let script = format!("{STAND_INS}\nsystemctl stop");
        for server in &self.servers {
            let root = self.root(server.id);
            // The test may be panicking already, so a failure must not cause another panic.
            let _ = Command::new("bash").args(["-c", &script]).env("ROOT", root).output();
        }
    }
}

/// The directory with `kvd` and `kv`.
fn programs_dir() -> PathBuf {
    rig::program("kvd").parent().unwrap().to_owned()
}
