//! A registry of user names, with RPCs and a clerk of its own. docs/services/rpcs.md explains it.
//!
//! Run it with `cargo run --profile test -p rsm --example registry`.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use labrpc::{Method, Servers, Service, Unanswered};
use rsm::Rsm;
use serde::{Deserialize, Serialize};

/// The replicated state: the owner of each name.
#[derive(Default, Serialize, Deserialize)]
struct Registry {
    owners: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct ClaimArgs {
    name: String,
    owner: String,
}

impl rsm::typed::Request<Registry> for ClaimArgs {
    /// The owner of the name afterwards. The first claim wins, so a repeated one changes nothing.
    type Reply = String;

    fn execute(self, registry: &mut Registry) -> String {
        registry.owners.entry(self.name).or_insert(self.owner).clone()
    }
}

rsm::requests! {
    enum Request for Registry => Reply {
        Claim(ClaimArgs),
    }
}

/// The RPC `Registry.Claim`. The type only gives it a name, and has no values.
enum Claim {}

impl Method for Claim {
    const SERVICE: &'static str = "Registry";
    const METHOD: &'static str = "Claim";
    type Args = ClaimArgs;
    type Reply = Result<String, TryAgain>;
}

/// This server has no result, for example because it is not the leader.
#[derive(Serialize, Deserialize)]
struct TryAgain;

/// Returns all RPC services of one server: the registry's, and Raft's.
fn services(rsm: &Rsm<Registry>) -> [Service; 2] {
    let service = Service::new(Claim::SERVICE);
    let service = rsm.serve::<Claim>(service, |outcome| outcome.map_err(|_| TryAgain));
    rsm.services(service)
}

/// A client of the registry.
struct Clerk {
    servers: Servers,
}

impl Clerk {
    /// Claims `name` for `owner`, and returns who owns it now.
    fn claim(&self, name: &str, owner: &str) -> Result<String, Unanswered> {
        let args = ClaimArgs { name: name.to_owned(), owner: owner.to_owned() };
        let deadline = labrt::now() + Duration::from_secs(10);
        let answered = self.servers.ask_until::<Claim, _>(deadline, &args, |reply| reply.ok())?;
        Ok(answered.answer)
    }
}

/// Starts three servers, and lets two users claim the same name, before and after a crash.
fn run() -> Result<(), Box<dyn Error + Send + Sync>> {
    let group = labrpc::Group::new(3); // a network and three new disks, all in memory
    let mut servers = Vec::new();
    for host in group.hosts() {
        let options = rsm::Options {
            peers: host.peers(),
            me: host.index(),
            persister: host.disk(),
            max_raft_state: Some(1 << 20), // take a snapshot when the log nears 1 MiB
            tuning: Default::default(),
        };
        let rsm = Rsm::start(options, Registry::default())?;
        host.serve(services(&rsm));
        servers.push(rsm);
    }

    let clerk = Clerk { servers: Servers::new(group.ends())? };
    println!("Ada claims root, and its owner is {}", clerk.claim("root", "Ada")?);

    let leader = servers.iter().find(|rsm| rsm.raft().state().is_leader());
    leader.ok_or("there is no leader")?.kill();
    println!("the leader crashes");

    println!("Bob claims root, and its owner is {}", clerk.claim("root", "Bob")?);
    Ok(())
}

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    // The simulator runs it without waiting. Call `run` directly, and it runs on threads.
    labrt::sim::run(labrt::sim::Config::new(1), run).result.map_err(|error| error.to_string())?
}
