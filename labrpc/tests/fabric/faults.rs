//! Faults of single links and servers, which the course does not have.

use std::time::Duration;

use labrpc::{CallError, LinkFaults, Method, Server, Service};
use labrt::{now, spawn};

use crate::junk::{Handler3, Lan, handler2, junk_method};
use crate::{happens_within, ms, on_both, simulated, slack};

/// Requests are cut: no handler runs, other ends are not affected, and after the cut everything
/// works again.
#[test]
fn cut_requests() {
    on_both(|| {
        let lan = Lan::new("server");
        let (cut, whole) = (lan.end("cut"), lan.end("whole"));
        let faults = LinkFaults { cut_requests: true, ..LinkFaults::default() };
        lan.network.set_link("cut", faults).unwrap();
        let start = now();
        assert_eq!(handler2(&cut, 1), Err(CallError::NoReply));
        assert!(start.elapsed() <= ms(100) + slack(), "took {:?}", start.elapsed());
        assert!(handler2(&whole, 2).is_ok());
        lan.network.set_link("cut", LinkFaults::default()).unwrap();
        assert!(handler2(&cut, 3).is_ok());
        assert_eq!(lan.junk.log2(), [2, 3]);
    });
}

/// Replies are cut: handlers run, but callers get no reply.
#[test]
fn cut_replies() {
    on_both(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        let start = now();
        assert_eq!(handler2(&end, 1), Err(CallError::NoReply));
        assert!(start.elapsed() <= ms(101) + slack(), "took {:?}", start.elapsed());
        assert_eq!((lan.junk.log2(), lan.network.count("server")), (vec![1], Ok(1)));
    });
}

/// A cut of requests does not affect calls in flight: their replies arrive.
#[test]
fn a_cut_of_requests_lets_replies_pass() {
    simulated(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let call = spawn(move || end.call::<Handler3>(&1));
        labrt::sleep(ms(50));
        let faults = LinkFaults { cut_requests: true, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        assert_eq!(call.join().unwrap(), Ok(-1));
    });
}

/// The receiver drops a damaged message. No handler gets a wrong argument, and no caller gets a
/// wrong reply.
#[test]
fn corrupted_messages_are_rejected() {
    fn corrupt(corrupt: f64) -> LinkFaults {
        LinkFaults { corrupt, ..LinkFaults::default() }
    }
    on_both(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        lan.network.set_link("end", corrupt(0.3)).unwrap();
        let answers: Vec<_> = (0..100).map(|number| (number, handler2(&end, number))).collect();
        let right = |number: i32| format!("handler2-{number}");
        let lost = answers.iter().filter(|(_, answer)| answer.is_err()).count();
        assert!((20..80).contains(&lost), "{lost} of 100 calls failed");
        for (number, answer) in answers {
            assert!(answer == Err(CallError::NoReply) || answer == Ok(right(number)), "{answer:?}");
        }
    });
    // Only under seeds: two flips of the same bit leave a message as it was.
    simulated(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        lan.network.set_link("end", corrupt(1.0)).unwrap();
        assert_eq!(handler2(&end, 1), Err(CallError::NoReply));
        assert_eq!(lan.junk.log2().len(), 0);
    });
}

/// Additional latency in both directions, and a slow server, which affects all of its ends.
#[test]
fn latency_and_a_slow_server() {
    on_both(|| {
        let lan = Lan::new("server");
        let (far, near) = (lan.end("far"), lan.end("near"));
        let took = |end| {
            let start = now();
            handler2(end, 1).unwrap();
            start.elapsed()
        };
        let faults = LinkFaults { latency: ms(30), ..LinkFaults::default() };
        lan.network.set_link("far", faults).unwrap();
        let within = |took: Duration, expected: Duration| {
            assert!(took >= expected, "took {took:?}, less than {expected:?}");
            assert!(took <= expected + ms(1) + slack(), "took {took:?}, not {expected:?}");
        };
        within(took(&far), ms(60));
        within(took(&near), ms(0));
        lan.network.set_server_delay("server", ms(20));
        within(took(&far), ms(100));
        within(took(&near), ms(40));
        lan.network.set_server_delay("server", Duration::ZERO);
        within(took(&near), ms(0));
        lan.network.set_latency(ms(5)..=ms(5));
        within(took(&near), ms(10));
    });
}

/// Each message is lost with the given probability.
#[test]
fn loss() {
    on_both(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults { loss: 0.5, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        let succeeded = (0..400).filter(|number| handler2(&end, *number).is_ok()).count();
        let ran = lan.junk.log2().len();
        assert!((60..=140).contains(&succeeded), "{succeeded} of 400 succeeded, 100 expected");
        assert!((150..=250).contains(&ran), "{ran} of 400 ran, 200 expected");
        let faults = LinkFaults { loss: 1.0, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        assert!((0..20).all(|number| handler2(&end, number).is_err()));
        assert_eq!(lan.junk.log2().len(), ran);
    });
}

/// A request is duplicated: the handler runs twice, the caller gets one reply, and the total counts
/// one request.
#[test]
fn duplicates() {
    on_both(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults { duplicate: 1.0, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        for number in 0..10 {
            assert_eq!(handler2(&end, number).unwrap(), format!("handler2-{number}"));
        }
        happens_within(ms(30), || lan.junk.log2().len() >= 20);
        let mut log = lan.junk.log2();
        log.sort_unstable();
        assert_eq!(log, (0..10).flat_map(|number| [number, number]).collect::<Vec<_>>());
        assert_eq!((lan.network.count("server"), lan.network.total_count()), (Ok(20), 10));
    });
}

/// A copy can arrive although the original was lost, and the reply to it can be lost, too.
#[test]
fn duplicates_and_loss() {
    simulated(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults { duplicate: 1.0, loss: 0.5, ..LinkFaults::default() };
        lan.network.set_link("end", faults).unwrap();
        let succeeded = (0..400).filter(|number| handler2(&end, *number).is_ok()).count();
        assert!((150..=250).contains(&succeeded), "{succeeded} of 400 succeeded, 200 expected");
        labrt::sleep(ms(30));
        let ran = lan.junk.log2().len();
        assert!((540..=660).contains(&ran), "400 calls ran {ran} times, 600 expected");
    });
}

/// A request that is delayed for long reaches the handler after its caller has given up.
#[test]
fn late_requests() {
    on_both(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults {
            long_delay: 1.0,
            held_up: ms(400)..=ms(500),
            patience: Some(ms(100)),
            ..LinkFaults::default()
        };
        lan.network.set_link("end", faults).unwrap();
        let start = now();
        let reply = handler2(&end, 1);
        let (handled, took) = (lan.junk.log2(), start.elapsed());
        assert!(took >= ms(100) && took <= ms(100) + slack(), "took {took:?}");
        // A thread that has stalled until the request's arrival may find it answered.
        if took < ms(400) {
            assert_eq!((reply, handled), (Err(CallError::NoReply), vec![]));
        }
        happens_within(ms(450), || !lan.junk.log2().is_empty());
        assert_eq!(lan.junk.log2(), [1]);
    });
}

/// Strange settings are no reason to panic.
#[test]
fn settings_out_of_range() {
    simulated(|| {
        let lan = Lan::new("server");
        let end = lan.end("end");
        let faults = LinkFaults {
            loss: -1.0,
            duplicate: f64::NAN,
            long_delay: 7.0,
            held_up: ms(20)..=ms(10),
            latency: ms(1),
            ..LinkFaults::default()
        };
        lan.network.set_link("end", faults).unwrap();
        lan.network.set_latency(ms(3)..=ms(2));
        let start = now();
        assert_eq!(handler2(&end, 1).unwrap(), "handler2-1");
        assert_eq!(start.elapsed(), ms(3 + 1 + 20) + ms(3 + 1));
        // Messages take forever, and the time limit ends the call.
        let faults = LinkFaults {
            latency: Duration::MAX,
            long_delay: 1.0,
            held_up: Duration::ZERO..=Duration::MAX,
            duplicate: 1.0,
            patience: Some(ms(10)),
            ..LinkFaults::default()
        };
        lan.network.set_link("end", faults).unwrap();
        lan.network.set_server_delay("server", Duration::MAX);
        lan.network.set_latency(Duration::ZERO..=Duration::MAX);
        lan.network.set_reliable(false);
        assert_eq!(handler2(&end, 1), Err(CallError::NoReply));
    });
}

/// A megabyte takes a second in either direction. A short message waits for one chunk of a long
/// one, and a long one for all of it.
#[test]
fn a_link_with_a_bandwidth_is_shared() {
    junk_method!(Echo: String => String);
    simulated(|| {
        let lan = Lan::new("server");
        let echo = Service::new("JunkServer").method::<Echo>(|text| text);
        lan.network.add_server("server", Server::new().add(echo));
        lan.network.set_latency(Duration::ZERO..=Duration::ZERO);
        let (end, me) = (lan.end("end"), labrt::Node::current());
        let millis_of = |sizes: &[usize]| {
            let call = |&bytes: &usize| {
                let (end, start) = (end.clone(), now());
                spawn(move || end.call::<Echo>(&"x".repeat(bytes)).map(|_| start.elapsed()))
            };
            let calls: Vec<_> = sizes.iter().map(call).collect();
            calls.into_iter().map(|it| it.join().unwrap().unwrap().as_millis()).collect::<Vec<_>>()
        };
        lan.network.set_bandwidth("another node", "server", Some(1));
        assert_eq!(millis_of(&[1_000_000]), [0]);
        lan.network.set_bandwidth(me.name(), "server", Some(1_000_000));
        assert_eq!(millis_of(&[1_000_000]), [2000]);
        let both = millis_of(&[1_000_000, 1]);
        assert!(both[0] == 2000 && both[1] <= 66, "{both:?}");
        assert_eq!(millis_of(&[1_000_000; 2]).iter().sum::<u128>(), 2000 + 3000);
        lan.network.set_bandwidth(me.name(), "server", None);
        assert_eq!(millis_of(&[1_000_000]), [0]);
    });
}
