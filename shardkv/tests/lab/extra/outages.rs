//! Parts 5A and 5B: a group is down for longer than any timeout that a solution may have chosen.
//!
//! A clerk must keep trying until its caller's deadline, and no longer. A controller has no
//! deadline, so it must keep trying until the group is back, and then finish promptly.
//!
//! A failure is reported as a [`Finding`]: the broken rule, what was observed, and a timeline of
//! steps. Breaking these rules loses no data, so the findings are marked as `not_safety`.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrt::Instant;
use labrt::channel::{self, Sender};
use shardkv::Change;
use tester::kv::TestClerk;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{ServerName, lab_test};

use super::move_fixture::Method;
use crate::dataset::Dataset;
use crate::harness::{FIRST_GID, Fixture};
use crate::witness::Controller;

const KEY: &str = "k";

/// How long the group is down. It is shortened on threads, where it takes real time.
fn downtime() -> Duration {
    Duration::from_secs(if labrt::is_simulated() { 40 } else { 1 })
}

/// The result of a call that ran in the background, and the time at which it returned.
#[derive(Clone, Copy)]
struct Returned<T> {
    result: T,
    time: Duration,
}

/// A Get or Put that has returned. The value of a Get does not matter here.
type ReturnedRequest = Returned<Result<(), Error>>;

// ---- clerks ----

/// A Get and a Put for a group that stays down return `TimedOut` at their deadline. Catches: a
/// clerk with a time limit of its own, one that ignores the deadline, and one that reports a Put
/// without an answer as `ErrMaybe`.
#[test]
fn a_request_for_a_group_that_is_down_times_out_5a() {
    /// How late the call may return. Any call gets this much time once nothing is blocking it.
    const LATE_MARGIN: Duration = Duration::from_secs(10);

    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a deadline while a group is down ...");

        // Both clerks find the group while it is up.
        let reader = fixture.make_clerk();
        let writer = fixture.make_clerk();
        let _ = fixture.kv.get(&reader, KEY);
        let _ = fixture.kv.get(&writer, KEY);

        fixture.witness.expect_long_outage();
        fixture.group(FIRST_GID).shutdown();
        let down_at = run_time();
        let deadline = labrt::now() + downtime();
        let (sender, returns) = channel::unbounded();
        start_request(reader, Method::Get, deadline, sender.clone());
        start_request(writer, Method::Put, deadline, sender);

        // Each is checked as it returns, so that a report has the time of its mistake.
        let mut waiting = vec![Method::Get, Method::Put];
        while let Some(&oldest) = waiting.first() {
            let Ok((method, returned)) =
                returns.recv_timeout(deadline + LATE_MARGIN - labrt::now())
            else {
                Findings::of_run().fail(explain_missed_deadline(oldest, down_at, None))
            };
            check_timed_out(method, down_at, returned);
            waiting.retain(|&other| other != method);
        }
        fixture.finish();
    });
}

/// Starts a Get or Put with a deadline in the background.
fn start_request(
    clerk: TestClerk,
    method: Method,
    deadline: Instant,
    returns: Sender<(Method, ReturnedRequest)>,
) {
    tester::spawn(move || {
        let result = match method {
            Method::Get => clerk.get_until(deadline, KEY).map(drop),
            Method::Put => clerk.put_until(deadline, KEY, "v", Version::ZERO),
        };
        let _ = returns.send((method, Returned { result, time: run_time() }));
    });
}

/// Checks a request that began at `down_at`.
fn check_timed_out(method: Method, down_at: Duration, returned: ReturnedRequest) {
    /// How early the call may return, since a clerk may give up instead of pausing beyond its
    /// deadline.
    const EARLY_MARGIN: Duration = Duration::from_millis(200);

    let earliest = down_at + downtime() - EARLY_MARGIN;
    let has_timed_out = returned.result == Err(Error::TimedOut) && returned.time >= earliest;
    if !has_timed_out {
        Findings::of_run().fail(explain_missed_deadline(method, down_at, Some(returned)));
    }
}

/// The report for a request that has returned too early, with the wrong result, or not at all.
fn explain_missed_deadline(
    method: Method,
    down_at: Duration,
    returned: Option<ReturnedRequest>,
) -> Finding {
    let timeout = downtime();
    let has_succeeded = returned.as_ref().is_some_and(|returned| returned.result.is_ok());
    let (outcome, time) = match returned {
        Some(Returned { result, time }) => (format!("returns {result:?}"), time),
        None => ("still waits".to_owned(), run_time()),
    };

    let observed = format!(
        "a {method} was given {} s while G1 was down, and {outcome} after {} ms",
        timeout.as_secs(),
        (time - down_at).as_millis()
    );
    let group = [ServerName::new(FIRST_GID, 0)];
    let finding = Finding::new("a request times out at its deadline", observed)
        .step(down_at, group, "G1, which owns all shards, is shut down")
        .step(down_at, group, format!("a {method} begins, with a deadline in {timeout:?}"))
        .step(time, group, format!("the {method} {outcome}"));

    // No server was up, so a success is a wrong result.
    if has_succeeded { finding } else { finding.not_safety() }
}

// ---- controllers ----

/// Group 1 gives half of its shards away while it is down, and the other half while their new owner
/// is down. Catches: a controller that eventually gives up, or whose pauses grow without a bound,
/// even if it does so in only one of its retry loops.
#[test]
fn a_change_outlasts_a_long_outage_5b() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5B): a group is down for a long time ...");
        let clerk = fixture.make_clerk();
        let new_gid = fixture.new_gid();
        let (keys, values) = fixture.kv.spread_puts(&clerk, shardkv::SHARDS);
        fixture.start_group(new_gid);

        let old_owner_is_down = Roles { new_gid, down_gid: FIRST_GID };
        change_during_outage(&fixture, old_owner_is_down, move |controller| {
            controller.join(new_gid)
        });

        let new_owner_is_down = Roles { new_gid, down_gid: new_gid };
        change_during_outage(&fixture, new_owner_is_down, |controller| controller.leave(FIRST_GID));

        fixture.check_dataset(&clerk, &Dataset { keys, values });
        fixture.finish();
    });
}

/// The groups of a change that moves shards away from group 1.
#[derive(Clone, Copy)]
struct Roles {
    /// The group that gets the shards.
    new_gid: u64,
    /// The group that has the outage.
    down_gid: u64,
}

/// How a change went during an outage.
struct Timeline {
    down_at: Duration,
    restarted_at: Duration,
    /// Whether the change returned while the group was still down.
    is_before_restart: bool,
    /// `None` if the change is still waiting.
    returned: Option<Returned<Change>>,
}

/// Starts a change while a group is down. It must wait, and return `Done` soon after the restart.
fn change_during_outage(
    fixture: &Fixture,
    roles: Roles,
    make_change: impl FnOnce(&Controller) -> Change + Send + 'static,
) {
    /// How soon the change must finish once the group is back. The lab's guide allows 1.8 s, and
    /// the rest leaves time for a split vote.
    const RECOVERY_LIMIT: Duration = Duration::from_secs(3);
    /// The guide gives a former owner a second to delete its shards.
    const DELETE_TIME: Duration = Duration::from_secs(1);

    // The change must wait for as long as the group is down.
    fixture.group(roles.down_gid).shutdown();
    let down_at = run_time();
    let change = fixture.spawn(|fixture| make_change(&fixture.controller));
    let returned_early = change.recv_timeout(downtime()).ok();

    // Once the group is back, it must finish promptly.
    let restarted_at = run_time();
    fixture.group(roles.down_gid).start_servers();
    let returned = returned_early.or_else(|| change.recv_timeout(RECOVERY_LIMIT).ok());

    let is_before_restart = returned_early.is_some();
    let is_done = returned == Some(Change::Done);
    if is_before_restart || !is_done {
        let time = fixture.witness.controller_returned_at();
        let returned = returned.map(|result| Returned { result, time });
        let timeline = Timeline { down_at, restarted_at, is_before_restart, returned };
        Findings::of_run().fail(explain_failed_change(roles, &timeline));
    }
    labrt::sleep(DELETE_TIME);
}

/// The report for a change that has returned too early, with the wrong result, or not at all.
fn explain_failed_change(Roles { new_gid, down_gid }: Roles, timeline: &Timeline) -> Finding {
    let Timeline { down_at, restarted_at, is_before_restart, returned } = *timeline;
    let (outcome, time) = match returned {
        Some(Returned { result, time }) => (format!("has returned {result:?}"), time),
        None => ("still waits".to_owned(), run_time()),
    };
    let when = if is_before_restart {
        "before".to_owned()
    } else {
        format!("{} ms after", time.saturating_sub(restarted_at).as_millis())
    };
    let observed = format!(
        "`change_config_to` {outcome} {when} G{down_gid} was restarted; it had been down for {} s",
        (restarted_at - down_at).as_secs()
    );

    let down_group = [ServerName::new(down_gid, 0)];
    let new_group = [ServerName::new(new_gid, 0)];
    let beginning = format!("the test starts a change that moves shards from G1 to G{new_gid}");
    let mut finding = Finding::new("a change waits for its groups, and then finishes", observed)
        .not_safety()
        .step(down_at, down_group, format!("G{down_gid} is shut down"))
        .step(down_at, new_group, beginning);
    if !is_before_restart {
        finding = finding.step(restarted_at, down_group, format!("G{down_gid} is restarted"));
    }
    finding.step(time, new_group, format!("`change_config_to` {outcome}"))
}
