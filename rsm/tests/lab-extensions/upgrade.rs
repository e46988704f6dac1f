//! Groups that were created before releases were announced, and builds that cannot read the data.
//!
//! An *announcement* is the log entry that activates a new release of a service. An *old group* has
//! none in its log, because its first build did not write them.

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::Mutex;
use rsm::{Options, Rsm, StateMachine, SubmitError};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, assert_eq, hosted, lab_test};

use crate::support::{GROUP_SIZE, server_options};

/// So small that the servers take a snapshot every few requests.
const MAX_RAFT_STATE: usize = 600;

// ---- The builds ----

/// Defines a module with one build of a machine that sums up numbers. The braces hold the build's
/// additional requests and fields.
macro_rules! build {
    (
        $build:ident, version: $version:expr, announces: $announces:expr,
        { $($variant:tt)* }, { $($field:tt)* }
    ) => {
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
                    if let Request::Add(amount) = request {
                        self.sum += amount;
                        self.count();
                    }
                    self.sum
                }
            }
        }
    };
}

build!(first, version: 0, announces: false, {}, {});
build!(announcing, version: 0, announces: true, {}, {});
build!(second, version: 1, announces: true, { Read }, { #[serde(default)] pub additions: u64 });

// Later builds, each of which lacks a part of the second one by mistake.
build!(without_request, version: 1, announces: true, {}, { #[serde(default)] pub additions: u64 });
build!(without_field, version: 1, announces: true, { Read }, {});
build!(with_other_field, version: 1, announces: true, { Read }, {
    #[serde(default)] pub additions: i8
});
build!(with_lower_version, version: 0, announces: true, { Read }, {
    #[serde(default)] pub additions: u64
});

/// Selects one of the modules above.
#[derive(Clone, Copy, Debug)]
enum Build {
    First,
    Announcing,
    Second,
    WithoutRequest,
    WithoutField,
    WithOtherField,
    WithLowerVersion,
}

/// A request to a server of any build.
#[derive(Clone, Copy)]
enum Call {
    Add(u64),
    /// Only the second build knows this one.
    Read,
}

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

// ---- A cluster whose servers change their builds ----

/// The outcome of starting a server.
#[derive(Clone)]
enum Server {
    First(Rsm<first::Sum>),
    Announcing(Rsm<announcing::Sum>),
    Second(Rsm<second::Sum>),
    /// It did not start, for this reason.
    Refused(String),
}

struct Slot {
    /// The build with which the server starts next.
    build: Build,
    /// The outcome of its latest start.
    server: Option<Server>,
}

type Slots = Arc<Mutex<Vec<Slot>>>;

/// Starts three servers of the same build.
fn start_cluster(title: &str, build: Build) -> (Cluster, Slots) {
    let slots = Slots::default();
    slots.lock().resize_with(GROUP_SIZE, || Slot { build, server: None });
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), {
        let slots = Arc::clone(&slots);
        move |setup| start_server(setup, &slots)
    });
    cluster.begin(title);
    (cluster, slots)
}

/// Tries to start the machine `M`, and passes the running server to `wrap`.
fn start_machine<M: StateMachine + Default>(
    options: Options,
    wrap: fn(Rsm<M>) -> Server,
) -> (Server, Vec<Box<dyn Hosted>>) {
    match Rsm::start(options, M::default()) {
        Ok(rsm) => {
            let services = rsm.services(labrpc::Service::new("None"));
            (wrap(rsm.clone()), vec![hosted(services, move || rsm.kill())])
        }
        Err(error) => (Server::Refused(error.to_string()), Vec::new()),
    }
}

fn must_not_start<M: StateMachine>(_: Rsm<M>) -> Server {
    panic!("a build that must refuse the saved data has started with it")
}

/// Starts the build in the server's slot, and records the outcome there.
fn start_server(setup: ServerSetup, slots: &Slots) -> Vec<Box<dyn Hosted>> {
    let me = setup.me;
    let options = server_options(setup, Some(MAX_RAFT_STATE));
    let build = slots.lock()[me].build;
    let (server, hosted) = match build {
        Build::First => start_machine::<first::Sum>(options, Server::First),
        Build::Announcing => start_machine::<announcing::Sum>(options, Server::Announcing),
        Build::Second => start_machine::<second::Sum>(options, Server::Second),
        Build::WithoutRequest => start_machine::<without_request::Sum>(options, must_not_start),
        Build::WithoutField => start_machine::<without_field::Sum>(options, must_not_start),
        Build::WithOtherField => start_machine::<with_other_field::Sum>(options, must_not_start),
        Build::WithLowerVersion => {
            start_machine::<with_lower_version::Sum>(options, must_not_start)
        }
    };
    slots.lock()[me].server = Some(server);
    hosted
}

fn restart(cluster: &Cluster, slots: &Slots, server: usize, build: Build) {
    let group = cluster.group(0);
    group.shutdown_server(server);
    slots.lock()[server].build = build;
    group.start_server(server);
    group.connect_one(server);
}

/// Submits the call to the server with this index, in the types of its build. A leader of the first
/// build cannot even be given a `Read`, which counts as `NotYet`.
fn submit_at(slots: &Slots, index: usize, call: Call) -> Result<u64, SubmitError> {
    let server = slots.lock()[index].server.clone().expect("all servers run");
    match (server, call) {
        (Server::First(rsm), Call::Add(amount)) => rsm.submit(first::Request::Add(amount)),
        (Server::First(rsm), Call::Read) if rsm.raft().state().is_leader() => {
            Err(SubmitError::NotYet { server: index + 1, why: "it leads".to_owned() })
        }
        (Server::First(_), Call::Read) => Err(SubmitError::WrongLeader),
        (Server::Announcing(rsm), Call::Add(amount)) => {
            rsm.submit(announcing::Request::Add(amount))
        }
        (Server::Second(rsm), Call::Add(amount)) => rsm.submit(second::Request::Add(amount)),
        (Server::Second(rsm), Call::Read) => rsm.submit(second::Request::Read),
        _ => panic!("all servers run"),
    }
}

/// Submits to one server after the other until the leader answers.
fn submit(slots: &Slots, call: Call) -> Result<u64, SubmitError> {
    const PAUSE: Duration = Duration::from_millis(20);
    const MAX_ROUNDS: usize = 500; // 10 s of pauses

    for _ in 0..MAX_ROUNDS {
        for index in 0..GROUP_SIZE {
            match submit_at(slots, index, call) {
                Err(SubmitError::WrongLeader) => {}
                outcome => return outcome,
            }
        }
        labrt::sleep(PAUSE);
    }
    panic!("no server leads for 10 s");
}

/// The number of additions that each server has counted, once all have executed everything.
fn additions(slots: &Slots) -> Vec<u64> {
    labrt::sleep(Duration::from_secs(1));
    let additions = |slot: &Slot| match &slot.server {
        Some(Server::Second(rsm)) => rsm.with_machine(|machine| machine.additions),
        _ => panic!("all servers have the second build"),
    };
    slots.lock().iter().map(additions).collect()
}

// ---- Tests ----

#[test]
fn an_old_group_is_upgraded_and_its_data_is_protected() {
    lab_test!(|| {
        let (cluster, slots) = start_cluster("Test: an old group is upgraded", Build::First);

        // Upgrade one server after the other. Some have snapshots of the first build, at different
        // entries. The new request must be refused until the last one has been upgraded.
        let mut sum = 0;
        for server in 0..GROUP_SIZE {
            for _ in 0..labrt::random_range(1..40) {
                sum += 1;
                assert_eq!(submit(&slots, Call::Add(1)), Ok(sum));
            }
            restart(&cluster, &slots, server, Build::Second);

            let next_server = server + 1;
            if next_server < GROUP_SIZE {
                let outcome = submit(&slots, Call::Read);
                let is_refused = matches!(outcome, Err(SubmitError::NotYet { .. }));
                assert!(is_refused, "server {next_server} does not know the request");
            }
        }

        // The servers began to count additions at different times, but the announcement has reset
        // that field.
        assert_eq!(submit(&slots, Call::Read), Ok(sum));
        assert_eq!(submit(&slots, Call::Add(1)), Ok(sum + 1));
        let counted = additions(&slots);
        assert!(
            counted.iter().all(|count| *count == counted[0]),
            "the servers differ in the new field `additions`: {counted:?}"
        );

        // An incompatible build must refuse to start, say why, and leave the data usable.
        for (build, why) in [
            (Build::WithoutRequest, "Request has no `Read`"),
            (Build::WithoutField, "Sum has no `additions`"),
            (Build::WithOtherField, "`additions` of Sum was u64 and is i8"),
            (Build::WithLowerVersion, "version 1 is newer than 0"),
        ] {
            restart(&cluster, &slots, 0, build);
            let Some(Server::Refused(error)) = slots.lock()[0].server.take() else {
                panic!("{build:?}: the server has started")
            };
            assert!(error.contains(why) && error.contains("The data is intact"), "{error}");
        }
        restart(&cluster, &slots, 0, Build::Second);
        assert_eq!(submit(&slots, Call::Add(1)), Ok(sum + 2));
        cluster.end();
    });
}

/// A build that announces releases, but changes nothing, announces nothing. So an old group can
/// return to its old build at any entry, also when its log is empty after a snapshot.
#[test]
fn an_old_group_returns_to_its_build() {
    lab_test!(|| {
        let (cluster, slots) =
            start_cluster("Test: an old group returns to its build", Build::First);
        assert_eq!(submit(&slots, Call::Add(1)), Ok(1));

        // Switch builds after every request, for long enough to pass a snapshot.
        let alternating_builds = [Build::Announcing, Build::First].into_iter().cycle();
        for (sum, build) in (2..=30).zip(alternating_builds) {
            for server in 0..GROUP_SIZE {
                restart(&cluster, &slots, server, build);
            }
            assert_eq!(submit(&slots, Call::Add(1)), Ok(sum));
        }
        cluster.end();
    });
}

/// The leader first waits 200 ms for a member to say whether it can execute a release. A round trip
/// to S2 takes 300 ms, so the leader must wait longer when it asks again.
#[test]
fn a_distant_member_does_not_prevent_an_upgrade() {
    lab_test!(|| {
        let (cluster, slots) =
            start_cluster("Test: an upgrade with a distant member", Build::Announcing);
        assert_eq!(submit(&slots, Call::Add(1)), Ok(1));
        for server in 0..2 {
            restart(&cluster, &slots, server, Build::Second);
        }

        let distant = LinkFaults { latency: Duration::from_millis(150), ..LinkFaults::default() };
        for near in 0..2 {
            cluster.group(0).set_link(near, 2, distant.clone());
            cluster.group(0).set_link(2, near, distant.clone());
        }

        restart(&cluster, &slots, 2, Build::Second);
        labrt::sleep(Duration::from_secs(3));
        assert_eq!(submit(&slots, Call::Read), Ok(1));
        cluster.end();
    });
}
