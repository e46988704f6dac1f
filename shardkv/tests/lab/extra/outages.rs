//! Parts 5A and 5B: a group is down for longer than any timeout that a solution may have chosen.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use shardkv::Change;
use tester::{Finding, Findings, ServerName, lab_test, run_time};

use crate::harness::{Sharded, Spread, background, within};

/// How long the group is down. On threads, that is real time.
fn outage() -> Duration {
    Duration::from_secs(if labrt::is_simulated() { 40 } else { 1 })
}

/// Catches: a clerk with a time limit of its own, one that ignores the deadline, and one that
/// reports a Put without an answer as `ErrMaybe`.
#[test]
fn a_request_for_a_group_that_is_down_times_out_5a() {
    /// How late the call may return. Any call gets this much time once nothing is blocking it.
    const LATE: Duration = Duration::from_secs(10);
    /// How early the call may return, since a clerk may give up instead of pausing beyond its
    /// deadline.
    const EARLY: Duration = Duration::from_millis(200);
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a deadline while a group is down ...", true, None);
        let clerks = ["Get", "Put"].map(|method| (method, s.kv.make_clerk()));
        for (_, clerk) in &clerks {
            let _ = s.kv.get(clerk, "k");
        }
        s.witness.expect_long_outage();
        s.shutdown(1);
        let limit = outage();
        let (down_at, deadline) = (run_time(), labrt::now() + limit);
        let calls = clerks.map(|(method, clerk)| {
            let call = move || match method {
                "Get" => clerk.get_until(deadline, "k").map(drop),
                _ => clerk.put_until(deadline, "k", "v", Version::ZERO),
            };
            (method, background(move || (call(), run_time())))
        });
        for (method, call) in calls {
            let returned = within(deadline + LATE - labrt::now(), &call);
            let (what, at) = match returned {
                Some((Err(Error::TimedOut), at)) if at + EARLY >= down_at + limit => continue,
                Some((result, at)) => (format!("returns {result:?}"), at),
                None => ("still waits".to_owned(), run_time()),
            };
            let observed = format!(
                "a {method} was given {} s while G1 was down, and {what} after {} ms",
                limit.as_secs(),
                (at - down_at).as_millis()
            );
            let group = [ServerName::new(1, 0)];
            let finding = Finding::new("a request times out at its deadline", observed)
                .not_safety()
                .step(down_at, group, "G1, which owns all shards, is shut down")
                .step(down_at, group, format!("a {method} begins, with a deadline in {limit:?}"))
                .step(at, group, format!("the {method} {what}"));
            Findings::of_run().fail(finding);
        }
        s.finish();
    });
}

/// Group 1 gives half of its shards away while it is down, and the other half while their new owner
/// is down. Catches: a controller that eventually gives up, or whose pauses grow without a bound,
/// even if it does so in only one of its retry loops.
#[test]
fn a_change_outlasts_a_long_outage_5b() {
    /// How soon the change must finish once the group is back. The lab's guide allows 1.8 s, and
    /// the rest leaves time for a split vote.
    const SOON: Duration = Duration::from_secs(3);
    lab_test!(|| {
        let s = Sharded::new("Test (5B): a group is down for a long time ...", true, None);
        let (clerk, gid) = (s.kv.make_clerk(), s.new_gid());
        let (keys, values) = s.kv.spread_puts(&clerk, shardkv::SHARDS);
        s.start_group(gid);
        for down in [1, gid] {
            s.shutdown(down);
            let (down_at, its) = (run_time(), s.clone());
            let change = if down == 1 {
                background(move || its.join(&its.sck, gid))
            } else {
                background(move || its.leave(&its.sck, 1))
            };
            let early = within(outage(), &change);
            let back_at = run_time();
            s.start_servers(down);
            let result = early.or_else(|| within(SOON, &change));
            if early.is_none() && result == Some(Change::Done) {
                // The guide gives a former owner a second to delete its shards.
                labrt::sleep(Duration::from_secs(1));
                continue;
            }
            let what = result.map_or("still waits".to_owned(), |it| format!("has returned {it:?}"));
            let when = match early {
                Some(_) => "before".to_owned(),
                None => format!("{} ms after", (run_time() - back_at).as_millis()),
            };
            let observed = format!(
                "`change_config_to` {what} {when} G{down} was restarted; it had been down for {} s",
                (back_at - down_at).as_secs()
            );
            let [silent, new] = [down, gid].map(|gid| [ServerName::new(gid, 0)]);
            let begins = format!("the test starts a change that moves shards from G1 to G{gid}");
            let finding =
                Finding::new("a change waits for its groups, and then finishes", observed)
                    .not_safety()
                    .step(down_at, silent, format!("G{down} is shut down"))
                    .step(down_at, new, begins)
                    .step(back_at, silent, format!("G{down} is restarted"))
                    .step(run_time(), new, format!("`change_config_to` {what}"));
            Findings::of_run().fail(finding);
        }
        s.check_all(&clerk, &Spread { keys, values });
        s.finish();
    });
}
