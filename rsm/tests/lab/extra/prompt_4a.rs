//! Part 4A: a caller whose server cannot answer it gets its error soon.

use std::time::Duration;

use raft::Role;
use rsm::SubmitError;
use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::{PROGRESS_TIME, catch_up, deafen, strict, within};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, REFUSES, SERVERS, TIMEOUT_ERROR};

/// The guide's time limit in the simulation. On threads the limit is generous, because a loaded
/// machine can delay them.
fn limit(milliseconds: u64) -> Duration {
    if labrt::is_simulated() { Duration::from_millis(milliseconds) } else { PROGRESS_TIME }
}

/// Callers reach the followers of a leader, and then servers that are cut off and campaign in vain.
/// Catches: a `submit` that waits for its server to become leader, one that waits only at a
/// candidate, for the outcome of its election, and one that returns another error.
#[test]
fn a_follower_refuses_immediately_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::with("Test requests at followers", strict(None));
        catch_up(&f);
        for is_cut_off in [false, true] {
            if is_cut_off {
                (0..SERVERS).for_each(|server| f.group().disconnect_all(server));
                labrt::sleep(Duration::from_millis(1200)); // longer than any election timeout
            }
            (0..SERVERS).for_each(|server| must_refuse(&f, server));
        }
        f.finish();
    });
}

/// Submits a request to a server, unless it leads.
fn must_refuse(f: &Fixture, server: usize) {
    let (before, called_at) = (f.state(server), run_time());
    if before.is_leader() {
        return;
    }
    let result = f.submit(server, Request::Inc);
    let took = run_time() - called_at;
    let is_right = result == Err(SubmitError::WrongLeader) && took <= limit(40);
    if !is_right && f.state(server) == before {
        let (nodes, took) = ([f.group().server_name(server)], took.as_secs_f64() * 1e3);
        let observed = format!("`submit` at S{server} returns {result:?} after {took:.1} ms");
        let finding = Finding::new(REFUSES, observed)
            .not_safety()
            .nodes(nodes)
            .step(called_at, nodes, format!("S{server} is a {:?}", before.role))
            .step(called_at, nodes, "`submit` is called")
            .step(run_time(), nodes, format!("`submit` returns {result:?}"));
        Findings::of_run().fail(finding);
    }
}

/// Starts callers at a leader that cannot commit, and then calls `end`. `end` returns the time at
/// which `event` has happened, or `None` if it has not.
fn callers_return(f: &Fixture, leader: usize, event: &str, end: impl FnOnce() -> Option<Duration>) {
    /// There are more callers than the next leader has entries, so the reader cannot wake all of
    /// them just by executing the entries at their indexes.
    const CALLERS: usize = 8;
    let called_at = run_time();
    let callers = f.spawn(CALLERS, move |f| drop(f.submit(leader, Request::Inc)));
    labrt::sleep(Duration::from_millis(20));
    let ended_at = end();
    let waiting = || callers.iter().filter(|caller| !caller.is_finished()).count();
    // The margin is for a caller that polls exactly every 500 ms.
    if !within(limit(550), || waiting() == 0) {
        let (nodes, waiting) = ([f.group().server_name(leader)], waiting());
        let Some(ended_at) = ended_at else {
            fatal!(
                "{waiting} callers still wait at S{leader}, but the test has not seen that \
                 {event}: {}",
                f.group().situation()
            );
        };
        let observed = format!(
            "{waiting} of {CALLERS} callers still wait at S{leader} more than 500 ms after {event}"
        );
        let finding =
            Finding::new("callers that cannot be answered return within 500 ms", observed)
                .not_safety()
                .nodes(nodes)
                .caused_at(ended_at)
                .step(
                    called_at,
                    nodes,
                    format!("S{leader} cannot commit, and gets {CALLERS} callers"),
                )
                .step(ended_at, nodes, event)
                .step(run_time(), nodes, format!("{waiting} callers are still in `submit`"))
                .with_tasks();
        Findings::of_run().fail(finding);
    }
}

/// What the next leader does about the entries of a deposed leader's callers.
#[derive(Clone, Copy, PartialEq)]
enum Successor {
    /// It commits an entry of its own at the first of their indexes.
    Replaces,
    /// It gets no request. Catches: callers that are woken only by an entry of a later term.
    Idles,
    /// It has these entries, and commits them with a later request. Catches: a reader that expects
    /// a caller to be waiting still when its entry is executed.
    Inherits,
}

/// Catches: callers that poll the term too rarely, or rely on a long timeout instead.
#[test]
fn callers_of_a_deposed_leader_return_soon_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::with("Test how soon callers notice a new term", strict(None));
        catch_up(&f);
        for successor in [Successor::Replaces, Successor::Idles, Successor::Inherits] {
            depose(&f, successor);
            catch_up(&f);
        }
        f.finish();
    });
}

fn depose(f: &Fixture, successor: Successor) {
    let (group, leader) = (f.group(), f.raft_leader());
    let before = f.state(leader).term;
    if successor == Successor::Inherits {
        deafen(f, leader, true);
    } else {
        group.disconnect_all(leader);
    }
    if successor == Successor::Replaces {
        f.inc();
    }
    callers_return(f, leader, "its Raft has seen a higher term", || {
        if successor == Successor::Inherits {
            labrt::sleep(Duration::from_millis(150)); // the entries may wait for a heartbeat
            group.disconnect_all(leader);
            deafen(f, leader, false);
        }
        within(PROGRESS_TIME, || (0..SERVERS).any(|i| i != leader && f.state(i).is_leader()));
        group.connect_one(leader);
        if !within(PROGRESS_TIME, || f.state(leader).term > before) {
            return None;
        }

        let mut later_terms = before.get() + 1..=f.state(leader).term.get();
        let deposed_at =
            later_terms.find_map(|term| group.took_role_at(leader, term, Role::Follower));
        Some(deposed_at.unwrap_or_else(run_time))
    });
}

/// Catches: callers that are not woken when the apply channel closes, and rely on a long timeout.
#[test]
fn callers_of_a_killed_leader_return_soon_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::with("Test how soon callers notice a kill", strict(None));
        catch_up(&f);
        let leader = f.disconnect_leader();
        callers_return(&f, leader, "its Raft has been killed", || {
            f.group().shutdown_server(leader);
            Some(run_time())
        });
        let called_at = run_time();
        callers_return(&f, leader, "they have called a server that was already killed", || {
            Some(called_at)
        });
        f.finish();
    });
}

/// Catches: `ShutDown` from a server that has merely lost its leadership.
#[test]
fn a_deposed_leader_reports_no_shutdown_4a() {
    lab_test!(|| {
        let f = Fixture::with("Test the error of a deposed leader", strict(None));
        catch_up(&f);

        let old = f.disconnect_leader();
        let cut_at = run_time();
        let caller = f.clone();
        let caller =
            labrt::spawn_named("submitter", move || (caller.submit(old, Request::Inc), run_time()));
        f.inc();
        f.group().connect_one(old);

        if within(PROGRESS_TIME, || caller.is_finished())
            && let Ok((Err(SubmitError::ShutDown), returned_at)) = caller.join()
        {
            let nodes = [f.group().server_name(old)];
            let observed = format!("S{old} is running, but its `submit` returns ShutDown");
            let finding = Finding::new(TIMEOUT_ERROR, observed)
                .not_safety()
                .nodes(nodes)
                .step(cut_at, nodes, format!("S{old} is cut off, and `submit` is called"))
                .step(returned_at, nodes, "`submit` returns ShutDown");
            Findings::of_run().fail(finding);
        }
        catch_up(&f);
        f.finish();
    });
}

/// A caller waits at a leader that hears no follower for a while, and then commits its entry after
/// all. Catches: a timeout that is reported as a shutdown, a request that is proposed again, and a
/// reader that expects the caller to be waiting still.
#[test]
fn a_timeout_is_no_shutdown_4a() {
    lab_test!(|| {
        let conditions = Conditions { is_plain_raft: true, ..strict(None) };
        let f = Fixture::with("Test the error after a timeout", conditions);
        catch_up(&f);
        let (leader, cut_at) = (f.raft_leader(), run_time());
        deafen(&f, leader, true);
        let caller = f.clone();
        let caller = labrt::spawn_named("submitter", move || {
            (caller.submit(leader, Request::Inc), run_time())
        });
        // A timeout in `submit` is optional, so a caller that is still waiting passes too.
        if within(Duration::from_secs(3), || caller.is_finished())
            && let Ok((Err(error), returned_at)) = caller.join()
            && !matches!(error, SubmitError::TimedOut | SubmitError::WrongLeader)
        {
            let nodes = [f.group().server_name(leader)];
            let observed = format!("S{leader} is running, but its `submit` returns {error:?}");
            let finding = Finding::new(TIMEOUT_ERROR, observed)
                .not_safety()
                .nodes(nodes)
                .step(cut_at, nodes, format!("the leader S{leader} gets no replies"))
                .step(cut_at, nodes, "`submit` is called, and cannot be answered")
                .step(returned_at, nodes, format!("`submit` returns {error:?}"));
            Findings::of_run().fail(finding);
        }
        deafen(&f, leader, false);
        catch_up(&f);
        f.finish();
    });
}
