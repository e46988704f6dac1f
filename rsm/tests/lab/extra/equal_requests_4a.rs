//! Part 4A: two leaders propose equal requests at the same indexes.

use std::time::Duration;

use rsm::Rsm;
use tester::{Finding, Findings, TestOptions, fatal, lab_test, run_time};

use super::{PROGRESS_TIME, catch_up, elected, mute, strict, within};
use crate::counter::witness::OWN_REPLY;
use crate::counter::{Counter, Request};
use crate::harness::{Conditions, Fixture};

/// The number of callers of the old leader, and of increments that the new one commits.
const CALLERS: usize = 4;

/// The entries of a leader that is cut off are replaced by entries with the same requests. These
/// are the first calls of `submit` at both servers, and come in pairs at the same instant. So
/// counters and clocks agree as well. Catches: a reader that recognises a caller's entry by its
/// request, or by an id that another server can choose too, and one that skips a request because it
/// equals the one before.
#[test]
fn an_equal_request_answers_no_other_caller_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let conditions = Conditions { is_plain_raft: true, ..strict(None) };
        let f = Fixture::with("Test equal requests at two leaders", conditions);
        round(&f);
        f.group().shutdown();
        f.group().start_servers();
        round(&f);
        catch_up(&f);
        f.finish();
    });
}

/// Calls `Rsm::submit` directly, because the fixture would give each request a number.
fn round(f: &Fixture) {
    let increment = |rsm: &Rsm<Counter>| rsm.submit(Request::Inc);
    let old = elected(f);
    f.group().disconnect_all(old);
    // The election comes first, so that the old leader's callers have no time to give up.
    elected(f);
    let (called, until) = (run_time(), labrt::now() + PROGRESS_TIME);
    let (mut callers, mut replies) = (Vec::new(), Vec::new());
    while replies.len() < CALLERS && labrt::now() < until {
        let (server, new) = (f.rsm(old), elected(f));
        if callers.len() < CALLERS {
            callers.push(labrt::spawn_named("submitter", move || server.call(increment)));
        }
        match f.rsm(new).call(increment) {
            Ok(reply) => replies.push((reply, new, run_time())),
            Err(_) => labrt::sleep(Duration::from_millis(20)),
        }
    }
    if replies.len() < CALLERS {
        fatal!(
            "of many equal requests at a connected majority, only {} got a reply within {} s",
            replies.len(),
            PROGRESS_TIME.as_secs()
        );
    }
    // Because the old leader's own requests are dropped, it learns of the new term and of these
    // entries at nearly the same moment.
    mute(f, old, true);
    f.group().connect_one(old);
    if !within(PROGRESS_TIME, || callers.iter().all(|caller| caller.is_finished())) {
        fatal!("`submit` at S{old} still waits long after its server was reconnected");
    }
    mute(f, old, false);
    let mut answers = callers.into_iter().filter_map(|caller| caller.join().ok()?.ok());
    let Some((reply, (_, other, at))) =
        answers.find_map(|reply| Some((reply, *replies.iter().find(|it| it.0 == reply)?)))
    else {
        return;
    };
    let observed = format!(
        "`submit` at the deposed leader S{old} returns {reply:?}, the same reply as an equal \
         request of another caller has got at S{other}"
    );
    let [old_name, new_name] = [old, other].map(|server| f.group().server_name(server));
    let finding = Finding::new(OWN_REPLY, observed)
        .nodes([old_name])
        .step(called, [old_name], format!("callers submit Inc to S{old}, which is cut off"))
        .step(at, [new_name], format!("another caller gets {reply:?} for its Inc at S{other}"))
        .hint(
            "two requests can be equal, and so can the counters and clocks of two servers. What \
             tells the reader that an entry is its caller's?",
        );
    Findings::of_run().fail(finding);
}
