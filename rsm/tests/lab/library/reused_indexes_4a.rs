//! Part 4A: callers from two terms wait at the same indexes of one server.
//!
//! Handouts leave this test out, because the mistake that it catches costs a caller only a retry,
//! and solutions that were written for earlier releases make that mistake.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use crate::counter::Request;
use crate::extra::stalls_4a::{Callers, LEADS_AGAIN, LONG_STALL, POINTS, lead_again};
use crate::extra::timeout_4a::LEAST_LIMIT;
use crate::extra::{catch_up, mute, strict};
use crate::harness::{Fixture, SERVERS};

/// A leader loses the entries of its stalled callers, and is elected again. New callers get the
/// same indexes, and still wait when the old ones continue and give up. Catches: a caller that
/// unregisters whoever waits at its index.
#[test]
fn a_caller_that_gives_up_evicts_no_other_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("stall a task");
        let f = Fixture::with("Test two callers at one index", strict(None));
        reuse_indexes(&f);
        catch_up(&f);
        f.finish();
    });
}

fn reuse_indexes(f: &Fixture) {
    catch_up(f);
    let (leader, stall) = (f.disconnect_leader(), 2 * LONG_STALL);
    let (old, stalled_at) = (Callers::start(f, leader, stall), run_time());
    lead_again(f, leader);
    let woken_at = stalled_at + stall;
    labrt::sleep(woken_at.saturating_sub(run_time() + Duration::from_millis(20)));

    // The slow links keep the new callers waiting, but for less than `LEAST_LIMIT`.
    let slow = LinkFaults { latency: Duration::from_millis(100), ..LinkFaults::default() };
    (0..SERVERS).for_each(|to| f.group().set_link(leader, to, slow.clone()));
    f.spawn(POINTS as usize + 1, move |f| {
        let state = || f.server(leader).raft().state();
        let (before, called_at) = (state(), run_time());
        let Err(error) = f.submit(leader, Request::Inc) else { return };
        let waited = run_time() - called_at;
        if waited < LEAST_LIMIT && before.is_leader() && state() == before {
            let (nodes, term) = ([f.group().server_name(leader)], before.term.get());
            let observed = format!(
                "`submit` at S{leader} returns {error:?} after {} ms, although S{leader} has led \
                 T{term} all that time",
                waited.as_millis()
            );
            let finding = Finding::new("a server that stays leader returns the reply", observed)
                .not_safety()
                .nodes(nodes)
                .step(stalled_at, nodes, format!("callers begin, and may stall for {stall:?}"))
                .step(called_at, nodes, format!("in T{term}, new callers begin"))
                .step(run_time(), nodes, format!("a new caller gets {error:?}"))
                .hint("can a caller from an earlier term remove or wake one from this term?");
            Findings::of_run().fail(finding);
        }
    });
    labrt::sleep(LEAST_LIMIT);
    (0..SERVERS).for_each(|server| mute(f, server, false));
    old.must_return(f, LEADS_AGAIN);
}
