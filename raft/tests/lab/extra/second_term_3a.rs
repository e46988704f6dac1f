//! Part 3A: a server that has led and stepped down is elected again.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. Figures and
//! sections are those of the extended Raft paper.

use tester::lab_test;

use crate::harness::{FAST_CLOCK, Fixture, NORMAL_CLOCK, holds_within, ms, secs, wait_up_to};

/// A leader sends heartbeats after each election that it wins (Figure 2, Leaders).
///
/// Catches: a heartbeat task that is started only once, but exits when its server steps down.
#[test]
fn a_re_elected_leader_sends_heartbeats_3a() {
    lab_test!(|| {
        let fixture = Fixture::with_paper_rules("Test (3A): a former leader leads again", 3);
        fixture.fail_lost_calls_quickly();

        for _ in 0..2 {
            let _ = depose_and_re_elect(&fixture);
            fixture.heal();
        }
        fixture.expect_leader();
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
    fixture.disconnect(leader);
    fixture.expect_leader();
    fixture.reconnect(leader);
    wait_up_to(secs(1), || !fixture.is_leader(leader))?;
    labrt::sleep(ms(200)); // for the tasks of its first term to exit

    // From now on, it is the only server whose requests arrive.
    fixture.isolate_all();
    for other in others {
        fixture.allow_requests(leader, other);
    }
    fixture.set_clock_rate(leader, FAST_CLOCK);
    let is_elected = holds_within(secs(5), || fixture.is_leader(leader));
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    if !is_elected {
        return None;
    }
    let term = fixture.led_term(leader)?;

    // Once the last RequestVote has arrived, any further request is a heartbeat.
    labrt::sleep(ms(200));
    let request_counts = || others.map(|other| fixture.requests_received(other));
    let before = request_counts();
    let has_sent_heartbeat = holds_within(secs(3), || request_counts() != before);
    assert!(
        has_sent_heartbeat || fixture.led_term(leader) != Some(term),
        "S{leader} leads T{term}, but has sent no heartbeat for 3 s; it has already led \
         T{first_term} and stepped down (Figure 2, Leaders)\n\
         hint: do the heartbeats start again after each election that a server wins?"
    );
    Some(())
}
