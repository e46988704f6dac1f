//! The command `member`, of `kv` and of any service.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Subcommand;

use crate::changes::{Cluster, Problem, RETRY_INTERVAL, Wish};
use crate::config::{Members, for_clients, for_servers};
use crate::join::replace_cluster_by_join;
use crate::peer::{Peer, Role, present};
use crate::report::ANSWER_TIMEOUT;

/// The longest wait for a new server to start and to receive the log.
const START_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Shows a line to the user of a command.
pub type Tell<'a> = &'a dyn Fn(&str);

/// The subcommands of `member`.
#[derive(Subcommand)]
pub enum Command {
    /// Prints the members
    List,
    /// Adds a new server as a learner, which receives the log but does not vote
    Add {
        /// An id that was never used, and the address: 4=host:port
        server: String,
    },
    /// Makes a learner a voter as soon as it has caught up
    Promote {
        /// The learner's id
        id: u32,
    },
    /// Removes a server, which then exits
    Remove {
        /// The server's id
        id: u32,
    },
    /// Changes the address of a server
    Move {
        /// The server's id and its new address: 3=host:port
        server: String,
    },
    /// Adds a new server in place of another one, which may be dead. Repeat this if it was
    /// interrupted
    Replace {
        /// The id of the old server
        old: u32,
        /// The new server: 4=host:port
        new: String,
    },
}

/// Executes the command on the servers in `options`. Returns the resulting members, one per line.
/// Whenever it has to wait, it passes the reason to `tell`.
///
/// # Errors
/// If the command fails. The message says what to do.
pub fn run(command: &Command, options: wire::Options, tell: Tell<'_>) -> anyhow::Result<String> {
    let (cluster, options, present) = connect_to_all(options)?;
    let only_voter = match present[..] {
        [Peer { id, role: Role::Voter, .. }, ref later @ ..] => {
            Some(id).filter(|_| later.iter().all(|peer| peer.role != Role::Voter))
        }
        _ => None,
    };
    let change = |wish| {
        cluster.check_address(&wish, &options, &present)?;
        change(&cluster, &wish, tell)
    };
    let peers = match command {
        Command::List => present.clone(),
        Command::Add { server } => {
            let (id, address) = parse(server)?;
            change(Wish::Add { id: Some(id), address })?
        }
        Command::Promote { id } => change(Wish::Promote(*id))?,
        Command::Remove { id } => change(Wish::Remove(*id))?,
        Command::Move { server } => {
            let (id, address) = parse(server)?;
            change(Wish::Move { id, address })?
        }
        Command::Replace { old, new } => replace(&cluster, options, *old, parse(new)?, tell)?,
    };
    let voters = |peers: &[Peer]| peers.iter().filter(|peer| peer.role == Role::Voter).count();
    if let Some(first) = only_voter.filter(|_| voters(&peers) > 1) {
        tell(&replace_cluster_by_join(first));
    }
    let line = |peer: &Peer| {
        let role = match peer.role {
            Role::Learner => " (receives the log, does not count yet)",
            _ => "",
        };
        format!("{peer}{role}\n")
    };
    Ok(peers.iter().filter(|peer| peer.is_member()).map(line).collect())
}

/// Asks the servers in `options` for the members. Returns options that reach all of them, too,
/// apart from those that answer for another cluster.
///
/// # Errors
/// If none of the servers answers.
#[doc(hidden)]
pub fn with_all_members(options: wire::Options) -> anyhow::Result<(wire::Options, Vec<Peer>)> {
    let (cluster, mut options, peers) = connect_to_all(options)?;
    cluster.foreign_servers().iter().for_each(|id| _ = options.members.remove(id));
    Ok((options, peers))
}

fn connect_to_all(
    mut options: wire::Options,
) -> anyhow::Result<(Cluster, wire::Options, Vec<Peer>)> {
    let asked = Cluster::at(options.clone())?;
    let peers = asked.list();
    ensure!(!peers.is_empty(), "no server lists its members: {}", asked.problem());
    add_members(&mut options, &peers);
    Ok((asked.with(options.clone())?, options, peers))
}

/// Adds the members that the options lack: any of them may lead.
fn add_members(options: &mut wire::Options, peers: &[Peer]) {
    for (id, address) in present(peers) {
        options.members.entry(id).or_insert_with(|| for_clients(&address).to_owned());
    }
}

/// The id and the address in `4=host:port`.
fn parse(server: &str) -> anyhow::Result<(u32, String)> {
    let Members(members) = server.parse().with_context(|| format!("{server:?}"))?;
    ensure!(members.len() == 1, "{server:?}: expected exactly one server, such as 4=host:port");
    members.into_iter().next().context("a server is required, such as 4=host:port")
}

/// Makes a change. Waits until a server that is to be promoted has caught up, and until enough
/// servers are running.
fn change(cluster: &Cluster, wish: &Wish, tell: Tell<'_>) -> anyhow::Result<Vec<Peer>> {
    let (until, mut told) = (labrt::now() + START_TIMEOUT, None);
    loop {
        let problem = match cluster.change(wish) {
            Ok(peers) => return Ok(peers),
            // An earlier attempt has taken effect in the meantime.
            Err(_) if told.is_some() && wish.is_true(&cluster.list()) => return Ok(cluster.list()),
            Err(problem) => problem,
        };
        let passes = matches!(
            problem,
            Problem::Unreachable(_) | Problem::Behind { .. } | Problem::NoMajority
        );
        if !passes || labrt::now() >= until {
            return Err(problem.into());
        }
        let kind = std::mem::discriminant(&problem);
        if told.replace(kind) != Some(kind) {
            tell(&format!("waiting: {problem}"));
        }
        labrt::sleep(2 * RETRY_INTERVAL);
    }
}

/// Replaces server `old` by a new one: adds the new one, waits until it has started, removes the
/// old one, and promotes the new one. Skips steps that an earlier attempt has completed. No step
/// needs more running servers than the cluster needed before.
fn replace(
    cluster: &Cluster,
    mut options: wire::Options,
    old: u32,
    (id, address): (u32, String),
    tell: Tell<'_>,
) -> anyhow::Result<Vec<Peer>> {
    let mut peers = cluster.list();
    let former = peers.iter().find(|peer| peer.id == old).cloned();
    let former = former.with_context(|| format!("server {old} is not a member"))?;
    let counts = Wish::Promote(id).is_true(&peers);
    // If the new server is already a voter, the command would only remove the old one and shrink
    // the cluster, so refuse it.
    ensure!(
        id != old && !(counts && former.is_member()),
        "server {id} is a member already, and a new server needs a new id. If only the disk of \
         server {old} was replaced, start server {old} with an empty data directory"
    );
    options.members.entry(id).or_insert_with(|| for_clients(&address).to_owned());
    let add = Wish::Add { id: Some(id), address };
    cluster.check_address(&add, &options, &peers)?;
    if !add.is_true(&peers) {
        ensure!(former.is_member(), Problem::NoMember(old));
        peers = change(cluster, &add, tell)?;
    }
    // From now on the new server may become the leader, so connect to it as well.
    add_members(&mut options, &peers);
    let cluster = cluster.with(options.clone())?;
    if !counts {
        wait_for(id, &peers, &cluster, tell)?;
        // It may have been started only now.
        cluster.check_address(&add, &options, &peers)?;
    }
    if former.is_member() {
        // This removal can fail, for example if a concurrent command has already replaced the old
        // server. The new server is then left as a learner, so the error says what to do with it.
        change(&cluster, &Wish::Remove(old), tell)
            .with_context(|| format!("server {id} is still a learner: promote or remove it"))?;
    }
    if counts { Ok(cluster.list()) } else { change(&cluster, &Wish::Promote(id), tell) }
}

/// Waits until a new server knows that it is a member, which means that it has the log up to the
/// entry that added it.
fn wait_for(id: u32, peers: &[Peer], cluster: &Cluster, tell: Tell<'_>) -> anyhow::Result<()> {
    let (began, mut is_told) = (labrt::now(), false);
    while !cluster.list_of(id).is_some_and(|list| list.iter().any(|peer| peer.id == id)) {
        ensure!(
            began.elapsed() < START_TIMEOUT,
            "server {id} has not started: start it, and repeat this command"
        );
        if !is_told && began.elapsed() > ANSWER_TIMEOUT {
            is_told = true;
            let other = peers.iter().find(|peer| peer.role == Role::Voter);
            let at = other.map(|other| format!("{}={}", other.id, for_servers(&other.address)));
            let at = at.as_deref().unwrap_or("ID=HOST:PORT");
            tell(&format!("waiting for server {id}: start it with --id {id} --join {at}"));
        }
        labrt::sleep(RETRY_INTERVAL);
    }
    Ok(())
}
