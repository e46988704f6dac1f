//! Rolling upgrades in combination with other features: learners, the first entry of a leader, the
//! order of requests, and time.
//!
//! The new build adds the request `New`. Before a leader accepts one, it must *announce* the new
//! release in the log. An old server stops at that entry, so the leader may write it only once
//! every member runs the new build.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Mutex, sleep};
use raft::{Change, Directory, Raft};
use rsm::exactly_once::{CallError, Clerk, Service};
use rsm::queries::Queries;
use rsm::timed::{LogTime, Server, Timed};
use rsm::{Options, Rsm, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, Hosted, ServerSetup, TestOptions};
use tester::{assert_eq, fatal, hosted, lab_test};

use crate::support::{GROUP_SIZE, add_learner, member_directory, server_id};

/// A build of a machine that answers each request with the next number, and a query with the time.
macro_rules! build {
    ($build:ident, [$($variant:ident)*]) => {
        mod $build {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            pub enum Request { Old, $($variant),* }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Office { tickets: u64, now: LogTime }

            impl StateMachine for Office {
                type Request = Request;
                type Reply = u64;
                const ANNOUNCES: bool = true;

                fn do_op(&mut self, _: Request) -> u64 {
                    self.tickets += 1;
                    self.tickets
                }
            }

            impl Service for Office {
                const NAME: &'static str = "Office";
            }

            impl Queries for Office {
                type Query = ();
                type Answer = LogTime;

                fn query(&self, (): &()) -> Option<LogTime> {
                    Some(self.now)
                }
            }

            impl Timed for Office {
                fn advance(&mut self, now: LogTime) {
                    self.now = now;
                }

                fn next_deadline(&self) -> Option<LogTime> {
                    None
                }
            }
        }
    };
}

build!(old, []);
build!(new, [New]);

use new::Request;

/// The servers with which the group begins.
const VOTERS: [usize; GROUP_SIZE] = [0, 1, 2];
/// A further server, S3, which runs but is no member until a test adds it.
const SPARE: usize = GROUP_SIZE;
const SERVERS: usize = GROUP_SIZE + 1;

/// The time that a call or a change gets.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Turns off the simulator's pauses, so that only the test ends a leadership.
fn without_pauses() -> TestOptions {
    TestOptions::default().without_pauses()
}

/// What the next start of a server runs.
#[derive(Clone, Copy)]
enum Program {
    Old,
    New,
    /// The machines alone, without sessions and time.
    BareOld,
    BareNew,
}

/// The program of one server, and the handles from its latest start.
#[derive(Clone)]
struct Slot {
    program: Program,
    raft: Option<Raft>,
    /// The bare programs offer no RPCs to clients, so tests submit through these handles.
    bare_old: Option<Rsm<old::Office>>,
    bare_new: Option<Rsm<new::Office>>,
}

/// The Raft of a started server, and what the cluster hosts for it.
type Started = (Raft, Vec<Box<dyn Hosted>>);

fn start_timed<M: Timed + Default>(options: Options, directory: Directory) -> Started {
    let server = Server::start_changing(options, directory, M::default()).unwrap();
    (server.rsm().raft().clone(), vec![hosted(server.services(), move || server.kill())])
}

fn start_bare<M: StateMachine + Default>(
    options: Options,
    directory: Directory,
    handle: &mut Option<Rsm<M>>,
) -> Started {
    let rsm = Rsm::start_changing(options, directory, M::default()).unwrap();
    *handle = Some(rsm.clone());
    let services = rsm.services(labrpc::Service::new("None"));
    (rsm.raft().clone(), vec![hosted(services, move || rsm.kill())])
}

/// Starts the program in the server's slot, and leaves its handles there.
fn start(setup: ServerSetup, slots: &Mutex<Vec<Slot>>) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers: Vec::new(), me, persister, max_raft_state: None, tuning };
    let directory = member_directory(me, peers);

    let mut slot = slots.lock()[me].clone();
    let (raft, hosted) = match slot.program {
        Program::Old => start_timed::<old::Office>(options, directory),
        Program::New => start_timed::<new::Office>(options, directory),
        Program::BareOld => start_bare(options, directory, &mut slot.bare_old),
        Program::BareNew => start_bare(options, directory, &mut slot.bare_new),
    };
    slots.lock()[me] = Slot { raft: Some(raft), ..slot };
    hosted
}

/// A cluster whose servers can be restarted with other programs.
#[derive(Clone)]
struct Group {
    cluster: Cluster,
    slots: Arc<Mutex<Vec<Slot>>>,
}

impl Group {
    fn new(title: &str, program: Program) -> Group {
        let slot = Slot { program, raft: None, bare_old: None, bare_new: None };
        let slots = Arc::new(Mutex::new(vec![slot; SERVERS]));
        let started = Arc::clone(&slots);
        let options = ClusterOptions::new(SERVERS).tuning(raft::Tuning::default());
        let cluster = Cluster::new(options, move |setup| start(setup, &started));
        cluster.begin(title);
        Group { cluster, slots }
    }

    fn slot(&self, server: usize) -> Slot {
        self.slots.lock()[server].clone()
    }

    fn raft(&self, server: usize) -> Raft {
        self.slot(server).raft.expect("all were started")
    }

    /// Waits until a server leads, and returns its index.
    fn wait_for_leader(&self) -> usize {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        const MAX_POLLS: usize = 1000; // 10 s in all

        let leads = |server: &usize| self.raft(*server).state().is_leader();
        for _ in 0..MAX_POLLS {
            if let Some(leader) = (0..SERVERS).find(leads) {
                return leader;
            }
            sleep(POLL_INTERVAL);
        }
        fatal!("no server leads for 10 s")
    }

    fn restart(&self, servers: &[usize], program: Program) {
        let group = self.cluster.group(0);
        for &server in servers {
            group.shutdown_server(server);
            self.slots.lock()[server].program = program;
            group.start_server(server);
            group.connect_one(server);
        }
    }

    /// A clerk of the new build. It does not call S3, whose old build would reject a new request
    /// before the leader has seen it.
    fn clerk(&self) -> Clerk<new::Office> {
        let ends =
            self.cluster.make_client().ends_to(&self.cluster.group(0).server_names()[..GROUP_SIZE]);
        Clerk::new(ends).unwrap()
    }

    /// Fails if a server has stopped, as an old one does at an entry that it cannot execute.
    fn check_all_run(&self, after: &str) {
        sleep(Duration::from_secs(1));
        if let Some(server) = (0..SERVERS).find(|server| self.raft(*server).state().is_stopped()) {
            fatal!(
                "S{server} has the older build, and has stopped after {after}; this breaks the \
                 rule \"a release is announced only when all members can execute it\""
            );
        }
    }
}

fn call(clerk: &Clerk<new::Office>, request: Request) -> Result<u64, CallError> {
    clerk.call_until(labrt::now() + TIMEOUT, request)
}

/// A leader needs an entry of its term before it answers a query. While the other servers are old,
/// that entry must not announce the leader's own release.
#[test]
fn the_only_new_server_leads_and_announces_nothing() {
    lab_test!(without_pauses(), || {
        let group = Group::new("Test: a new build leads an old group", Program::Old);
        let clerk = group.clerk();
        assert_eq!(call(&clerk, Request::Old), Ok(1));

        // Upgrade one follower, and make it the leader.
        let leader = group.wait_for_leader();
        let next = (leader + 1) % GROUP_SIZE;
        group.restart(&[next], Program::New);
        sleep(Duration::from_secs(1));
        group.raft(leader).transfer_leadership(Some(server_id(next))).unwrap();

        // The query causes the leader's first entry, which the old servers must be able to execute.
        let answer = clerk.query_until(labrt::now() + TIMEOUT, ());
        group.check_all_run("a query to a leader with the new build");
        assert!(answer.is_ok(), "a query gives {answer:?}");
        assert_eq!(call(&clerk, Request::Old), Ok(2));
        group.cluster.end();
    });
}

/// A learner does not vote, but it executes the log, so its build counts too.
#[test]
fn a_release_waits_for_the_learners() {
    lab_test!(without_pauses(), || {
        let group = Group::new("Test: a learner with the old build", Program::Old);
        let clerk = group.clerk();
        assert_eq!(call(&clerk, Request::Old), Ok(1));

        // All voters get the new build, while the learner S3 keeps the old one.
        let add = add_learner(SPARE);
        group.raft(group.wait_for_leader()).change_members(&add, TIMEOUT).unwrap();
        group.restart(&VOTERS, Program::New);
        let outcome = call(&clerk, Request::New);
        group.check_all_run("a new request, while it was a learner");
        assert!(matches!(outcome, Err(CallError::Rejected(_))), "{outcome:?}");

        group.restart(&[SPARE], Program::New);
        assert_eq!(call(&clerk, Request::New), Ok(2));
        group.cluster.end();
    });
}

#[test]
fn a_release_does_not_wait_for_a_removed_server() {
    lab_test!(without_pauses(), || {
        let group = Group::new("Test: a release after a removal", Program::Old);
        let clerk = group.clerk();
        assert_eq!(call(&clerk, Request::Old), Ok(1));

        for change in [add_learner(SPARE), Change::Remove(server_id(SPARE))] {
            group.raft(group.wait_for_leader()).change_members(&change, TIMEOUT).unwrap();
        }
        group.cluster.group(0).shutdown_server(SPARE);

        group.restart(&VOTERS, Program::New);
        assert_eq!(
            call(&clerk, Request::New),
            Ok(2),
            "a request of the new release has the wrong outcome, although only S3 lacks the new \
             build, and it was removed"
        );
        group.cluster.end();
    });
}

/// The new request waits for the announcement. The old one needs none, but must not overtake it.
#[test]
fn requests_of_one_task_keep_their_order_at_an_announcement() {
    lab_test!(without_pauses(), || {
        let group = Group::new("Test: an old request behind a new one", Program::BareOld);
        let leader = group.slot(group.wait_for_leader()).bare_old.unwrap();
        assert_eq!(leader.submit(old::Request::Old), Ok(1));

        group.restart(&VOTERS, Program::BareNew);
        let leader = group.slot(group.wait_for_leader()).bare_new.unwrap();
        let replies = [Request::New, Request::Old].map(|request| {
            let (sender, reply) = labrt::oneshot::channel();
            leader.submit_then(None, request, move |outcome| drop(sender.send(outcome)));
            reply
        });

        let tickets = replies.map(|reply| reply.recv().unwrap());
        assert_eq!(
            tickets,
            [Ok(2), Ok(3)],
            "two requests of one task fail, or are executed out of order"
        );
        group.cluster.end();
    });
}

/// A new request waits for an absent member, and old ones overtake it. So it enters the log with an
/// older timestamp than the entry before it. The machine's *log time*, which is derived from these
/// timestamps, must still not advance faster than real time.
#[test]
fn a_request_that_has_waited_for_a_release_adds_no_time() {
    lab_test!(without_pauses(), || {
        let group = Group::new("Test: time during an upgrade", Program::Old);
        let clerk = group.clerk();
        let other_clerk = group.clerk();
        assert_eq!(call(&clerk, Request::Old), Ok(1));
        group.restart(&VOTERS, Program::New);

        // Only an entry advances the log time, so each reading sends a request first.
        let read_log_time = || {
            call(&clerk, Request::Old).unwrap();
            clerk.query(()).unwrap().unwrap()
        };
        read_log_time();

        let absent = (group.wait_for_leader() + 1) % GROUP_SIZE;
        group.cluster.group(0).disconnect_all(absent);
        let begun = labrt::now();
        let before = read_log_time();
        let waiting_call = tester::spawn(move || call(&other_clerk, Request::New));
        sleep(Duration::from_millis(500));
        read_log_time();

        // Now the release can be announced, and the new request enters the log.
        group.cluster.group(0).connect_one(absent);
        waiting_call.join().unwrap().unwrap();
        let log_time_passed = read_log_time() - before;
        let real_time_passed = begun.elapsed();
        assert!(
            log_time_passed <= real_time_passed,
            "log time is ahead of the clocks: {log_time_passed:?} in {real_time_passed:?}"
        );
        group.cluster.end();
    });
}
