//! Whole moves between two groups, with the largest value, slow links and lost replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvapi::{Clerk as _, MAX_VALUE_BYTES, Version};
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{CallError, ClientEnd, Network, Server};
use labrt::sim;
use shardkv::group::{Options, ShardServer};
use shardkv::messages::CHUNK_BYTES;
use shardkv::{Change, Connect, Gid, ShardClerk, ShardConfig, ShardController, ShardId};

/// The name of the server that stores the configuration.
const STORE: &str = "store";

/// The group that joins, and takes half of the shards.
const NEW_GID: Gid = Gid::new(2);

fn simulate(test: fn(Service)) {
    let mut config = sim::Config::new(1).runaway(Duration::from_mins(5));
    config.time_limit = Duration::from_mins(10);
    config.standstill = config.time_limit;
    if let Err(failure) = sim::run(config, move || test(Service::start())).result {
        panic!("{failure}");
    }
}

/// Two groups of one server each. The first has all shards, and the second is about to join.
struct Service {
    network: Network,
    operator: ShardController,
    /// The configuration in which the second group has joined.
    joined: ShardConfig,
    _servers: Vec<ShardServer>,
}

fn server_name(gid: Gid) -> String {
    format!("group {gid}")
}

/// Connects the machine `owner` to any server.
fn connector(network: &Network, owner: &'static str) -> Connect {
    let network = network.clone();
    let count = AtomicU64::new(0);
    Arc::new(move |server| {
        let name = format!("{owner} {}", count.fetch_add(1, Ordering::Relaxed));
        let end = network.make_end_of(owner, name.as_str()).unwrap();
        network.connect(name.as_str(), server).unwrap();
        network.enable(name.as_str(), true).unwrap();
        end
    })
}

fn start_server(network: &Network, name: &str, peers: &Connect) -> ShardServer {
    let persister = labrt::Persister::new();
    persister.declare_new().unwrap();
    let peers = vec![peers(name)];
    let tuning = Default::default();
    let options = Options { peers, me: 0, persister, max_raft_state: None, tuning };
    let server = ShardServer::start(options).unwrap();
    network.add_server(name, server.services().into_iter().fold(Server::new(), Server::add));
    server
}

impl Service {
    fn start() -> Service {
        let network = Network::new();
        network.add_server(STORE, Server::new().add(kvsrv::KvServer::new().service()));
        let peers = connector(&network, "peer");
        let start = |gid| start_server(&network, &server_name(gid), &peers);
        let _servers = vec![start(Gid::FIRST), start(NEW_GID)];

        let operator = ShardController::new(connector(&network, "operator"), STORE);
        let mut first = ShardConfig::new();
        first.join_balance([(Gid::FIRST, vec![server_name(Gid::FIRST)])].into()).unwrap();
        operator.init_config(&first).unwrap();

        let mut joined = operator.query().unwrap();
        joined.join_balance([(NEW_GID, vec![server_name(NEW_GID)])].into()).unwrap();
        Service { network, operator, joined, _servers }
    }

    fn clerk(&self) -> ShardClerk {
        ShardClerk::new(connector(&self.network, "client"), STORE)
    }

    /// Keys of one shard that moves, in ascending order.
    fn moving_keys(&self) -> impl Iterator<Item = String> + use<> {
        let shard = ShardId::all().find(|shard| self.joined.gid_of(*shard) == NEW_GID).unwrap();
        let keys = (0..).map(|number| format!("k{number:07}"));
        keys.filter(move |key| ShardId::of_key(key) == shard)
    }

    /// Stores values of these lengths in one shard, moves it, and reads them back.
    fn move_values(&self, lengths: &[usize]) {
        let clerk = self.clerk();
        for (key, &length) in self.moving_keys().zip(lengths) {
            clerk.put(&key, &"v".repeat(length), Version::ZERO).unwrap();
        }

        assert_eq!(self.operator.change_config_to(&self.joined), Ok(Change::Done));
        for (key, &length) in self.moving_keys().zip(lengths) {
            assert_eq!(clerk.get(&key).unwrap().0.len(), length, "{key}");
        }
    }

    /// A controller that loses the reply to its first Put, and then the store for [`OUTAGE`].
    fn controller_with_outage(&self) -> ShardController {
        let connect = connector(&self.network, "controller");
        let connect = move |server: &str| {
            let end = connect(server);
            if server != STORE {
                return end;
            }
            let link = FailingLink { end, has_failed: false.into(), is_down: Arc::default() };
            ClientEnd::new(Arc::new(link))
        };
        ShardController::new(Arc::new(connect), STORE)
    }
}

const OUTAGE: Duration = Duration::from_secs(10);

/// A link that fails for [`OUTAGE`], from the moment at which its first Put has arrived.
struct FailingLink {
    end: ClientEnd,
    has_failed: AtomicBool,
    is_down: Arc<AtomicBool>,
}

impl Transport for FailingLink {
    fn send(&self, request: Request, answer: Answer) {
        if !self.is_down.load(Ordering::Relaxed) {
            if request.method != "Put" || self.has_failed.swap(true, Ordering::Relaxed) {
                return self.end.forward(request, answer);
            }
            self.end.forward(request, Answer::from_fn(drop));
            self.is_down.store(true, Ordering::Relaxed);
            let is_down = Arc::clone(&self.is_down);
            labrt::after(OUTAGE, move || is_down.store(false, Ordering::Relaxed));
        }
        labrt::after(Duration::from_millis(100), move || answer.give(Err(CallError::NoReply)));
    }
}

/// Together with the almost full chunk before it, that value would exceed the limit of a request.
#[test]
fn the_largest_value_moves_behind_an_almost_full_chunk() {
    simulate(|service| {
        let key_bytes = service.moving_keys().next().unwrap().len();
        service.move_values(&[CHUNK_BYTES - key_bytes - 1, MAX_VALUE_BYTES, 1]);
    });
}

#[test]
fn the_largest_value_crosses_the_slowest_supported_link() {
    const BYTES_PER_SECOND: u64 = 1_000_000;
    simulate(|service| {
        for gid in [Gid::FIRST, NEW_GID] {
            let server = server_name(gid);
            service.network.set_bandwidth("operator", server.as_str(), Some(BYTES_PER_SECOND));
        }
        service.move_values(&[1, MAX_VALUE_BYTES, 1]);
    });
}

/// The controller does not know whether it has recorded its change, and tries again.
#[test]
fn a_withdrawn_change_is_not_recorded_again() {
    simulate(|service| {
        let controller = service.controller_with_outage();
        let joined = service.joined.clone();
        let change = labrt::spawn(move || controller.change_config_to(&joined));

        labrt::sleep(OUTAGE / 2);
        assert!(service.operator.progress().unwrap().is_some());
        assert_eq!(service.operator.withdraw(), Ok(()));

        assert_eq!(change.join().unwrap(), Ok(Change::Superseded));
        assert!(!service.operator.query().unwrap().is_member(NEW_GID));
    });
}

/// Begins a change that waits for ever, because its group does not exist.
fn begin_impossible_join(service: &Service) {
    let mut config = service.operator.query().unwrap();
    config.join_balance([(NEW_GID, vec!["absent".to_owned()])].into()).unwrap();
    let controller = service.operator.clone();
    drop(labrt::spawn(move || controller.change_config_to(&config)));
    labrt::sleep(OUTAGE / 10);
}

/// The operator does not know whether it has recorded its withdrawal, and tries again.
#[test]
fn a_repeated_withdrawal_spares_the_next_change() {
    simulate(|service| {
        begin_impossible_join(&service);
        let controller = service.controller_with_outage();
        let withdrawal = labrt::spawn(move || controller.withdraw());

        labrt::sleep(OUTAGE / 2);
        begin_impossible_join(&service);
        assert_eq!(withdrawal.join().unwrap(), Ok(()));
        assert!(service.operator.progress().unwrap().is_some(), "both changes were withdrawn");
    });
}
