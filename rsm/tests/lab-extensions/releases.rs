//! Several releases in a row, with restarts, returns to the old build and absent members at each
//! stage. Nothing that the machine does at an announcement may happen twice, or not at all.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::{Mutex, random_bool, random_range};
use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::{Options, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, hosted};

use crate::seeds::for_seeds_or_given;

/// The state of any build.
#[derive(Clone, PartialEq, Debug)]
struct Seen {
    tickets: u64,
    upgrades: Vec<(u32, u64)>,
    /// The field of each later build.
    counters: Vec<u64>,
}

/// A build of a machine that answers every request with the next number. Each further field counts
/// requests, so it shows when it was reset.
macro_rules! build {
    ($build:ident, $version:expr, [$($variant:ident)*], [$($field:ident)*]) => {
        mod $build {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            pub enum Request { Old, $($variant),* }

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub struct Office {
                tickets: u64,
                /// Each call of `upgraded`, with the number of tickets before it.
                upgrades: Vec<(u32, u64)>,
                $(#[serde(default)] $field: u64,)*
            }

            impl StateMachine for Office {
                type Request = Request;
                type Reply = u64;
                const VERSION: u32 = $version;

                fn do_op(&mut self, _: Request) -> u64 {
                    $(self.$field += 1;)*
                    self.tickets += 1;
                    self.tickets
                }

                fn upgraded(&mut self, version: u32) {
                    self.upgrades.push((version, self.tickets));
                }

                fn copy_to_save(&self) -> Option<Office> {
                    self.tickets.is_multiple_of(2).then(|| self.clone())
                }

                fn discard(&mut self) {
                    *self = Office::default();
                }
            }

            impl Service for Office {
                const NAME: &'static str = "Office";
            }

            pub fn seen(Office { tickets, upgrades, $($field),* }: &Office) -> Seen {
                Seen { tickets: *tickets, upgrades: upgrades.clone(), counters: vec![$(*$field),*] }
            }
        }
    };
}

build!(first, 0, [], []);
// Other behaviour, and no new request: announced as soon as all servers have it.
build!(second, 1, [], [a]);
// A new request: announced when it is first sent.
build!(third, 2, [Third], [a b]);
// A new request, and the same version.
build!(fourth, 2, [Third Fourth], [a b c]);

use fourth::Request;

/// A server of any build.
#[derive(Clone)]
struct Running {
    seen: Arc<dyn Fn() -> Seen + Send + Sync>,
    upgrade: Arc<dyn Fn() + Send + Sync>,
}

fn start<M: Service + Default>(
    setup: ServerSetup,
    seen: fn(&M) -> Seen,
) -> (Running, Vec<Box<dyn Hosted>>) {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers, me, persister, max_raft_state: Some(2000), tuning };
    let server =
        Server::start(options, M::default()).unwrap_or_else(|error| panic!("server {me}: {error}"));
    let (looks, upgrades) = (server.rsm().clone(), server.rsm().clone());
    let running = Running {
        seen: Arc::new(move || looks.with_machine(|whole| seen(whole.machine()))),
        upgrade: Arc::new(move || drop(upgrades.upgrade())),
    };
    (running, vec![hosted(server.services(), move || server.kill())])
}

/// The build of a server's next start, and its last start.
type Slot = (usize, Option<Running>);

#[derive(Clone)]
struct Group {
    cluster: Cluster,
    servers: Arc<Mutex<Vec<Slot>>>,
    /// All replies.
    tickets: Arc<Mutex<Vec<u64>>>,
}

impl Group {
    fn new(reliable: bool) -> Group {
        let servers = Arc::new(Mutex::new(vec![(0, None); 3]));
        let started = Arc::clone(&servers);
        let options =
            ClusterOptions::new(3).reliable(reliable).time_limit(Duration::from_secs(1000));
        let cluster = Cluster::new(options, move |setup: ServerSetup| {
            labrt::Node::current().restart_clock(); // as in a new process
            let me = setup.me;
            let build = started.lock()[me].0;
            let (running, hosted) = match build {
                0 => start(setup, first::seen),
                1 => start(setup, second::seen),
                2 => start(setup, third::seen),
                _ => start(setup, fourth::seen),
            };
            started.lock()[me].1 = Some(running);
            hosted
        });
        Group { cluster, servers, tickets: Arc::default() }
    }

    /// A function that sends a request, and records its ticket.
    fn client(&self) -> impl Fn(Request) -> Result<(), CallError> + use<> {
        let ends = self.cluster.make_client().ends_to(&self.cluster.group(0).server_names());
        let (clerk, tickets) = (Clerk::<fourth::Office>::new(ends).unwrap(), self.tickets.clone());
        move |request| {
            let ticket = clerk.call_until(labrt::now() + Duration::from_secs(30), request)?;
            tickets.lock().push(ticket);
            Ok(())
        }
    }

    fn stop(&self, server: usize) {
        self.cluster.group(0).shutdown_server(server);
    }

    fn start(&self, server: usize, build: usize) {
        self.servers.lock()[server].0 = build;
        self.cluster.group(0).start_server(server);
        self.cluster.group(0).connect_one(server);
    }

    /// The server is absent for a while, often for long enough to need a snapshot.
    fn restart(&self, server: usize, build: usize) {
        self.stop(server);
        labrt::sleep(Duration::from_millis(random_range(0..2000)));
        self.start(server, build);
        labrt::sleep(Duration::from_millis(random_range(0..1000)));
    }

    fn running(&self) -> Vec<Running> {
        self.servers.lock().iter().filter_map(|(_, running)| running.clone()).collect()
    }

    fn seen(&self) -> Vec<Seen> {
        self.running().iter().map(|running| (running.seen)()).collect()
    }

    /// Installs a build on one server after the other, and begins to use it. `new` is its request.
    fn roll_out(&self, build: usize, new: Option<Request>) {
        let (call, begin) = (self.client(), random_range(0..3));
        let is_rejected = |stage: &str| {
            if let Some(new) = &new {
                let outcome = call(new.clone());
                assert!(matches!(outcome, Err(CallError::Rejected(_))), "{stage}: {outcome:?}");
            }
        };
        let upgrades = self.seen().into_iter().map(|seen| seen.upgrades.len()).max();
        for server in [begin, (begin + 1) % 3] {
            self.restart(server, build);
            if random_bool(0.5) {
                self.restart(server, build - 1);
                self.restart(server, build);
            }
            is_rejected("a member is older");
        }
        let last = (begin + 2) % 3;
        self.stop(last);
        is_rejected("a member is absent");
        labrt::sleep(Duration::from_secs(2));
        let is_early = self.seen().iter().any(|seen| Some(seen.upgrades.len()) > upgrades);
        assert!(!is_early, "the release has begun without a member: {:?}", self.seen());
        self.start(last, build);
        if random_bool(0.5) {
            // Attempts that overlap.
            let running = [self.running(), self.running()].concat();
            running.into_iter().for_each(|it| drop(labrt::spawn(move || (it.upgrade)())));
        }
        let until = labrt::now() + Duration::from_secs(20);
        let has_begun = || match &new {
            Some(new) => call(new.clone()).is_ok(),
            None => self.seen().iter().any(|seen| Some(seen.upgrades.len()) > upgrades),
        };
        while !has_begun() {
            assert!(labrt::now() < until, "all servers have build {build}, and do not use it");
            labrt::sleep(Duration::from_millis(100));
        }
    }

    /// Waits until all servers have executed all tickets. Returns their common state.
    fn settle(&self) -> Seen {
        let mut tickets = self.tickets.lock().clone();
        tickets.sort_unstable();
        let count = tickets.len() as u64;
        assert!(
            tickets.into_iter().eq(1..=count),
            "a request was executed twice, or a rejected one"
        );
        let until = labrt::now() + Duration::from_secs(20);
        while self.seen().iter().any(|seen| seen.tickets < count) && labrt::now() < until {
            labrt::sleep(Duration::from_millis(100));
        }
        let seen = self.seen();
        let are_equal = seen.iter().all(|it| *it == seen[0] && it.tickets == count);
        assert!(are_equal, "the servers differ after {count} tickets: {seen:?}");
        seen[0].clone()
    }

    /// Sends old requests while `body` runs.
    fn under_load(&self, body: impl FnOnce()) {
        let is_over = Arc::new(AtomicBool::new(false));
        let (call, stops) = (self.client(), Arc::clone(&is_over));
        let load = labrt::spawn(move || {
            loop {
                let is_last = stops.load(Ordering::Relaxed);
                call(Request::Old).expect("a majority runs");
                if is_last {
                    return;
                }
                labrt::sleep(Duration::from_millis(40));
            }
        });
        body();
        is_over.store(true, Ordering::Relaxed);
        load.join().unwrap();
    }
}

#[test]
fn three_releases_in_a_row_begin_once_on_every_server() {
    for_seeds_or_given!(6, |seed| {
        let group = Group::new(seed.is_multiple_of(3));
        group.client()(Request::Old).unwrap();
        // The number of tickets before each release.
        let mut begins = Vec::new();
        for (build, new) in [(1, None), (2, Some(Request::Third)), (3, Some(Request::Fourth))] {
            let before = group.tickets.lock().len() as u64;
            group.under_load(|| {
                group.roll_out(build, new);
                (0..3).for_each(|server| group.restart(server, build));
            });
            // A new leader then writes an entry of its own before any request.
            (0..3).for_each(|server| group.stop(server));
            (0..3).for_each(|server| group.start(server, build));
            group.client()(Request::Old).unwrap();

            let Seen { tickets, upgrades, counters } = group.settle();
            begins.push(tickets - counters[build - 1]);
            assert!(begins[build - 1] > before, "the field of build {build} was not reset");
            let counted: Vec<u64> = begins.iter().map(|begin| tickets - begin).collect();
            assert_eq!(counters, counted, "a field was reset again");
            let expected: Vec<(u32, u64)> = [1, 2].into_iter().zip(begins.clone()).collect();
            assert_eq!(upgrades, expected, "the calls of `upgraded`");
        }
        group.cluster.cleanup();
    });
}

#[test]
fn a_new_request_that_waits_for_an_absent_member_delays_no_other() {
    for_seeds_or_given!(1, |_| {
        let group = Group::new(true);
        let (old, new) = (group.client(), group.client());
        old(Request::Old).unwrap();
        (0..3).for_each(|server| group.stop(server));
        (0..2).for_each(|server| group.start(server, 2));
        old(Request::Old).unwrap();
        let waits = labrt::spawn(move || new(Request::Third));
        labrt::sleep(Duration::from_millis(300));
        old(Request::Old).unwrap();
        assert!(!waits.is_finished(), "the old request has waited for the new one");
        let Err(CallError::Rejected(why)) = waits.join().unwrap() else {
            panic!("a new request is not rejected, although S2 is down")
        };
        assert_eq!(why, "server 3 cannot execute this request yet: it does not answer");
        group.cluster.cleanup();
    });
}
