//! The command `member`, of `kv` and of any service.
//!
//! Each subcommand asks the leader for one change ([`Wish`]), except for `replace`, which needs
//! three. The doc comments on the subcommands are the text of `--help`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Subcommand;

use crate::config::{Members, for_clients, for_servers};
use crate::membership::changes::{Cluster, Problem, RETRY_INTERVAL, Wish};
use crate::membership::report::{ANSWER_TIMEOUT, Report};
use crate::peer::{Peer, Role, present};

/// The longest wait for a new server to start and to receive the log.
const START_TIMEOUT: Duration = Duration::from_mins(15);

/// The pause before a change is requested again, after the leader has refused it for now.
const REFUSAL_PAUSE: Duration = RETRY_INTERVAL.saturating_mul(2);

/// Shows a line of progress or advice to the user, while a command is still running.
pub type Tell<'a> = &'a dyn Fn(&str);

/// The subcommands of `member`.
#[derive(Subcommand)]
pub enum Command {
    /// Prints the members, and the release that each of them runs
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
    let Connection { cluster, options, peers: before } = connect_to_all(options)?;
    let change = |wish| {
        cluster.check_address(&wish, &options, &before)?;
        change_with_retry(&cluster, &wish, tell)
    };
    let peers = match command {
        Command::List => return Ok(list_with_releases(&cluster, &before)),
        Command::Add { server } => {
            let (id, address) = parse_server(server)?;
            change(Wish::Add { id: Some(id), address })?
        }
        Command::Promote { id } => change(Wish::Promote(*id))?,
        Command::Remove { id } => change(Wish::Remove(*id))?,
        Command::Move { server } => {
            let (id, address) = parse_server(server)?;
            change(Wish::Move { id, address })?
        }
        Command::Replace { old, new } => {
            let (new_id, address) = parse_server(new)?;
            replace(&cluster, options, *old, new_id, address, tell)?
        }
    };
    let members = peers.iter().filter(|peer| peer.is_member());
    Ok(members.map(|peer| format!("{}\n", describe_member(peer))).collect())
}

/// A member's id and address, and whether it is a learner.
fn describe_member(peer: &Peer) -> String {
    match peer.role {
        Role::Learner => format!("{peer} (receives the log, does not count yet)"),
        _ => peer.to_string(),
    }
}

/// The output of `member list`, for which every member is asked.
fn list_with_releases(cluster: &Cluster, peers: &[Peer]) -> String {
    let reports = cluster.reports();
    let line = |peer: &Peer| {
        let release = release_in(reports.get(&peer.id));
        format!("{}  {release}\n", describe_member(peer))
    };
    peers.iter().filter(|peer| peer.is_member()).map(line).collect()
}

/// What a member's report, or its absence, says about its release.
fn release_in(report: Option<&Report>) -> String {
    match report {
        Some(Report { release: Some(release), .. }) => format!("release {release}"),
        Some(_) => "release 0.3.0 or older".to_owned(),
        None => "no answer".to_owned(),
    }
}

/// Asks the servers in `options` for the members. Returns options that reach all of them, too,
/// apart from those that answer for another cluster.
///
/// # Errors
/// If none of the servers answers.
#[doc(hidden)]
pub fn with_all_members(options: wire::Options) -> anyhow::Result<(wire::Options, Vec<Peer>)> {
    let Connection { cluster, mut options, peers } = connect_to_all(options)?;
    for id in cluster.foreign_servers() {
        options.members.remove(&id);
    }
    Ok((options, peers))
}

/// A client's connections to all members of a cluster.
struct Connection {
    cluster: Cluster,
    /// The user's options, with the members that they lacked.
    options: wire::Options,
    /// The current and former members at the time of connecting.
    peers: Vec<Peer>,
}

/// Asks the servers in `options` for the members, and connects to those too.
fn connect_to_all(mut options: wire::Options) -> anyhow::Result<Connection> {
    let asked = Cluster::at(options.clone())?;
    let peers = asked.first_list()?;
    add_members(&mut options, &peers);
    Ok(Connection { cluster: asked.reconnect(options.clone())?, options, peers })
}

/// Adds the members that the options lack: any of them may lead.
fn add_members(options: &mut wire::Options, peers: &[Peer]) {
    for (id, address) in present(peers) {
        options.members.entry(id).or_insert_with(|| for_clients(&address).to_owned());
    }
}

/// The id and the address in `4=host:port`.
fn parse_server(server: &str) -> anyhow::Result<(u32, String)> {
    let Members(members) = server.parse().with_context(|| format!("{server:?}"))?;
    ensure!(members.len() == 1, "{server:?}: expected exactly one server, such as 4=host:port");
    members.into_iter().next().context("a server is required, such as 4=host:port")
}

/// Makes a change. Waits until a server that is to be promoted has caught up, and until enough
/// servers are running.
fn change_with_retry(cluster: &Cluster, wish: &Wish, tell: Tell<'_>) -> anyhow::Result<Vec<Peer>> {
    let deadline = labrt::now() + START_TIMEOUT;
    let mut is_retry = false;
    let mut reported_kind = None;
    loop {
        let problem = match cluster.change(wish) {
            Ok(peers) => return Ok(peers),
            // An earlier attempt has taken effect in the meantime.
            Err(_) if is_retry && wish.is_true(&cluster.list()) => {
                return Ok(cluster.list());
            }
            Err(problem) => problem,
        };

        let is_temporary = matches!(
            problem,
            Problem::Unreachable(_) | Problem::Behind { .. } | Problem::NoMajority
        );
        if !is_temporary || labrt::now() >= deadline {
            return Err(problem.into());
        }

        // Compare only the kind, because the lag of a learner changes with every attempt.
        let kind = std::mem::discriminant(&problem);
        if reported_kind != Some(kind) {
            reported_kind = Some(kind);
            tell(&format!("waiting: {problem}"));
        }
        labrt::sleep(REFUSAL_PAUSE);
        is_retry = true;
    }
}

/// Replaces server `old` by a new one: adds the new one, waits until it has started, removes the
/// old one, and promotes the new one. Skips steps that an earlier attempt has completed. No step
/// needs more running servers than the cluster needed before.
fn replace(
    cluster: &Cluster,
    mut options: wire::Options,
    old: u32,
    new: u32,
    address: String,
    tell: Tell<'_>,
) -> anyhow::Result<Vec<Peer>> {
    let mut peers = cluster.list();
    options.members.entry(new).or_insert_with(|| for_clients(&address).to_owned());
    let add = Wish::Add { id: Some(new), address };
    let remaining = RemainingSteps::find(&peers, old, new, &add)?;

    cluster.check_address(&add, &options, &peers)?;
    if remaining.add_new {
        // The old server is removed after the addition, so it must still be a member now.
        ensure!(remaining.remove_old, Problem::NoMember(old));
        peers = change_with_retry(cluster, &add, tell)?;
    }

    // From now on the new server may become the leader, so connect to it as well.
    add_members(&mut options, &peers);
    let cluster = cluster.reconnect(options.clone())?;
    if remaining.promote_new {
        wait_until_joined(new, &peers, &cluster, tell)?;
        // Check again, because the new server may not have been running the first time.
        cluster.check_address(&add, &options, &peers)?;
    }

    if remaining.remove_old {
        // This removal can fail, for example if a concurrent command has already replaced the old
        // server. The new server is then left as a learner, so the error says what to do with it.
        change_with_retry(&cluster, &Wish::Remove(old), tell)
            .with_context(|| format!("server {new} is still a learner: promote or remove it"))?;
    }

    if remaining.promote_new {
        return change_with_retry(&cluster, &Wish::Promote(new), tell);
    }
    Ok(cluster.list())
}

/// The steps of [`replace`] that no earlier, interrupted attempt has completed.
struct RemainingSteps {
    add_new: bool,
    remove_old: bool,
    promote_new: bool,
}

impl RemainingSteps {
    /// Reads from `peers` how far the replacement of server `old` by server `new` has got. `add` is
    /// its first step.
    fn find(peers: &[Peer], old: u32, new: u32, add: &Wish) -> anyhow::Result<RemainingSteps> {
        let old_server = peers.iter().find(|peer| peer.id == old);
        let old_server = old_server.with_context(|| format!("server {old} is not a member"))?;
        let remaining = RemainingSteps {
            add_new: !add.is_true(peers),
            remove_old: old_server.is_member(),
            promote_new: !Wish::Promote(new).is_true(peers),
        };

        let would_shrink_cluster = remaining.remove_old && !remaining.promote_new;
        ensure!(
            new != old && !would_shrink_cluster,
            "server {new} is a member already, and a new server needs a new id. If only the disk \
             of server {old} was replaced, start server {old} with an empty data directory"
        );
        Ok(remaining)
    }
}

/// Waits until a new server knows that it is a member, which means that it has the log up to the
/// entry that added it.
fn wait_until_joined(
    id: u32,
    peers: &[Peer],
    cluster: &Cluster,
    tell: Tell<'_>,
) -> anyhow::Result<()> {
    let began = labrt::now();
    let mut has_told_user = false;
    while !cluster.list_of(id).is_some_and(|list| list.iter().any(|peer| peer.id == id)) {
        ensure!(
            began.elapsed() < START_TIMEOUT,
            "server {id} has not started: start it, and repeat this command"
        );
        if !has_told_user && began.elapsed() > ANSWER_TIMEOUT {
            has_told_user = true;
            tell(&how_to_start_message(id, peers));
        }
        labrt::sleep(RETRY_INTERVAL);
    }
    Ok(())
}

/// Tells the operator with which options to start the new server `id`.
fn how_to_start_message(id: u32, peers: &[Peer]) -> String {
    let contact = match peers.iter().find(|peer| peer.role == Role::Voter) {
        Some(voter) => format!("{}={}", voter.id, for_servers(&voter.address)),
        None => "ID=HOST:PORT".to_owned(),
    };
    format!("waiting for server {id}: start it with --id {id} --join {contact}")
}
