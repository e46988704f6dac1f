//! Servers in network namespaces, where packets disappear without an error.
//!
//! ```text
//!   clients ── bridge 10.213.N.254 ─┬─ 10.213.N.1  server 1, with iptables of its own
//!                                   ├─ 10.213.N.2  server 2
//!                                   └─ 10.213.N.3  server 3
//! ```
//! In the other tests, links hold bytes back. Here the system's TCP loses packets, sends them
//! again, and waits longer each time. Needs root, `ip` and `iptables`.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use kvd::client::{Client, number};
use labrt::Mutex;
use serde_json::json;

use crate::{check_history, clients};

/// The number of concurrent clients, whose history must be linearizable.
const CLIENTS: usize = 4;

/// The longest time for an election or a start.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Three servers, each in a namespace. Dropping this value removes the whole network.
struct Machines {
    /// The N in the names and addresses of this test's network.
    subnet: u32,
    servers: rig::Servers,
}

/// How many packets a server loses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    Total,
    /// A random 30 % of them.
    Partial,
}

/// Runs a command whose arguments contain no spaces.
fn run(line: &str) -> Result<(), String> {
    let mut words = line.split(' ');
    let output = Command::new(words.next().unwrap()).args(words).output();
    match output {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(format!("{line}: {}", String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => Err(format!("{line}: {error}")),
    }
}

impl Machines {
    fn start() -> Result<Machines, String> {
        // Concurrent runs of this test should not share a network. N must fit into one byte.
        let subnet = std::process::id() % 250;
        let machines = Machines { subnet, servers: rig::Servers::new("kvd-machines", TIMEOUT) };
        machines.create_network()?;

        let member = |id| format!("{id}={}", machines.address(id));
        let members: Vec<String> = (1..=3).map(member).collect();
        for id in 1..=3 {
            let mut server = Command::new("ip");
            server
                .args(["netns", "exec", &machines.namespace(id as u32)])
                .arg(rig::program("kvd"))
                .args(["--id", &id.to_string(), "--insecure", "--cluster", &members.join(",")]);
            machines.servers.spawn_founder(id, server.arg("--data").arg(machines.servers.data(id)));
        }
        Ok(machines)
    }

    /// Creates the bridge, and connects a namespace for each server to it.
    fn create_network(&self) -> Result<(), String> {
        let subnet = self.subnet;
        let bridge = self.bridge();
        run(&format!("ip link add {bridge} type bridge"))?;
        run(&format!("ip address add 10.213.{subnet}.254/24 dev {bridge}"))?;
        run(&format!("ip link set {bridge} up"))?;

        for id in 1..=3 {
            // A virtual cable has the namespace's name at the bridge, and is `eth0` inside.
            let name = self.namespace(id);
            run(&format!("ip netns add {name}"))?;
            run(&format!("ip link add {name} type veth peer name eth0 netns {name}"))?;
            run(&format!("ip link set {name} master {bridge} up"))?;
            run(&self.inside(id, &format!("ip address add 10.213.{subnet}.{id}/24 dev eth0")))?;
            run(&self.inside(id, "ip link set eth0 up"))?;
            run(&self.inside(id, "iptables -L INPUT"))?; // checks that iptables works here
        }
        Ok(())
    }

    fn bridge(&self) -> String {
        format!("kvd{}", self.subnet)
    }

    fn namespace(&self, id: u32) -> String {
        format!("kvd{}-{id}", self.subnet)
    }

    /// The command line that runs `line` in the namespace of a server.
    fn inside(&self, id: u32, line: &str) -> String {
        format!("ip netns exec {} {line}", self.namespace(id))
    }

    fn address(&self, id: u32) -> SocketAddr {
        format!("10.213.{}.{id}:7001", self.subnet).parse().unwrap()
    }

    /// Makes server `id` lose packets from the `senders` for as long as `meanwhile` runs.
    fn drop_packets(&self, id: u32, senders: &[u32], loss: Loss, meanwhile: impl FnOnce()) {
        let filter = match loss {
            Loss::Total => "",
            Loss::Partial => " -m statistic --mode random --probability 0.3",
        };
        let change_rules = |action: &str| {
            for &sender in senders {
                let source = self.address(sender).ip();
                let rule = format!("iptables {action} INPUT -s {source}{filter} -j DROP");
                run(&self.inside(id, &rule)).unwrap();
            }
        };

        change_rules("-A"); // append
        meanwhile();
        change_rules("-D"); // delete
    }

    fn wait_for_leader(&self, among: &[u32]) -> u32 {
        let leads = |id: &u32| {
            let address = self.address(*id).to_string();
            let mut client = Client::new(vec![address], Duration::from_millis(200));
            let status = client.call_here("/v3/maintenance/status", &json!({}));
            status.is_ok_and(|status| number(&status["leader"]) == u64::from(*id))
        };
        self.servers
            .wait_for(&format!("a leader in {among:?}"), || among.iter().copied().find(leads))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for id in 1..=3 {
            self.servers.kill(id);
        }
        for id in 1..=3 {
            // The start may have failed before this namespace was created.
            let _ = run(&format!("ip netns delete {}", self.namespace(id)));
        }
        let _ = run(&format!("ip link delete {}", self.bridge()));
    }
}

#[test]
fn lost_packets_lose_no_writes() {
    let machines = match Machines::start() {
        Ok(machines) => machines,
        Err(problem) => return println!("SKIPPED: namespaces and iptables need root: {problem}"),
    };
    let all = [1, 2, 3];
    machines.wait_for_leader(&all);
    // A server that has missed the first election does not vote until it has recovered from the
    // leader.
    for id in 1..=3 {
        rig::wait_until_ready(machines.address(id), TIMEOUT);
    }
    let addresses = all.map(|id| Arc::new(Mutex::new(machines.address(id))));
    let load = clients::start(&addresses, CLIENTS);

    for loss in [Loss::Total, Loss::Partial] {
        let leader = machines.wait_for_leader(&all);
        let others: Vec<u32> = all.into_iter().filter(|id| *id != leader).collect();
        machines.drop_packets(leader, &others, loss, || {
            if loss == Loss::Total {
                // The leader can still send but receives nothing, so it must step down.
                machines.wait_for_leader(&others);
            }
            labrt::sleep(Duration::from_secs(2));
        });
    }

    machines.wait_for_leader(&all);
    labrt::sleep(Duration::from_secs(1));
    assert!(load.wait_for_answers(), "too few operations were answered");
    check_history(&load.finish()).unwrap();
}
