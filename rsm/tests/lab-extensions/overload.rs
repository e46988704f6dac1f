//! Servers whose machine is slow: overload, long requests, timeouts, and what an error promises.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrpc::{ClientEnd, Method, Refusal, Servers};
use rsm::exactly_once::{Clerk, Server, Service};
use rsm::{Options, Rsm, SubmitError};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, ServerSetup, assert_eq, hosted, lab_test};

use crate::load::{self, MAX_RAFT_STATE};

const SECOND: Duration = Duration::from_secs(1);

/// Counts its requests.
#[derive(Default, Serialize, Deserialize)]
struct Slow(u64);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Work {
    millis: u64,
}

impl rsm::Request<Slow> for Work {
    type Reply = u64;

    fn execute(self, machine: &mut Slow) -> u64 {
        labrt::sleep(Duration::from_millis(self.millis));
        machine.0 += 1;
        machine.0
    }
}

rsm::requests! {
    enum Request for Slow => Reply { Work(Work) }
}

struct Call;

impl Method for Call {
    const SERVICE: &'static str = "Slow";
    const METHOD: &'static str = "Work";
    type Args = Work;
    type Reply = Option<u64>;
}

/// The same as a service with sessions. A request is its duration in milliseconds.
#[derive(Default, Serialize, Deserialize)]
struct Sleeper(u8);

impl rsm::StateMachine for Sleeper {
    type Request = u64;
    type Reply = ();

    fn do_op(&mut self, millis: u64) {
        labrt::sleep(Duration::from_millis(millis));
    }
}

impl Service for Sleeper {
    const NAME: &'static str = "Sleeper";
}

fn options(setup: ServerSetup) -> Options {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    Options { peers, me, persister, max_raft_state: Some(MAX_RAFT_STATE), tuning }
}

fn ends(cluster: &Cluster) -> Vec<ClientEnd> {
    cluster.make_client().ends_to(&cluster.group(0).server_names())
}

/// Three servers, one of which leads and has executed a request.
struct Fixture {
    cluster: Cluster,
    servers: Vec<Rsm<Slow>>,
    leader: usize,
}

impl Fixture {
    fn new(tuning: raft::Tuning) -> Fixture {
        let servers = Arc::new(labrt::Mutex::new(vec![None; 3]));
        let started = Arc::clone(&servers);
        let cluster = Cluster::new(ClusterOptions::new(3).tuning(tuning), move |setup| {
            let me = setup.me;
            let rsm = Rsm::start(options(setup), Slow::default()).unwrap();
            started.lock()[me] = Some(rsm.clone());
            let service = rsm.serve::<Call>(labrpc::Service::new("Slow"), Result::ok);
            vec![hosted(rsm.services(service), move || rsm.kill())]
        });
        cluster.begin("Test: a slow machine");
        assert!(ask(&Servers::new(ends(&cluster)).unwrap(), 0).is_some());
        let servers: Vec<Rsm<Slow>> = servers.lock().iter().flatten().cloned().collect();
        let leader = servers.iter().position(|it| it.raft().state().is_leader()).unwrap();
        Fixture { cluster, servers, leader }
    }

    fn clerk(&self) -> Servers {
        Servers::new(ends(&self.cluster)).unwrap()
    }

    /// Submits `count` requests together, and returns how many of them entered the log at once.
    fn burst(&self, server: usize, count: usize, millis: u64) -> usize {
        let rsm = &self.servers[server];
        let last = || rsm.raft().inspect(|node| node.last().index);
        let before = last();
        (0..count).for_each(|_| rsm.submit_for_client(Request::Work(Work { millis }), drop));
        last().distance_from(before)
    }

    /// Waits until no machine is sleeping.
    fn finish(self) {
        labrt::sleep(5 * SECOND);
        self.cluster.end();
    }
}

/// The machine's count after a request, and whether the request was proposed only once.
fn ask(clerk: &Servers, millis: u64) -> Option<(u64, bool)> {
    let (deadline, work) = (labrt::now() + 20 * SECOND, Work { millis });
    let answered = clerk.ask_until::<Call, _>(deadline, &work, |reply| reply).ok()?;
    Some((answered.answer, answered.first_try))
}

#[test]
fn exactly_once_keeps_answering_under_overload() {
    lab_test!(load::options(), || {
        let cluster = Cluster::new(ClusterOptions::new(3), |setup| {
            let server = Server::start(options(setup), Sleeper::default()).unwrap();
            vec![hosted(server.services(), move || server.kill())]
        });
        cluster.begin("Test: a slow machine with sessions");
        load::rise_and_fall("exactly_once", &cluster.group(0), 3 * SECOND, |_| {
            let clerk = Clerk::<Sleeper>::new(ends(&cluster)).unwrap();
            Box::new(move |deadline| clerk.call_until(deadline, 40).is_ok())
        });
        labrt::sleep(SECOND);
        cluster.end();
    });
}

/// Nothing tells the leader that the next requests are as cheap as the last.
#[test]
fn a_window_that_is_not_used_closes() {
    lab_test!(load::options(), || {
        if !tester::simulator_can("admit a burst in no time") {
            return;
        }
        let f = Fixture::new(raft::Tuning::default());
        f.burst(f.leader, 500, 0);
        labrt::sleep(SECOND / 2);
        assert!(f.burst(f.leader, 200, 0) == 200, "the window has not opened");
        labrt::sleep(3 * SECOND);
        assert_eq!(f.burst(f.leader, 200, 0), 64);
        f.finish();
    });
}

#[test]
fn a_new_leader_counts_the_backlog_that_it_inherits() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::default());
        let (old, new) = (&f.servers[f.leader], (f.leader + 1) % 3);
        (0..100).for_each(|_| old.submit_then(None, Request::Work(Work { millis: 40 }), drop));
        labrt::sleep(SECOND);
        old.transfer_leadership(Some(raft::ServerId::new(new as u32))).unwrap();
        assert_eq!(f.burst(new, 20, 40), 1, "requests that were admitted behind 3 s of work");
        f.finish();
    });
}

#[test]
fn reads_are_skipped_under_overload_and_when_their_caller_has_gone() {
    lab_test!(load::options(), || {
        if !tester::simulator_can("time reads exactly") {
            return;
        }
        let f = Fixture::new(raft::Tuning::default());
        let (leader, looks) = (&f.servers[f.leader], Arc::new(AtomicU64::new(0)));
        let look = || {
            let looks = Arc::clone(&looks);
            move |_: &Slow| {
                looks.fetch_add(1, Ordering::Relaxed);
                labrt::sleep(SECOND / 10);
            }
        };
        leader.submit_then(None, Request::Work(Work { millis: 900 }), drop);
        labrt::sleep(SECOND / 10);
        assert_eq!(leader.read(SECOND / 10, look()), Err(rsm::ReadError::TimedOut));
        labrt::sleep(SECOND);
        assert_eq!(looks.load(Ordering::Relaxed), 0, "reads for a caller who has gone");

        (0..50).for_each(|_| leader.read_then(10 * SECOND, look(), drop));
        labrt::sleep(6 * SECOND);
        // The last three keep the machine busy until refused clerks can be back.
        assert_eq!(looks.load(Ordering::Relaxed), 4 + 3, "reads that begin in a third of a second");
        f.finish();
    });
}

/// Otherwise a reply would come after the queue's half second and the log's 1.5 s, when many
/// callers have left.
#[test]
fn the_queue_gives_way_to_a_slow_log() {
    lab_test!(load::options(), || {
        if !tester::simulator_can("time a refusal exactly") {
            return;
        }
        let f = Fixture::new(raft::Tuning::default());
        let leader = &f.servers[f.leader];
        leader.set_max_unexecuted(1);
        f.burst(f.leader, 1, 1500);
        labrt::sleep(SECOND * 6 / 5);
        let (began, (to, outcome)) = (labrt::now(), labrt::oneshot::channel());
        leader.submit_for_client(Request::Work(Work { millis: 0 }), move |it| _ = to.send(it));
        assert!(outcome.recv().unwrap().is_err_and(|failure| !failure.may_take_effect));
        assert!(began.elapsed() < SECOND / 4, "refused after {:?}", began.elapsed());
        f.finish();
    });
}

#[test]
fn a_request_may_take_longer_than_the_timeout() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::default());
        assert_eq!(ask(&f.clerk(), 1100), Some((2, true)));
        assert_eq!(ask(&f.clerk().with_timeout(10 * SECOND), 4000), Some((3, true)));
        f.finish();
    });
}

#[test]
fn a_longer_timeout_lets_a_slow_commit_finish() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::paper());
        let (group, leader) = (f.cluster.group(0), &f.servers[f.leader]);
        let to_leader = ends(&f.cluster).swap_remove(f.leader);
        let work = || to_leader.attempt::<Call>(10 * SECOND, &Work { millis: 0 });
        for follower in (0..3).filter(|i| *i != f.leader) {
            group.persister(follower).set_write_time(Duration::from_millis(1200));
        }
        assert_eq!(work(), (Ok(None), None), "it has timed out, and may take effect");
        leader.set_timeout(5 * SECOND);
        assert_eq!(work(), (Ok(Some(3)), None));
        f.finish();
    });
}

/// Under the paper's rules, such a leader does not step down. If it called itself busy, its clerks
/// would stay with it.
#[test]
fn a_full_leader_that_is_cut_off_sends_its_clerks_on() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::paper());
        f.servers[f.leader].set_max_unexecuted(1);
        let to_leader = ends(&f.cluster).swap_remove(f.leader);
        let work = || to_leader.attempt::<Call>(10 * SECOND, &Work { millis: 0 });
        let (majority, minority) = f.cluster.group(0).make_partition(f.leader);
        f.cluster.group(0).partition(&majority, &minority);
        assert_eq!(work(), (Ok(None), None));
        assert_eq!(work(), (Ok(None), Some(Refusal::NotLeader)));
        f.finish();
    });
}

#[test]
fn queued_requests_keep_their_order_and_the_rest_is_refused() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::default());
        let leader = &f.servers[f.leader];
        leader.set_max_unexecuted(1);
        let submit = |_| {
            let (to, outcome) = labrt::oneshot::channel();
            let request = Request::Work(Work { millis: 200 });
            leader.submit_for_client(request, move |it| _ = to.send(it));
            outcome
        };
        let outcomes: Vec<_> = (0..5).map(submit).collect();
        let outcomes = outcomes.into_iter().map(|it| match it.recv().unwrap() {
            Ok(Reply::Work(count)) => Ok(count),
            Err(failure) => Err((failure.error, failure.may_take_effect)),
        });
        let refused = Err((SubmitError::Overloaded, false));
        assert_eq!(outcomes.collect::<Vec<_>>(), [Ok(2), Ok(3), Ok(4), refused.clone(), refused]);
        assert_eq!(ask(&f.clerk(), 0), Some((5, true)), "a refused request was executed");
        f.finish();
    });
}

/// Raft refuses the second request while the first is uncommitted, so they end out of order.
#[test]
fn a_refusal_reaches_its_own_caller() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning { max_uncommitted_bytes: 1, ..Default::default() });
        (0..3).for_each(|i| f.cluster.group(0).persister(i).set_write_time(SECOND / 50));
        let outcomes = [0, 1].map(|_| {
            let (to, outcome) = labrt::oneshot::channel();
            let request = Request::Work(Work { millis: 0 });
            f.servers[f.leader].submit_for_client(request, move |it| _ = to.send(it.is_ok()));
            outcome
        });
        assert_eq!(outcomes.map(|it| it.recv().unwrap()), [true, false]);
        f.finish();
    });
}

#[test]
fn wrong_leader_says_whether_the_request_was_proposed() {
    lab_test!(load::options(), || {
        let f = Fixture::new(raft::Tuning::paper());
        let submit = |rsm: Rsm<Slow>| {
            let outcome = rsm.try_submit(None, Request::Work(Work { millis: 0 }));
            outcome.err().map(|failure| (failure.error, failure.may_take_effect))
        };
        let follower = f.servers[(f.leader + 1) % 3].clone();
        assert_eq!(submit(follower), Some((SubmitError::WrongLeader, false)));

        let (group, leader) = (f.cluster.group(0), f.servers[f.leader].clone());
        group.disconnect_all(f.leader);
        let waiting = tester::spawn(move || submit(leader));
        labrt::sleep(2 * SECOND);
        group.connect_all();
        assert_eq!(waiting.join().unwrap(), Some((SubmitError::WrongLeader, true)));
        f.finish();
    });
}
