//! A whole server: disk, wire, Raft, store and the front for clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use daemon::config::Founding;
use daemon::group::Group;
use daemon::identity::{cannot_start, of_older_build};
use daemon::{Ground, Process, Site, listen};
use labrt::Mutex;
use labrt::net::Listener;
use log::warn;
use rsm::Rsm;

use crate::backup::{self, Backups};
use crate::config::Config;
use crate::front::{Front, Limits};
use crate::limit::Machine;
use crate::room::Disks;
use crate::router::Router;
use crate::service::Service;
use crate::stats::Stats;
use crate::store::{Store, Txn};

/// A leader answers within a second, even if it has lost its majority. If it is silent for longer,
/// it has stopped.
const FORWARD_DEADLINE: Duration = Duration::from_millis(1200);

/// A certificate should be replaced when it has less time left.
const CERTIFICATE_SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Does what is due without a request, until the server stops. `listen` gets a further port if the
/// server has got another address.
fn watch(service: &Service, config: &Config, listen: impl Fn(Listener)) {
    let Service { router, stats, group, .. } = service;
    let (mut term, mut warn_at, mut disks) = (raft::Term::ZERO, labrt::now(), Disks::default());
    let rsm = router.rsm();
    daemon::watch(&config.server, group, rsm, |moved| {
        if let Some(listener) = moved {
            listen(listener);
        }
        // A new leader learns what is committed with the first entry of its own term (§5.4.2). If
        // nobody writes, the store would stay behind.
        let status = rsm.raft().state();
        if status.is_leader() && status.term != term {
            term = status.term;
            rsm.submit_then(None, Txn::default(), |_| ());
        }
        disks.look(service);
        if labrt::now() >= warn_at {
            warn_at = labrt::now() + Duration::from_secs(24 * 60 * 60);
            if let Some(left) = stats.certificate_left().filter(|left| *left < CERTIFICATE_SOON) {
                let hours = left.as_secs() / 3600;
                warn!(
                    target: "kvd",
                    "the certificate of this server ends in {hours} hours: replace it (kvd certs)"
                );
            }
        }
    });
}

/// Starts a server. It takes part in the cluster at once. It answers clients after [`Front::run`]
/// was called.
///
/// # Errors
/// If an address, a thread or the disk is not available.
pub fn start(config: &Config, limits: Limits) -> anyhow::Result<(Front, Arc<Service>)> {
    start_with(config, Founding::default(), limits)
}

/// [`start`] with a choice of the servers that may begin a new cluster.
///
/// # Errors
/// Those of [`start`].
pub fn start_with(
    config: &Config,
    founding: Founding,
    limits: Limits,
) -> anyhow::Result<(Front, Arc<Service>)> {
    let (stats, Site { endpoint, options, listener, group, .. }) = open(config, founding)?;
    let listener = listener.into_std().context("a simulated server has no front")?;
    start_on(config, limits, stats, Ground { endpoint, options, listener, group })
}

/// Runs a server without a front until it stops. In this form, kvd runs in a simulation. Clients
/// call [`Forward`](crate::router::Forward) over [`wire`]. `started` gets the running server.
///
/// # Errors
/// Those of [`start`] and of [`daemon::finish`].
pub fn run_without_front(
    config: &Config,
    founding: Founding,
    process: &Process,
    started: impl FnOnce(&Arc<Service>),
) -> anyhow::Result<()> {
    let (stats, Site { endpoint, options, listener, group, .. }) = open(config, founding)?;
    let service = serve(config, stats, endpoint, options, group)?;
    let rsm = service.router.rsm();
    let (address, stopping) = (service.endpoint.listen_on(listener)?, rsm.clone());
    process.has_started(service.id, address, move || stopping.shutdown())?;
    started(&service);
    watch(&service, config, |listener| {
        if let Err(problem) = service.endpoint.listen_on(listener) {
            warn!(target: "kvd", "cannot listen at the new address: {problem}");
        }
    });
    daemon::finish(&service.group, rsm.raft(), process)
}

/// Opens the disk and the connections.
fn open(config: &Config, founding: Founding) -> anyhow::Result<(Arc<Stats>, Site)> {
    let stats = Arc::new(Stats::default());
    let counted = Arc::clone(&stats);
    let after_sync = wal::AfterSync::new(move |took| counted.syncs.add(took));
    if let Some(disk) = of_older_build(&config.server) {
        rsm::check(&disk, &mut Store::default()).map_err(cannot_start)?;
    }
    let forwarded = ["Store.Txn", "Store.Query"].map(|name| (name.to_owned(), FORWARD_DEADLINE));
    let deadlines: BTreeMap<_, _> = forwarded.into_iter().chain([backup::deadline()]).collect();
    Ok((stats, daemon::open_site(&config.server, founding, after_sync, deadlines)?))
}

/// [`start`] with connections and a disk that are already open, such as those of a test.
///
/// # Errors
/// Those of [`start`].
pub fn start_on(
    config: &Config,
    limits: Limits,
    stats: Arc<Stats>,
    ground: Ground,
) -> anyhow::Result<(Front, Arc<Service>)> {
    let Ground { endpoint, options, listener, group } = ground;
    let monitoring = config.metrics.as_deref().map(listen).transpose()?;
    let service = serve(config, stats, endpoint, options, group)?;
    let (watched, config) = (Arc::clone(&service), config.clone());
    labrt::spawn_named("watch", move || {
        watch(&watched, &config, |listener| *watched.moved.lock() = listener.into_std());
    });
    let front = Front::new(Arc::clone(&service), limits, listener, monitoring)?;
    Ok((front, service))
}

/// Starts Raft and the store, and answers the RPCs of other servers.
fn serve(
    Config { server, access, .. }: &Config,
    stats: Arc<Stats>,
    endpoint: wire::Endpoint,
    mut options: rsm::Options,
    group: Arc<Group>,
) -> anyhow::Result<Arc<Service>> {
    let (me, disk) = (options.me, options.persister.clone());
    let _ = stats.machine.set(Machine {
        disk: disk.clone(),
        tls: server.tls.clone(),
        data: server.data.clone(),
        log_bytes: server.log_bytes,
    }); // nobody has set it before
    let directory = group.directory(std::mem::take(&mut options.peers));
    let rsm = Rsm::start_changing(options, directory, Store::default()).map_err(cannot_start)?;
    group.check_number(rsm.raft(), me).inspect_err(|_| rsm.kill())?;
    let router = Router::new(rsm.clone(), me, Arc::clone(&stats)).over(&endpoint);
    let backups = Backups::new(&router, &server.name);
    let services = rsm
        .services(router.service())
        .into_iter()
        .chain([backups.service(), group.serve(rsm.raft(), &disk)]);
    endpoint.serve(services.fold(labrpc::Server::new(), labrpc::Server::add));
    Ok(Arc::new(Service {
        router,
        backups,
        endpoint,
        cluster: server.name.clone(),
        group,
        id: server.id,
        stats,
        started: labrt::now(),
        access: access.clone(),
        moved: Mutex::default(),
    }))
}
