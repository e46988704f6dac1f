//! The procedures of `docs/servers`, run exactly as they are written.
//!
//! Each machine is imitated by a directory, with stand-ins for the real paths, addresses and
//! `systemctl`. The text before a list of commands says on which machines they run:
//!
//! | the text ends with | commands |
//! |---|---|
//! | "On server 3:" | on this one |
//! | "folder `certs`:" | on the operator's own machine |
//! | "one after the other:" | all of them on each machine in turn |
//! | "on all machines before the next one:" | line by line |
//! | anything else | all of them on each machine |
//!
//! Meanwhile clients write. In the second run, servers also crash at random moments. At the end of
//! each procedure, every acknowledged write must be there.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvd::client::{Client, Credentials, base64, bytes};
use labrt::{JoinHandle, Mutex};
use rig::{Folder, Ports};
use serde_json::json;

/// The pages as one text. The tests use the first `join` option in it, so members.md comes first.
const MANUAL: &str = concat!(
    include_str!("../../../../docs/servers/members.md"),
    include_str!("../../../../docs/servers/operate.md"),
    include_str!("../../../../docs/servers/backup.md"),
    include_str!("../../../../docs/servers/repair.md"),
);

/// The longest time until the cluster serves.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The id of the operator's own machine, which runs no server.
const OPERATOR: u32 = 0;

/// The manual moves server 3 to 10.0.0.9.
const MOVED_HOST: usize = 9;

/// Whether a random server crashes during a procedure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Crashes {
    None,
    Random,
}

/// Stand-ins for the machine's own programs. `R` is the machine's directory. As under systemd, a
/// server is restarted after a second, unless it was stopped or has exited with code 2 or 3.
const PRELUDE: &str = r#"
set -eu
export R PATH="$R/bin:$PATH"
useradd() { :; }
sleep() { command sleep 0.1; }
install() {
    local words=()
    while [ $# -gt 0 ]; do
        case $1 in
            -m | -g) shift 2 ;;
            -d) mkdir -p "$2"; return ;;
            *) words+=("$(realpath -m "$1")"); shift ;;
        esac
    done
    mkdir -p "${words[-1]}"
    ln -sf "${words[@]}"
}
systemctl() {
    case $1 in
        stop | disable)
            touch "$R/stopped"
            while [ -e "$R/running" ]; do
                kill "$(cat "$R/pid")" 2>/dev/null || true
                command sleep 0.05
            done ;;
        start | enable)
            rm -f "$R/stopped"
            touch "$R/running"
            setsid bash -c '
                while [ ! -e "$R/stopped" ]; do
                    "$R/bin/kvd" --config "$R/etc/kvd.toml" 2>>"$R.log" &
                    echo $! >"$R/pid"
                    status=0
                    wait $! || status=$?
                    [ $status != 2 ] && [ $status != 3 ] || break
                    [ -e "$R/stopped" ] || sleep 1
                done
                rm "$R/running"' </dev/null >/dev/null 2>&1 & ;;
        restart) systemctl stop; systemctl start ;;
    esac
}
"#;

/// Commands of the manual, and the text before them.
struct Block {
    text: String,
    commands: Vec<String>,
}

/// The commands in a section of the manual.
fn blocks(heading: &str) -> Vec<Block> {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with(heading));
    let section = section.unwrap_or_else(|| panic!("the page has no section {heading:?}"));
    // Text and code alternate between the fences.
    let parts: Vec<&str> = section.split("```").collect();
    let found: Vec<Block> =
        parts.chunks_exact(2).filter_map(|pair| parse_block(pair[0], pair[1])).collect();
    assert!(!found.is_empty(), "{heading:?} has no commands");
    found
}

/// Takes the commands after the prompts in `code`, and the last paragraph of `prose`. Returns
/// `None` unless this is a `console` block.
fn parse_block(prose: &str, code: &str) -> Option<Block> {
    let lines = code.strip_prefix("console")?.lines();
    let commands =
        lines.filter_map(|line| line.split_once(['#', '$'])).map(|(_, command)| command.to_owned());
    let text = prose.trim().rsplit("\n\n").next().unwrap_or_default().replace('\n', " ");
    Some(Block { text, commands: commands.collect() })
}

/// The directory with `kvd` and `kv`.
fn programs_dir() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_kvd")).parent().unwrap()
}

/// `PATH`, preceded by [`programs_dir`].
fn search_path() -> String {
    format!("{}:{}", programs_dir().display(), std::env::var("PATH").unwrap_or_default())
}

/// The imitated machines. Dropping this value stops their servers.
struct Machines {
    folder: Folder,
    /// The servers' addresses, indexed by id. The last one is the new address of server 3.
    addresses: Ports,
    /// The addresses of `--metrics`, by id.
    metrics: Ports,
    /// The ids of the running machines.
    ids: Vec<u32>,
    /// The current addresses of the running machines, in the order of `ids`.
    servers: Arc<Mutex<Vec<String>>>,
}

impl Machines {
    fn new() -> Machines {
        let machines = Machines {
            folder: Folder::new("kvd-manual"),
            addresses: Ports::reserve(MOVED_HOST + 1),
            metrics: Ports::reserve(MOVED_HOST + 1),
            ids: Vec::new(),
            servers: Arc::default(),
        };
        std::fs::create_dir_all(machines.root(OPERATOR)).unwrap();
        machines
    }

    /// The directory of a machine.
    fn root(&self, id: u32) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// Replaces the manual's paths and addresses in `text` with those of the test's machine `id`.
    fn localise(&self, id: u32, text: &str) -> String {
        let root = self.root(id).display().to_string();
        let mut text = text.replace("/etc/systemd/system", "/etc");
        for (from, to) in [
            ("/etc", "/etc"),
            ("/var/lib/kvd", "/data"),
            ("/usr/local/bin", "/bin"),
            ("/tmp/look", "/look"),
        ] {
            text = text.replace(from, &format!("{root}{to}"));
        }
        for (id, address) in self.addresses.iter().enumerate() {
            text = text.replace(&format!("10.0.0.{id}:7001"), &address.to_string());
        }
        text.replace("127.0.0.1:9479", &self.metrics[id as usize].to_string())
            .replace("127.0.0.1:7009", &self.addresses[0].to_string())
    }

    /// Runs commands on a machine.
    fn run(&self, id: u32, commands: &[String]) {
        let script = self.localise(id, &commands.join("\n"));
        let output = Command::new("timeout")
            .args(["90", "bash", "-c", &format!("{PRELUDE}\n{script}")])
            .env("R", self.root(id))
            .env("PATH", search_path())
            .current_dir(self.root(id))
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "machine {id}: {script}\n{}", rig::text(&output));
    }

    /// Follows a section of the manual on these machines.
    fn follow(&self, heading: &str, ids: &[u32]) {
        for Block { text, commands } in blocks(heading) {
            println!("{heading}: {text}");
            if let Some((_, id)) = text.split_once("On server ") {
                self.run(id.trim_end_matches(':').parse().unwrap(), &commands);
            } else if text.ends_with("folder `certs`:") {
                self.run(OPERATOR, &commands);
            } else if text.ends_with("on all machines before the next one:") {
                for command in commands {
                    for &id in ids {
                        self.run(id, std::slice::from_ref(&command));
                    }
                }
            } else {
                for &id in ids {
                    self.run(id, &commands);
                }
            }
        }
    }

    /// Writes a server's configuration file. Without `members`, the server joins the others.
    fn configure(&self, id: u32, members: &[u32]) {
        let section = MANUAL.split("```toml").nth(1).unwrap().split("```").next().unwrap();
        let (options, _) = section.split_once("[cluster]").unwrap();
        let options = options.replace("id = 1", &format!("id = {id}"));

        let lines: String =
            members.iter().map(|id| format!("{id} = \"10.0.0.{id}:7001\"\n")).collect();
        let join = MANUAL.split('`').find(|code| code.starts_with("join = ")).unwrap();
        let cluster = if members.is_empty() { join } else { &format!("[cluster]\n{lines}") };
        let file = self.localise(id, &format!("{options}{cluster}"));
        std::fs::write(self.root(id).join("kvd.toml"), file).unwrap();
    }

    /// Prepares a machine, and starts its server. `members` are the ids in its configuration file.
    fn set_up(&mut self, id: u32, members: &[u32]) {
        let root = self.root(id);
        std::fs::create_dir_all(root.join("data")).unwrap();
        let programs = programs_dir();
        let certs = self.root(OPERATOR).join("certs");
        let name = format!("server-{id}");
        let mut files = vec![programs.join("kvd"), programs.join("kv"), certs.join("ca.pem")];
        files.extend(["pem", "key"].map(|kind| certs.join(format!("{name}.{kind}"))));
        files.push(concat!(env!("CARGO_MANIFEST_DIR"), "/kvd.service").into());
        for file in files {
            let _ = std::os::unix::fs::symlink(&file, root.join(file.file_name().unwrap()));
        }

        self.configure(id, members);
        self.run(id, &blocks("Set up three machines")[1].commands);
        self.ids.push(id);
        self.servers.lock().push(self.addresses[id as usize].to_string());
    }

    /// Takes a machine out of use.
    fn forget(&mut self, id: u32) {
        let position = self.ids.iter().position(|other| *other == id).unwrap();
        self.ids.remove(position);
        self.servers.lock().remove(position);
    }
}

/// Clients and crashes during a procedure.
impl Machines {
    fn credentials(&self) -> Credentials {
        Credentials::load(&self.root(OPERATOR).join("certs"), None).unwrap()
    }

    /// Writes until the end of the procedure. Returns the acknowledged keys.
    fn spawn_writer(&self, stop: &Arc<AtomicBool>) -> JoinHandle<Vec<String>> {
        let stop = Arc::clone(stop);
        let servers = self.servers.lock().clone();
        let credentials = self.credentials();
        labrt::spawn(move || {
            let mut client =
                Client::new(servers, Duration::from_secs(2)).with_credentials(Some(credentials));
            let mut acknowledged = Vec::new();
            while !stop.load(Ordering::Acquire) {
                let key = format!("{:x}", labrt::random_u64());
                let put = json!({ "key": base64(&key), "value": base64("x") });
                if client.call("/v3/kv/put", &put).is_ok() {
                    acknowledged.push(key);
                }
                labrt::sleep(Duration::from_millis(5));
            }
            acknowledged
        })
    }

    /// Kills the process of a random server at a random moment, as a crash does.
    fn spawn_crash(&self, stop: &Arc<AtomicBool>) -> JoinHandle<()> {
        let stop = Arc::clone(stop);
        let ids = self.ids.clone();
        let files: Vec<PathBuf> = ids.iter().map(|id| self.root(*id).join("pid")).collect();
        labrt::spawn(move || {
            labrt::sleep(Duration::from_millis(labrt::random_range(0..4000)));
            let file = &files[labrt::random_range(0..files.len())];
            let pid = std::fs::read_to_string(file).unwrap_or_default();
            if !stop.load(Ordering::Acquire) && !pid.trim().is_empty() {
                // The process may have exited already.
                let _ = Command::new("kill").args(["-KILL", pid.trim()]).output();
            }
        })
    }

    /// Checks that the store has these keys.
    fn assert_has_keys(&self, heading: &str, keys: &[String]) {
        let mut client = Client::new(self.servers.lock().clone(), Duration::from_secs(5))
            .with_credentials(Some(self.credentials()));
        let all = json!({ "key": base64("\0"), "range_end": base64("\0"), "keys_only": true });
        let found = rig::wait_for_ok(heading, TIMEOUT, || client.call("/v3/kv/range", &all));

        let found = found["kvs"].as_array().expect("there are keys");
        let found: BTreeSet<Vec<u8>> = found.iter().map(|entry| bytes(&entry["key"])).collect();
        let lost = keys.iter().filter(|key| !found.contains(key.as_bytes())).count();
        assert_eq!(lost, 0, "{heading}: of {} writes", keys.len());
    }

    /// Follows a section while clients write. Adds the acknowledged keys.
    fn follow_under_load(
        &self,
        heading: &str,
        ids: &[u32],
        crashes: Crashes,
        keys: &mut Vec<String>,
    ) {
        let stop = Arc::new(AtomicBool::new(false));
        let writer = self.spawn_writer(&stop);
        let crash = (crashes == Crashes::Random).then(|| self.spawn_crash(&stop));
        self.follow(heading, ids);

        stop.store(true, Ordering::Release);
        keys.extend(writer.join().unwrap());
        if let Some(crash) = crash {
            crash.join().unwrap();
        }
        println!("{heading}: {} acknowledged writes", keys.len());
        self.assert_has_keys(heading, keys);
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for id in self.ids.clone() {
            let script = format!("{PRELUDE}\nsystemctl stop");
            let _ = Command::new("bash").args(["-c", &script]).env("R", self.root(id)).output();
        }
    }
}

/// Follows the whole manual.
fn follow_all(crashes: Crashes) {
    let mut machines = Machines::new();
    let mut keys = Vec::new();
    machines.run(OPERATOR, &blocks("Set up three machines")[0].commands);
    for id in 1..=3 {
        machines.set_up(id, &[1, 2, 3]);
    }

    let greeting = json!({ "key": base64("greeting"), "value": base64("hello") });
    let servers = machines.servers.lock().clone();
    let mut client =
        Client::new(servers, Duration::from_secs(5)).with_credentials(Some(machines.credentials()));
    rig::wait_for_ok("the first write", TIMEOUT, || client.call("/v3/kv/put", &greeting));

    let three = [1, 2, 3];
    machines.follow_under_load("Restart, and roll out a new build", &three, crashes, &mut keys);
    machines.follow_under_load("Replace a disk", &three, crashes, &mut keys);
    machines.follow("Certificates and tokens", &[]);
    machines.follow_under_load("Restart, and roll out a new build", &[3], crashes, &mut keys);
    machines.follow_under_load("Change an address", &three, crashes, &mut keys);
    machines.servers.lock()[2] = machines.addresses[MOVED_HOST].to_string();

    // Server 4 replaces server 3. Server 5 is added, and removed again.
    let new = "4=10.0.0.4:7001,5=10.0.0.5:7001";
    machines.run(OPERATOR, &[format!("kvd certs certs --cluster {new}")]);
    machines.set_up(4, &[]);
    machines.follow_under_load("Replace a machine", &three, crashes, &mut keys);
    machines.forget(3);
    machines.set_up(5, &[]);
    machines.follow_under_load("Add servers", &three, crashes, &mut keys);
    machines.follow_under_load("Remove a server", &three, crashes, &mut keys);
    machines.forget(5);

    back_up_and_restore(&machines, crashes, &keys);
}

/// Takes a backup on server 1, and restores it on servers 1, 2 and 4. It must have all `keys`.
fn back_up_and_restore(machines: &Machines, crashes: Crashes, keys: &[String]) {
    // Writes from here on may be missing from the backup, so they are not added to `keys`.
    machines.follow_under_load("Back up", &[], crashes, &mut Vec::new());
    machines.follow_under_load("Look into a backup", &[], Crashes::None, &mut Vec::new());
    for id in [2, 4] {
        std::fs::copy(machines.root(1).join("data/backup"), machines.root(id).join("data/backup"))
            .unwrap();
    }
    for id in [1, 2, 4] {
        machines.configure(id, &[1, 2, 4]);
    }
    machines.follow("Restore", &[1, 2, 4]);
    machines.assert_has_keys("Restore", keys);
    assert!(machines.root(1).join("data/backup-after-restore").exists());
}

/// `CLUSTER_RUNS=20` follows the manual 20 times.
fn runs() -> u64 {
    crate::number_from_env("CLUSTER_RUNS").unwrap_or(1)
}

#[test]
fn the_manual_can_be_followed() {
    for _ in 0..runs() {
        follow_all(Crashes::None);
    }
}

#[test]
fn the_manual_can_be_followed_during_crashes() {
    for _ in 0..runs() {
        follow_all(Crashes::Random);
    }
}

/// One server becomes three without losing a write.
#[test]
fn a_single_server_becomes_three() {
    let mut machines = Machines::new();
    machines.run(OPERATOR, &blocks("Set up three machines")[0].commands);
    machines.set_up(1, &[1]);

    let stop = Arc::new(AtomicBool::new(false));
    let writer = machines.spawn_writer(&stop);
    machines.run(1, &blocks("Restart, and roll out a new build")[0].commands[2..]);

    // The manual adds server 5 through servers 1 and 2, so adapt its commands.
    let add = blocks("Add servers");
    for id in [2, 3] {
        machines.set_up(id, &[]);
        let commands = add[0].commands.iter().map(|command| {
            let command = command.replace("add 5=10.0.0.5", &format!("add {id}=10.0.0.{id}"));
            command.replace("promote 5", &format!("promote {id}")).replace(",10.0.0.2:7001", "")
        });
        machines.run(OPERATOR, &commands.collect::<Vec<_>>());
    }

    stop.store(true, Ordering::Release);
    let keys = writer.join().unwrap();
    assert!(!keys.is_empty());
    machines.assert_has_keys("Add servers", &keys);
}
