//! Tests of the session table on its own, without servers.
//!
//! Time is counted in requests, and a session that is idle for one to two *windows* of them
//! expires. `request_id(session, opened, number)` identifies a request: `opened` is the time at
//! which its client last opened or renewed the session, and all copies have the same `number`.

use std::assert_matches;
use std::collections::BTreeSet;

use super::{Admission, Last, RequestId, SessionId, Sessions, Stamp};

fn request_id(session: u64, opened: Stamp, number: u64) -> RequestId {
    RequestId { session: SessionId::new(session), opened, number }
}

/// A linear congruential generator with Knuth's constants, so that the tests are repeatable.
struct Random {
    state: u64,
}

impl Random {
    const MULTIPLIER: u64 = 6_364_136_223_846_793_005;
    const INCREMENT: u64 = 1_442_695_040_888_963_407;

    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_mul(Self::MULTIPLIER).wrapping_add(Self::INCREMENT);
        (self.state >> 33) % bound // the low bits have short periods
    }
}

#[test]
fn a_repeated_write_is_executed_once() {
    let mut sessions = Sessions::<()>::new(100);
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 1)), Admission::Execute);
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 1)), Admission::Duplicate(None));
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 2)), Admission::Execute);
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 1)), Admission::Duplicate(None));
    assert_eq!(sessions.admit(request_id(2, Stamp::ZERO, 1)), Admission::Execute);
    assert_eq!(sessions.len(), 2);
}

/// A session expires one to two windows after its last write. From then on, both new writes and
/// late copies are rejected.
#[test]
fn a_silent_session_ends_and_is_refused() {
    const WINDOW: u64 = 10;
    for silent in 0..3 * WINDOW {
        let mut sessions = Sessions::<()>::new(WINDOW);
        assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 1)), Admission::Execute);
        for number in 1..=silent {
            // This session is opened at the current time, so it is never too old to be
            // accepted.
            let _ = sessions.admit(request_id(2, sessions.now, number));
        }

        let late = sessions.clone().admit(request_id(1, Stamp::ZERO, 1));
        let next = sessions.admit(request_id(1, Stamp::ZERO, 2));
        let ended = matches!(late, Admission::Ended { .. });
        assert_eq!(ended, matches!(next, Admission::Ended { .. }), "silent for {silent}");
        assert!(silent >= WINDOW || !ended, "ended after only {silent}");
        assert!(silent < 2 * WINDOW || ended, "still there after {silent}");
        assert_ne!(late, Admission::Execute, "executed twice");
    }
}

/// A rejected client opens a session at the time named in the error, and is accepted.
#[test]
fn a_refused_client_comes_back_with_the_time() {
    let mut sessions = Sessions::<()>::new(4);
    for number in 1..=20 {
        let _ = sessions.admit(request_id(7, Stamp::ZERO, number));
    }
    let Admission::Ended { now } = sessions.admit(request_id(8, Stamp::ZERO, 1)) else {
        panic!("a session that may have expired was admitted");
    };
    assert_eq!(sessions.admit(request_id(9, now, 1)), Admission::Execute);
    assert_eq!(sessions.admit(request_id(9, now, 1)), Admission::Duplicate(None));
}

/// No write is executed twice, however late its copies arrive. Tries random orders with a few
/// clients and small windows.
#[test]
fn no_copy_is_executed_twice_however_late() {
    const CLIENTS: u64 = 5;

    let mut random = Random { state: 1 };
    for window in 1..8 {
        let mut sessions = Sessions::<()>::new(window);
        let mut next_ids: Vec<_> =
            (0..CLIENTS).map(|session| request_id(session, Stamp::ZERO, 1)).collect();
        let mut newest_session = 100; // above the ids with which the clients begin
        let mut sent: Vec<RequestId> = Vec::new();
        let mut executed = BTreeSet::new();

        for _ in 0..3_000 {
            // Deliver a client's next request, or a late copy of any earlier one.
            let is_new = random.below(2) == 0 || sent.is_empty();
            let next_id = &mut next_ids[random.below(CLIENTS) as usize];
            let id = if is_new { *next_id } else { sent[random.below(sent.len() as u64) as usize] };
            let admission = sessions.admit(id);
            if admission == Admission::Execute {
                assert!(executed.insert((id.session, id.number)), "{id:?} twice");
            }
            if is_new {
                sent.push(id);
                *next_id = id_after(id, admission, &sessions, &mut newest_session, &mut random);
            }
        }
    }
}

/// The id of a client's next request, after the table has decided on its request `last`. A rejected
/// client either opens a new session or renews the old one, and other clients renew now and then.
fn id_after(
    last: RequestId,
    admission: Admission,
    sessions: &Sessions,
    newest_session: &mut u64,
    random: &mut Random,
) -> RequestId {
    let next = RequestId { number: last.number + 1, ..last };
    if let Admission::Ended { now } = admission {
        let opens_new_session = random.below(2) == 0;
        if opens_new_session {
            *newest_session += 1;
            return request_id(*newest_session, now, 1);
        }
        return renewed(next, sessions, random);
    }
    if random.below(4) == 0 { renewed(next, sessions, random) } else { next }
}

/// `id` after its client has renewed the session, with a time that is less than a window old.
fn renewed(id: RequestId, sessions: &Sessions, random: &mut Random) -> RequestId {
    let age = random.below(sessions.window).min(sessions.now.0);
    RequestId { opened: id.opened.max(Stamp(sessions.now.0 - age)), ..id }
}

/// The reply to the last request is repeated; an older copy gets none, and is not executed.
#[test]
fn the_last_reply_is_repeated() {
    let mut sessions = Sessions::new(100);
    for number in 1..=2 {
        assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, number)), Admission::Execute);
        sessions.executed(SessionId::new(1), format!("reply {number}"));
    }
    let repeated = Admission::Duplicate(Some("reply 2".to_owned()));
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 2)), repeated);
    assert_eq!(sessions.admit(request_id(1, Stamp::ZERO, 1)), Admission::Duplicate(None));
}

/// An id that is made of different parts of the random `bits`. There are few sessions and numbers,
/// so that duplicates are common.
fn random_id(bits: u64, now: Stamp) -> RequestId {
    let age = (bits >> 20) % 20; // often more than two windows of 7
    let session = (bits >> 33) % 6;
    let number = 1 + (bits >> 40) % 4;
    request_id(session, Stamp(now.0.saturating_sub(age)), number)
}

/// The sessions of both periods with the numbers of their last requests, but without the replies.
fn last_numbers(sessions: &Sessions<u64>) -> [Vec<(SessionId, u64)>; 2] {
    [&sessions.recent, &sessions.older]
        .map(|period| period.iter().map(|(id, last)| (*id, last.number)).collect())
}

/// The reply that the table holds for a session of the current period.
fn stored_reply(sessions: &Sessions<u64>, session: SessionId) -> Option<u64> {
    sessions.recent.get(&session)?.reply
}

/// A *release* is the message with which a client lets the table discard its stored reply.
/// Older versions treat a release like any other request with the number 0, as `old` does here.
/// Both tables must execute the same requests, and hold the same sessions in the same periods.
#[test]
fn a_release_drops_the_reply_and_changes_no_decision() {
    let mut new = Sessions::new(7);
    let mut old = Sessions::new(7);
    let mut bits = 1_u64;
    let mut dropped = 0;
    for _ in 0..5_000 {
        bits = bits.wrapping_mul(Random::MULTIPLIER).wrapping_add(1);
        let id = random_id(bits, new.now);
        let is_release = bits >> 62 == 0; // one in four

        if is_release {
            assert_matches!(new.admit(id.release()), Admission::Ended { .. });
            assert_ne!(old.admit(RequestId { number: 0, ..id }), Admission::Execute);
            assert_eq!(stored_reply(&new, id.session), None);
            if stored_reply(&old, id.session).is_some() {
                dropped += 1;
            }
        } else {
            let is_executed = new.admit(id) == Admission::Execute;
            assert_eq!(is_executed, old.admit(id) == Admission::Execute, "{id:?}");
            if is_executed {
                new.executed(id.session, bits);
                old.executed(id.session, bits);
            }
        }

        assert_eq!(last_numbers(&new), last_numbers(&old));
    }
    assert!(dropped > 100, "only {dropped} releases found a reply");
}

/// Decoding rejects a table that no sequence of requests can produce, and says why.
#[test]
fn impossible_sessions_are_not_restored() {
    let mut sessions = Sessions::<()>::new(4);
    for number in 1..=10 {
        let _ = sessions.admit(request_id(1, Stamp::ZERO, number));
    }
    let _ = sessions.admit(request_id(2, sessions.now, 1));
    let round_trip = |sessions: &Sessions<()>| {
        let bytes = labgob::encode(sessions).expect("numbers can be encoded");
        labgob::decode::<Sessions<()>>(&bytes).map_err(|error| error.to_string())
    };
    assert_eq!(round_trip(&sessions).as_ref(), Ok(&sessions));

    // Each case has the words that the error must contain, and the damage that causes it.
    type Corruption = fn(&mut Sessions<()>);
    let corruptions: [(&str, Corruption); 6] = [
        ("a window of 0", |sessions| sessions.window = 0),
        ("the present time", |sessions| sessions.now = Stamp(sessions.period.0 - 1)),
        ("the present time", |sessions| sessions.now = Stamp(sessions.period.0 + 4)),
        ("the present time", |sessions| sessions.known_since = sessions.now),
        ("number 0", |sessions| {
            sessions.older.insert(SessionId::new(9), Last { number: 0, reply: None });
        }),
        ("two periods", |sessions| {
            sessions.older = sessions.recent.clone();
        }),
    ];
    for (why, corrupt) in corruptions {
        let mut sessions = sessions.clone();
        corrupt(&mut sessions);
        let error = round_trip(&sessions).expect_err(why);
        assert!(error.contains(why), "{error}");
    }
}
