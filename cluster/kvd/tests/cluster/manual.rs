//! The procedures of `docs/servers`, run exactly as they are written.
//!
//! The tests name each procedure by its heading. [`pages`] extracts its commands, and [`Machines`]
//! runs them on imitated machines, and compares their output with the page. Meanwhile a client
//! writes, and at the end of each procedure every acknowledged write must be there.
//! `CLUSTER_RUNS=20` follows the manual 20 times.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvd::client::{Client, base64, bytes};
use labrt::JoinHandle;
use serde_json::json;

use crate::manual_machines::{MOVED_HOST, Machines, Membership, OPERATOR};
use crate::manual_pages as pages;
use crate::number_from_env;

/// The longest time until the cluster serves, and for one request while waiting for that.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The background writer's timeout, and its pause between two writes.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_PAUSE: Duration = Duration::from_millis(5);

/// The time from the start of a procedure to its crash. A procedure that ends sooner has none.
const CRASH_DELAY_MS: Range<u64> = 0..4000;

/// The members at the start, and after server 4 has replaced server 3.
const FIRST_MEMBERS: &[u32] = &[1, 2, 3];
const FINAL_MEMBERS: &[u32] = &[1, 2, 4];

/// The list of machines for a procedure that itself names the machine of each command.
const AS_NAMED: &[u32] = &[];

/// The headings that are needed more than once.
const ADD_SERVERS: &str = "Add servers";
const REPLACE_DISK: &str = "Replace a disk";

#[test]
fn the_manual_can_be_followed() {
    follow_whole_manual(Crashes::None);
}

#[test]
fn the_manual_can_be_followed_during_crashes() {
    follow_whole_manual(Crashes::Random);
}

/// What one rotation leaves behind must not spoil a renewal, the next rotation or a new server.
#[test]
fn certificates_work_after_each_rotation_of_the_ca() {
    let mut walkthrough = Walkthrough::set_up(Crashes::None);
    for _ in 0..2 {
        walkthrough.rotate_ca();
        walkthrough.renew_certificate();
        walkthrough.machines.follow("Check the result", FIRST_MEMBERS);
    }
    walkthrough.change_members();
}

/// The second round must neither fail on the files of the first, nor silently use them.
#[test]
fn a_restored_cluster_can_be_repaired_backed_up_and_restored_again() {
    let mut walkthrough = Walkthrough::set_up(Crashes::None);
    for _ in 0..2 {
        walkthrough.follow_under_load(REPLACE_DISK, FIRST_MEMBERS);
        walkthrough.back_up();
        walkthrough.restore(FIRST_MEMBERS);
    }
    walkthrough.change_members();
}

#[test]
fn a_ca_from_openssl_works_with_certificates_from_openssl() {
    if !rig::is_installed("openssl") {
        return;
    }
    let mut machines = Machines::new();
    let create_ca = "rm certs/*
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own \
            -keyout certs/ca.key -out certs/ca.pem";
    let expect_refusal = "kvd certs certs --cluster 1=10.0.0.1:7001 2>refusal && exit 1
        grep 'issue the certificates with that tool' refusal";
    machines.run(OPERATOR, &[create_ca.to_owned(), expect_refusal.to_owned()]);

    // Two servers, so that each also presents its certificate as a client.
    let example = pages::block("Use your own CA", "openssl").commands.join("\n");
    for (name, address) in
        [("server-1", ",IP:127.0.0.1"), ("server-2", ",IP:127.0.0.1"), ("client", "")]
    {
        machines
            .run(OPERATOR, &[example.replace("server-1", name).replace(",IP:10.0.0.1", address)]);
    }
    machines.set_up_cluster(&[1, 2]);
    write_greeting(&machines);
}

/// One server becomes three without losing a write.
#[test]
fn a_single_server_becomes_three() {
    let mut machines = Machines::new();
    machines.set_up_cluster(&[1]);
    let load = Load::start(&machines, Crashes::None);

    wait_until_ready(&machines, 1);

    for id in [2, 3] {
        machines.set_up_joining(id);
        machines.run(OPERATOR, &commands_to_add(id));
    }

    let keys = load.finish();
    assert!(!keys.is_empty());
    assert_has_keys(&machines, ADD_SERVERS, &keys);
}

/// Waits for a server with the command that the manual uses after its first start.
fn wait_until_ready(machines: &Machines, id: u32) {
    machines.run_block(id, &pages::block(pages::SET_UP, "/readyz"));
}

/// The manual adds server 5 through servers 1 and 2. These commands add `id` through server 1.
fn commands_to_add(id: u32) -> Vec<String> {
    let adapt = |command: String| {
        command
            .replace("add 5=10.0.0.5", &format!("add {id}=10.0.0.{id}"))
            .replace("promote 5", &format!("promote {id}"))
            .replace(",10.0.0.2:7001", "")
    };
    pages::block(ADD_SERVERS, "member add").commands.into_iter().map(adapt).collect()
}

// ---- The whole manual ----

fn follow_whole_manual(crashes: Crashes) {
    for _ in 0..number_from_env("CLUSTER_RUNS").unwrap_or(1) {
        let mut walkthrough = Walkthrough::set_up(crashes);
        walkthrough.look_at_servers();
        walkthrough.check_alerts();
        walkthrough.run_daily_backup();
        walkthrough.empty_a_mount_point();
        walkthrough.maintain_servers();
        walkthrough.change_members();
        walkthrough.back_up();
        walkthrough.restore(FINAL_MEMBERS);
    }
}

/// One cluster on its way through all procedures. Each builds on the state that the last one left.
struct Walkthrough {
    machines: Machines,
    crashes: Crashes,
    /// The keys of the acknowledged writes, which no later procedure may lose.
    keys: Vec<String>,
}

impl Walkthrough {
    /// Installs three servers, and waits until they accept a write.
    fn set_up(crashes: Crashes) -> Walkthrough {
        let mut machines = Machines::new();
        machines.set_up_cluster(FIRST_MEMBERS);
        write_greeting(&machines);
        Walkthrough { machines, crashes, keys: Vec::new() }
    }

    /// Follows the procedures whose output needs all servers to be healthy.
    fn look_at_servers(&self) {
        for &id in FIRST_MEMBERS {
            wait_until_ready(&self.machines, id);
        }
        self.machines.run_block(OPERATOR, &pages::block(pages::SET_UP, "status"));
        for heading in ["Check a server", "Take a snapshot on every server"] {
            self.machines.follow(heading, AS_NAMED);
        }
    }

    fn run_daily_backup(&self) {
        let daily_backup = pages::file("Back up every day", "sh");
        let script = ["mkdir /backups", daily_backup, "ls /backups/kvd-*"];
        self.machines.run(1, &script.map(str::to_owned));
    }

    /// Checks that a server exports every metric that the rules for Prometheus mention.
    fn check_alerts(&self) {
        let metrics = self.machines.run(1, &["curl -s 127.0.0.1:9479/metrics".to_owned()]);
        let rules = pages::section("Alert with Prometheus");
        let words = rules.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        for name in words.filter(|word| word.starts_with("kvd_")) {
            assert!(metrics.contains(&format!("\n{name} ")), "no {name} in:\n{metrics}");
        }
    }

    /// Replaces the disk of server 3 without moving its data directory itself.
    fn empty_a_mount_point(&self) {
        self.machines.follow("If the data directory is a mount point", AS_NAMED);
        self.machines.run_block(3, &pages::block(REPLACE_DISK, "systemctl start"));
    }

    /// Follows the procedures that keep the same members.
    fn maintain_servers(&mut self) {
        self.follow_under_load("Roll out a build", FIRST_MEMBERS);
        self.follow_under_load(REPLACE_DISK, FIRST_MEMBERS);

        // Server 3 gets a new certificate, restarts, and moves.
        self.renew_certificate();
        self.follow_under_load("Change an address", FIRST_MEMBERS);
        self.machines.record_move(3, MOVED_HOST);
    }

    /// Renews the certificates of server 3 and of the clients.
    fn renew_certificate(&mut self) {
        self.machines.follow("Renew a certificate", AS_NAMED);
        self.install_certificates(&[3]);
    }

    fn install_certificates(&mut self, ids: &[u32]) {
        for &id in ids {
            self.machines.deliver_files(id);
        }
        self.follow_under_load("Install certificates", ids);
    }

    /// Replaces the CA, and checks that nothing of the old one is trusted afterwards.
    fn rotate_ca(&mut self) {
        let installed_ca = self.machines.root(1).join("etc/kvd/certs/ca.pem");
        let old_ca = std::fs::read_to_string(&installed_ca).unwrap();

        for step in pages::blocks("Rotate the CA") {
            self.machines.run(OPERATOR, &step.commands);
            // Repeat the step as if it had been interrupted, unless it has removed its input.
            if self.machines.root(OPERATOR).join("certs.new").exists() {
                self.machines.run(OPERATOR, &step.commands);
            }
            self.install_certificates(FIRST_MEMBERS);
        }
        assert!(!std::fs::read_to_string(&installed_ca).unwrap().contains(&old_ca));
    }

    /// As in the manual's examples, server 4 replaces server 3, and server 5 comes and goes.
    fn change_members(&mut self) {
        self.machines.prepare(4, Membership::Joining);
        self.machines.record_addition(4);
        self.follow_under_load(pages::REPLACE_SERVER, FIRST_MEMBERS);
        self.machines.record_removal(3);

        self.machines.run(OPERATOR, &["kvd certs certs --cluster 5=10.0.0.5:7001".to_owned()]);
        self.machines.set_up_joining(5);
        self.follow_under_load(ADD_SERVERS, FIRST_MEMBERS);
        self.follow_under_load("Remove a server", FIRST_MEMBERS);
        self.machines.record_removal(5);
    }

    /// Takes a backup on machine 1, and opens it. The backup may lack the writes that are made
    /// meanwhile, so they are checked at once instead of being added to `keys`.
    fn back_up(&self) {
        let load = Load::start(&self.machines, self.crashes);
        self.machines.follow("Back up", AS_NAMED);
        assert_has_keys(&self.machines, "Back up", &load.finish());

        let choose_backup = "mv /var/lib/kvd/backup-[0-9]* /var/lib/kvd/backup";
        self.machines.run(1, &[choose_backup.to_owned()]);

        let load = Load::start(&self.machines, Crashes::None);
        self.machines.follow("Look into a backup", AS_NAMED);
        assert_has_keys(&self.machines, "Look into a backup", &load.finish());
    }

    /// Copies the backup from machine 1 to the other `members`, and restores it on all of them.
    fn restore(&self, members: &[u32]) {
        let backup_on = |id| self.machines.root(id).join("data/backup");
        for &id in members {
            if id != 1 {
                std::fs::copy(backup_on(1), backup_on(id)).unwrap();
            }
            self.machines.configure(id, Membership::Listed(members));
        }

        self.machines.follow("Restore", members);
        assert_has_keys(&self.machines, "Restore", &self.keys);
        self.machines.run(1, &["ls /var/lib/kvd/backup-after-restore-*".to_owned()]);
    }

    /// Follows a section on the machines `ids` while a client writes, and checks all keys so far.
    fn follow_under_load(&mut self, heading: &str, ids: &[u32]) {
        let load = Load::start(&self.machines, self.crashes);
        self.machines.follow(heading, ids);
        self.keys.extend(load.finish());
        assert_has_keys(&self.machines, heading, &self.keys);
    }
}

// ---- Clients and crashes ----

/// Whether a random server crashes during a procedure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Crashes {
    None,
    Random,
}

/// The tasks that run in the background of a procedure.
struct Load {
    stop: Arc<AtomicBool>,
    writer: JoinHandle<Vec<String>>,
    crash: Option<JoinHandle<()>>,
}

impl Load {
    fn start(machines: &Machines, crashes: Crashes) -> Load {
        let stop = Arc::new(AtomicBool::new(false));
        let writer = spawn_writer(machines, Arc::clone(&stop));
        let crash = match crashes {
            Crashes::None => None,
            Crashes::Random => Some(spawn_crash(machines, Arc::clone(&stop))),
        };
        Load { stop, writer, crash }
    }

    /// Stops the tasks, and returns the keys of the acknowledged writes.
    fn finish(self) -> Vec<String> {
        self.stop.store(true, Ordering::Release);
        let keys = self.writer.join().unwrap();
        if let Some(crash) = self.crash {
            crash.join().unwrap();
        }
        keys
    }
}

/// Writes random keys until `stop` is set. The task returns those that were acknowledged.
fn spawn_writer(machines: &Machines, stop: Arc<AtomicBool>) -> JoinHandle<Vec<String>> {
    let mut client = connect(machines, WRITE_TIMEOUT);
    labrt::spawn(move || {
        let mut acknowledged = Vec::new();
        while !stop.load(Ordering::Acquire) {
            let key = format!("{:x}", labrt::random_u64());
            let put = json!({ "key": base64(&key), "value": base64("x") });
            if client.call("/v3/kv/put", &put).is_ok() {
                acknowledged.push(key);
            }
            labrt::sleep(WRITE_PAUSE);
        }
        acknowledged
    })
}

/// Kills the process of a random server at a random moment, unless `stop` is set by then.
fn spawn_crash(machines: &Machines, stop: Arc<AtomicBool>) -> JoinHandle<()> {
    let pid_files = machines.pid_files();
    labrt::spawn(move || {
        labrt::sleep(Duration::from_millis(labrt::random_range(CRASH_DELAY_MS)));
        let pid_file = &pid_files[labrt::random_range(0..pid_files.len())];
        let pid = std::fs::read_to_string(pid_file).unwrap_or_default();
        if !stop.load(Ordering::Acquire) && !pid.trim().is_empty() {
            // The process may have exited already.
            let _ = rig::kill("KILL", pid.trim()).output();
        }
    })
}

/// Waits until the cluster accepts the key that the manual's examples read.
fn write_greeting(machines: &Machines) {
    let mut client = connect(machines, REQUEST_TIMEOUT);
    let put = json!({ "key": base64("greeting"), "value": base64("hello") });
    rig::wait_for_ok("the first write", SERVICE_TIMEOUT, || client.call("/v3/kv/put", &put));
}

/// Waits until the cluster serves after the procedure `heading`, and checks that it has `keys`.
fn assert_has_keys(machines: &Machines, heading: &str, keys: &[String]) {
    println!("{heading}: {} acknowledged writes", keys.len());
    let mut client = connect(machines, REQUEST_TIMEOUT);
    // In etcd's API, a zero byte at both ends of a range selects all keys.
    let all = json!({ "key": base64("\0"), "range_end": base64("\0"), "keys_only": true });
    let answer = rig::wait_for_ok(heading, SERVICE_TIMEOUT, || client.call("/v3/kv/range", &all));

    let entries = answer["kvs"].as_array().expect("there are keys");
    let stored: BTreeSet<Vec<u8>> = entries.iter().map(|entry| bytes(&entry["key"])).collect();
    let lost = keys.iter().filter(|key| !stored.contains(key.as_bytes())).count();
    assert_eq!(lost, 0, "{heading}: of {} writes", keys.len());
}

fn connect(machines: &Machines, timeout: Duration) -> Client {
    Client::new(machines.server_addresses(), timeout)
        .with_credentials(Some(machines.client_credentials()))
}
