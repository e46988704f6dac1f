//! The course's unreliable network, its long delays and its long reordering.
//!
//! The delays are random, so each test measures many calls, and checks both that none exceeds the
//! limit and that the range is used. Names such as `TestUnreliable` refer to the course's tests.
//!
//! A [`Fixture`] is a network with one test server, and an *end* is a client's connection to it.
//! `on_both_backends` runs a test on real threads, and under several seeds in the simulator.

use std::sync::Arc;
use std::time::Duration;

use labrt::{now, spawn};

use crate::junk::{Fixture, ParseNumber, record_number};
use crate::{in_simulator, ms, on_both_backends};

/// Without faults, a simulated request and its reply take up to 0.5 ms each.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(1);

/// How long `action` takes.
fn time_of(action: impl FnOnce()) -> Duration {
    let start = now();
    action();
    start.elapsed()
}

/// TestUnreliable: some of 300 calls succeed with the correct reply, and some fail.
#[test]
fn some_requests_and_some_replies_are_lost() {
    const SERVER_NAME: i32 = 1000;
    on_both_backends(|| {
        let fixture = Arc::new(Fixture::new(SERVER_NAME));
        fixture.network.set_reliable(false);

        let spawn_call = |caller: i32| {
            let fixture = Arc::clone(&fixture);
            spawn(move || record_number(&fixture.end(caller), caller * 100))
        };
        let calls: Vec<_> = (0..300).map(spawn_call).collect();
        let mut succeeded = 0;
        for (caller, call) in calls.into_iter().enumerate() {
            if let Ok(reply) = call.join().unwrap() {
                assert_eq!(reply, format!("handler2-{}", caller * 100));
                succeeded += 1;
            }
        }

        // Nine messages in ten arrive, so 270 executions and 243 successes are expected, with
        // standard deviations of 5 and 7. The limits are far from those values.
        assert!((190..=290).contains(&succeeded), "{succeeded} of 300 calls succeeded");
        let executed = fixture.network.count(SERVER_NAME).unwrap();
        assert!((230..=298).contains(&executed), "{executed} of 300 calls were executed");
        assert!(executed > succeeded, "some replies are lost after the call was executed");
    });
}

/// An unreliable network delays requests by up to 26 ms. A lost request causes no further delay.
#[test]
fn requests_are_delayed_briefly() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        fixture.network.set_reliable(false);

        let times: Vec<_> =
            (0..200).map(|number| time_of(|| drop(record_number(&end, number)))).collect();

        // The usual latency adds up to 1 ms, so the mean should be near 13.5 ms.
        let longest = *times.iter().max().unwrap();
        assert!(longest <= ms(26) + MAX_ROUND_TRIP, "took {longest:?}");
        assert!(longest > ms(20), "took no longer than {longest:?}");
        let mean = times.iter().sum::<Duration>() / 200;
        assert!(mean > ms(10) && mean < ms(17), "took {mean:?} in the mean");
    });
}

/// TestLongDelayRace: changing a setting during a call must neither panic nor deadlock.
#[test]
fn a_setting_can_be_written_during_a_call() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        assert_eq!(end.call::<ParseNumber>(&"9099".into()).unwrap(), 9099);
        fixture.network.set_long_delays(true);
        fixture.network.delete_server("server");

        // Write the setting while a call to the deleted server reads it. Only the concurrent access
        // matters, so the value stays the same and the result of the call is ignored.
        let (done, finished) = labrt::channel::bounded(1);
        spawn(move || {
            let _ = end.call::<ParseNumber>(&"9099".into());
            let _ = done.send(());
        });
        fixture.network.set_long_delays(true);
        let _ = finished.recv_timeout(ms(200));
        fixture.network.set_long_delays(true);
    });
}

/// A call that no server can answer takes up to 99 ms, or up to 6999 ms with long delays.
#[test]
fn unanswered_calls_wait() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.disabled_end("end");
        let longest = |count: i32| {
            let took = |number| time_of(|| assert!(record_number(&end, number).is_err()));
            (0..count).map(took).max().unwrap()
        };

        let short = longest(100);
        assert!(short <= ms(99) && short > ms(80), "took {short:?}");

        fixture.network.set_long_delays(true);
        assert!(fixture.network.is_long_delays());
        let long = longest(15);
        assert!(long <= ms(6999) && long > ms(4000), "took {long:?}");
    });
}

/// Long reordering delays two replies in three by 200 to 2199 ms. All of them arrive.
#[test]
fn long_reordering_holds_most_replies_back() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        fixture.network.set_long_reordering(true);
        assert!(fixture.network.is_reliable() && fixture.network.is_long_reordering());

        let call = |number| {
            let end = end.clone();
            spawn(move || {
                let start = now();
                assert_eq!(record_number(&end, number).unwrap(), format!("handler2-{number}"));
                start.elapsed()
            })
        };
        let calls: Vec<_> = (0..300).map(call).collect();
        let times: Vec<_> = calls.into_iter().map(|call| call.join().unwrap()).collect();

        // About 200 replies should be held back, for 700 ms on average.
        let held: Vec<_> = times.iter().filter(|time| **time > MAX_ROUND_TRIP).collect();
        assert!((160..=240).contains(&held.len()), "{} of 300 were held back", held.len());
        let allowed = ms(200)..=ms(2199) + MAX_ROUND_TRIP;
        assert!(held.iter().all(|&time| allowed.contains(time)), "{held:?}");
        let mean = held.iter().copied().sum::<Duration>() / held.len() as u32;
        assert!(mean > ms(600) && mean < ms(800), "held back for {mean:?} in the mean");
    });
}

/// A reply that is held back has already left its server, so it arrives even if the server is
/// deleted in the meantime.
#[test]
fn a_held_reply_survives_its_server() {
    // On threads, nothing tells the test that a handler's reply has left the server.
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        fixture.network.set_long_reordering(true);

        let call = |number| {
            let end = end.clone();
            spawn(move || record_number(&end, number).is_ok())
        };
        let calls: Vec<_> = (0..20).map(call).collect();

        // After 50 ms all handlers have replied, but no held reply has arrived.
        labrt::sleep(ms(50));
        fixture.network.delete_server("server");
        assert!(calls.into_iter().all(|call| call.join().unwrap()));
    });
}
