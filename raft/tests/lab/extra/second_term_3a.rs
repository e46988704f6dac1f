//! Part 3A: a server that has led and stepped down is elected again.
//!
//! In the fixture (`harness.rs`), `cut` and `join` disconnect and reconnect a server, and `soon`
//! waits up to a second for a condition.

use tester::lab_test;

use crate::harness::{FAST_CLOCK, Fixture, NORMAL_CLOCK, ms};

/// A leader sends heartbeats after each election that it wins (Figure 2, Leaders).
///
/// Catches: a heartbeat task that is started only once, but exits when its server steps down.
#[test]
fn a_re_elected_leader_sends_heartbeats_3a() {
    lab_test!(|| {
        let fixture = Fixture::with_paper_rules("Test (3A): a former leader leads again", 3);
        // Calls over a cut link fail soon, so that a limit on calls in flight delays no request.
        fixture.cluster.set_long_delays(false);

        for _ in 0..2 {
            let _ = depose_and_re_elect(&fixture);
            fixture.heal();
        }
        fixture.leader();
        fixture.finish();
    });
}

/// Deposes the leader, elects it again, and checks that it sends heartbeats. Returns `None` if it
/// does not step down, or is not elected again.
fn depose_and_re_elect(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let others = fixture.others::<2>(leader);
    let first_term = fixture.led_term(leader)?;

    // The others elect a successor, and the leader steps down when it returns.
    fixture.cut(leader);
    fixture.leader();
    fixture.join(leader);
    fixture.soon(|| !fixture.is_leader(leader))?;
    labrt::sleep(ms(200)); // for the tasks of its first term to exit

    // From now on, it is the only server whose requests arrive.
    fixture.isolate_all();
    for other in others {
        fixture.allow_requests(leader, other);
    }
    fixture.set_clock_rate(leader, FAST_CLOCK);
    let elected = fixture.within_secs(5, || fixture.is_leader(leader));
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    elected?;
    let term = fixture.led_term(leader)?;

    // Once the last RequestVote has arrived, any further request is a heartbeat.
    labrt::sleep(ms(200));
    let request_counts = || others.map(|other| fixture.group().rpc_count(other));
    let before = request_counts();
    let heard = fixture.within_secs(3, || request_counts() != before);
    assert!(
        heard.is_some() || fixture.led_term(leader) != Some(term),
        "S{leader} leads T{term}, but has sent no heartbeat for 3 s; it has already led \
         T{first_term} and stepped down (Figure 2, Leaders)\n\
         hint: do the heartbeats start again after each election that a server wins?"
    );
    Some(())
}
