//! The shutdown of a network: no call may hang, and no handler may stay alive.
//!
//! With long delays, a call on a disabled end would normally take up to 7 s to fail, and
//! `SlowNegate` takes 20 s to reply. So a call that returns at once was ended by the shutdown.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{CallError, Server, Service};
use labrt::{now, spawn};

use crate::junk::{Fixture, JunkServer, RecordNumber, SlowNegate, record_number};
use crate::{eventually, in_simulator, ms, on_both_backends, thread_slack};

/// The meaning of "at once" in a simulation, where every call takes some time.
fn at_once() -> Duration {
    ms(1) + thread_slack()
}

/// Later calls return at once and are not counted. A second cleanup changes nothing, and the totals
/// stay.
#[test]
fn calls_on_a_cleaned_up_network_return_at_once() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        fixture.network.set_long_delays(true);
        let enabled = fixture.end("on");
        let disabled = fixture.disabled_end("off");
        record_number(&enabled, 1).unwrap();
        let totals = (fixture.network.total_count(), fixture.network.total_bytes());

        fixture.network.cleanup();
        fixture.network.cleanup();

        for end in [enabled, disabled] {
            let start = now();
            assert_eq!(record_number(&end, 2), Err(CallError::NoReply));
            assert!(start.elapsed() <= at_once(), "took {:?}", start.elapsed());
        }
        assert_eq!(fixture.junk.recorded_numbers(), [1]);
        assert_eq!((fixture.network.total_count(), fixture.network.total_bytes()), totals);
    });
}

/// Calls in flight end at once, whatever they wait for.
#[test]
fn cleanup_ends_calls_under_way() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        fixture.network.set_long_delays(true);
        let enabled = fixture.end("on");
        let disabled = fixture.disabled_end("off");
        let handled = spawn(move || enabled.call::<SlowNegate>(&1));
        let unanswered = spawn(move || record_number(&disabled, 1));
        labrt::sleep(ms(20));

        let start = now();
        fixture.network.cleanup();
        assert_eq!(handled.join().unwrap(), Err(CallError::NoReply));
        assert_eq!(unanswered.join().unwrap(), Err(CallError::NoReply));
        assert!(start.elapsed() <= at_once(), "took {:?}", start.elapsed());
    });
}

/// When the last handle of a network is dropped, the network is cleaned up. Its handlers are
/// dropped, even if they own ends of the network.
#[test]
fn the_last_handle_cleans_up() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        let last_handle = fixture.network.clone();
        let junk: Arc<JunkServer> = Arc::clone(&fixture.junk);

        // This handler closes a reference cycle. The token shows when it is dropped.
        let held_by_handlers = Arc::new(());
        let service = Service::new("Peer").method::<RecordNumber>({
            let peer = fixture.end("peer");
            let token = Arc::clone(&held_by_handlers);
            move |number| {
                let _captured = &token;
                record_number(&peer, number).unwrap_or_default()
            }
        });
        fixture.network.add_server("peer", Server::new().add(service));

        drop(fixture);
        assert!(record_number(&end, 1).is_ok(), "one handle is left");
        drop(last_handle);
        assert_eq!(record_number(&end, 2), Err(CallError::NoReply));

        // On threads, a handler's task ends a moment after its call.
        eventually(|| Arc::strong_count(&held_by_handlers) == 1);
        eventually(|| Arc::strong_count(&junk) == 1);
    });
}

/// A client that repeats its calls on a network that was cleaned up does not stop the clock of a
/// simulation.
#[test]
fn spinning_callers_do_not_stop_time() {
    in_simulator(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");
        fixture.network.cleanup();

        // If the failing calls took no time, this sleep would never end.
        spawn(move || while record_number(&end, 1).is_err() {});
        labrt::sleep(ms(1000));
    });
}
