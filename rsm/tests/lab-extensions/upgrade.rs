//! Groups that were created before releases were announced, and builds that cannot read the data.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::Mutex;
use rsm::{Options, Rsm, StateMachine, SubmitError};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, assert_eq, hosted, lab_test};

/// A build of the machine, which executes additions.
macro_rules! build {
    ($build:ident, $version:expr, $announces:expr, { $($variant:tt)* }, { $($field:tt)* }) => {
        mod $build {
            use super::*;

            #[derive(Serialize, Deserialize)]
            pub enum Request { Add(u64), $($variant)* }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Sum { pub sum: u64, $($field)* }

            impl StateMachine for Sum {
                type Request = Request;
                type Reply = u64;
                const VERSION: u32 = $version;
                const ANNOUNCES: bool = $announces;

                #[allow(irrefutable_let_patterns, reason = "some builds have no other request")]
                fn do_op(&mut self, request: Request) -> u64 {
                    if let Request::Add(more) = request {
                        self.sum += more;
                        self.count();
                    }
                    self.sum
                }
            }
        }
    };
}

build!(first, 0, false, {}, {});
build!(announcing, 0, true, {}, {});
build!(second, 1, true, { Read }, { #[serde(default)] pub additions: u64 });
// Later builds, by mistake without a part of the second one.
build!(without_request, 1, true, {}, { #[serde(default)] pub additions: u64 });
build!(without_field, 1, true, { Read }, {});
build!(with_other_field, 1, true, { Read }, { #[serde(default)] pub additions: i8 });
build!(with_lower_version, 0, true, { Read }, { #[serde(default)] pub additions: u64 });

/// Counts the additions, in builds with a field for that.
trait Count {
    fn count(&mut self) {}
}
impl Count for first::Sum {}
impl Count for announcing::Sum {}
impl Count for second::Sum {
    fn count(&mut self) {
        self.additions += 1;
    }
}
impl Count for without_request::Sum {}
impl Count for without_field::Sum {}
impl Count for with_other_field::Sum {}
impl Count for with_lower_version::Sum {}

#[derive(Clone)]
enum Server {
    First(Rsm<first::Sum>),
    Announcing(Rsm<announcing::Sum>),
    Second(Rsm<second::Sum>),
    /// It did not start, for this reason.
    Refused(String),
}

/// The machine that a server gets at its next start, and the servers.
type Servers = Arc<Mutex<Vec<(&'static str, Option<Server>)>>>;

fn start(setup: ServerSetup, servers: &Servers) -> Vec<Box<dyn Hosted>> {
    fn run<M: StateMachine + Default>(
        options: Options,
        server: fn(Rsm<M>) -> Server,
    ) -> (Server, Vec<Box<dyn Hosted>>) {
        match Rsm::start(options, M::default()) {
            Ok(rsm) => {
                let own = labrpc::Service::new("None");
                let (services, stopped) = (rsm.services(own), rsm.clone());
                (server(rsm), vec![hosted(services, move || stopped.kill())])
            }
            Err(error) => (Server::Refused(error.to_string()), Vec::new()),
        }
    }
    fn no_server<M: StateMachine>(_: Rsm<M>) -> Server {
        panic!("a build that must refuse the saved data has started with it")
    }
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers, me, persister, max_raft_state: Some(600), tuning };
    let build = servers.lock()[me].0;
    let (server, hosted) = match build {
        "first" => run::<first::Sum>(options, Server::First),
        "announcing" => run::<announcing::Sum>(options, Server::Announcing),
        "second" => run::<second::Sum>(options, Server::Second),
        "without request" => run::<without_request::Sum>(options, no_server),
        "without field" => run::<without_field::Sum>(options, no_server),
        "with other field" => run::<with_other_field::Sum>(options, no_server),
        _ => run::<with_lower_version::Sum>(options, no_server),
    };
    servers.lock()[me].1 = Some(server);
    hosted
}

fn restart(cluster: &Cluster, servers: &Servers, server: usize, build: &'static str) {
    let group = cluster.group(0);
    group.shutdown_server(server);
    servers.lock()[server].0 = build;
    group.start_server(server);
    group.connect_one(server);
}

/// Submits to one server after the other. `None` for a request that only the second build knows.
fn submit(servers: &Servers, add: Option<u64>) -> Result<u64, SubmitError> {
    for _ in 0..500 {
        for at in 0..3 {
            let server = servers.lock()[at].1.clone();
            let outcome = match (server, add) {
                (Some(Server::First(rsm)), Some(more)) => rsm.submit(first::Request::Add(more)),
                (Some(Server::First(rsm)), None) if rsm.raft().state().is_leader() => {
                    return Err(SubmitError::NotYet { server: at + 1, why: "it leads".to_owned() });
                }
                (Some(Server::First(_)), None) => continue,
                (Some(Server::Announcing(rsm)), Some(more)) => {
                    rsm.submit(announcing::Request::Add(more))
                }
                (Some(Server::Second(rsm)), Some(more)) => rsm.submit(second::Request::Add(more)),
                (Some(Server::Second(rsm)), None) => rsm.submit(second::Request::Read),
                _ => panic!("all servers run"),
            };
            match outcome {
                Err(SubmitError::WrongLeader) => {}
                outcome => return outcome,
            }
        }
        labrt::sleep(Duration::from_millis(20));
    }
    panic!("no server leads for 10 s");
}

/// The number of additions that each server has counted, once all have executed everything.
fn additions(servers: &Servers) -> Vec<u64> {
    labrt::sleep(Duration::from_secs(1));
    let additions = |(_, server): &(&str, Option<Server>)| match server {
        Some(Server::Second(rsm)) => rsm.with_machine(|machine| machine.additions),
        _ => panic!("all servers have the second build"),
    };
    servers.lock().iter().map(additions).collect()
}

#[test]
fn an_old_group_is_upgraded_and_its_data_is_protected() {
    lab_test!(|| {
        let servers: Servers = Arc::default();
        servers.lock().resize_with(3, || ("first", None));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup| start(setup, &started));
        cluster.begin("Test: an old group is upgraded");
        let mut sum = 0;
        // Some servers have snapshots of the first build, at different entries.
        for server in 0..3 {
            for _ in 0..labrt::random_range(1..40) {
                sum += 1;
                assert_eq!(submit(&servers, Some(1)), Ok(sum));
            }
            restart(&cluster, &servers, server, "second");
            if server < 2 && !matches!(submit(&servers, None), Err(SubmitError::NotYet { .. })) {
                panic!("server {} does not know the request", server + 1);
            }
        }
        assert_eq!(submit(&servers, None), Ok(sum));
        assert_eq!(submit(&servers, Some(1)), Ok(sum + 1));
        let counted = additions(&servers);
        assert!(
            counted.iter().all(|count| *count == counted[0]),
            "the servers differ in the new field `additions`: {counted:?}"
        );

        for (build, why) in [
            ("without request", "Request has no `Read`"),
            ("without field", "Sum has no `additions`"),
            ("with other field", "`additions` of Sum was u64 and is i8"),
            ("with lower version", "version 1 is newer than 0"),
        ] {
            restart(&cluster, &servers, 0, build);
            let Some(Server::Refused(error)) = servers.lock()[0].1.take() else {
                panic!("{build}: the server has started")
            };
            assert!(error.contains(why) && error.contains("The data is intact"), "{error}");
        }
        restart(&cluster, &servers, 0, "second");
        assert_eq!(submit(&servers, Some(1)), Ok(sum + 2));
        cluster.end();
    });
}

/// A build that announces releases, but changes nothing, announces nothing. So an old group can
/// return to its old build at any entry, also when its log is empty after a snapshot.
#[test]
fn an_old_group_returns_to_its_build() {
    lab_test!(|| {
        let servers: Servers = Arc::default();
        servers.lock().resize_with(3, || ("first", None));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup| start(setup, &started));
        cluster.begin("Test: an old group returns to its build");
        assert_eq!(submit(&servers, Some(1)), Ok(1));
        for (sum, build) in (2..=30).zip(["announcing", "first"].into_iter().cycle()) {
            (0..3).for_each(|server| restart(&cluster, &servers, server, build));
            assert_eq!(submit(&servers, Some(1)), Ok(sum));
        }
        cluster.end();
    });
}

/// A round trip takes longer than the leader first waits for a member's answer.
#[test]
fn a_distant_member_does_not_prevent_an_upgrade() {
    lab_test!(|| {
        let servers: Servers = Arc::default();
        servers.lock().resize_with(3, || ("announcing", None));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3), move |setup| start(setup, &started));
        cluster.begin("Test: an upgrade with a distant member");
        assert_eq!(submit(&servers, Some(1)), Ok(1));
        (0..2).for_each(|server| restart(&cluster, &servers, server, "second"));
        let distant = LinkFaults { latency: Duration::from_millis(150), ..LinkFaults::default() };
        for near in 0..2 {
            cluster.group(0).set_link(near, 2, distant.clone());
            cluster.group(0).set_link(2, near, distant.clone());
        }
        restart(&cluster, &servers, 2, "second");
        labrt::sleep(Duration::from_secs(3));
        assert_eq!(submit(&servers, None), Ok(1));
        cluster.end();
    });
}
