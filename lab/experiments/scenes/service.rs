//! Scenes for the mistakes in `../service.bugs`, which are in the key/value service above Raft.
//!
//! A *scene* is a script for the servers S0, S1 and S2, and for the clients Alice and Bob, who
//! share the key `x`. `make experiment` runs it once with the correct code and once with a wrong
//! design, so a scene asserts nothing. Instead, it tells the story of what it observes:
//!
//! - `alice.put(1, "a", 0)` asks S1 to set `x` to `a`, provided that `x` has version 0.
//! - `stage.elect(1)` lets S1 start an election. No server does so by itself.
//! - `stage.say(1, …)` adds a sentence about S1 to the story. `say_when` does so in the background,
//!   as soon as its closure returns a text.
//! - `stage.harm_if(…)` records the verdict, which is whether a client has suffered.

use kvapi::{Error, Put, PutArgs, Version};

use crate::person::{KEY, NO_ANSWER, Person};
use crate::raft::check_for_lost_write;
use crate::stage::{EMPTY_STORE, LATENCY, SETTLING, Service, Stage, ms, play};

/// Ends a scene in which Alice has replaced a by b: Bob reads from a server that missed it.
fn check_for_stale_read(stage: &Stage, bob: &Person, from: usize) {
    let read = bob.get(from);
    let harm = format!("a stale read: Bob reads {read}, after Alice was told OK for b");
    stage.harm_if(read != "b", harm);
}

/// A follower that answers Gets by itself may have missed the latest write.
#[test]
fn read_from_backup() {
    play(Service::Store, |stage, alice, bob| {
        stage.campaign(0);
        alice.put(0, "a", 0);
        stage.wait_until(SETTLING, || stage.store(2) == "x = a");

        stage.say_when(0, |stage| {
            let text = "Alice puts x = b at S0. Its message to S2 is lost, so S2 still has";
            (stage.log(0).entries.len() == 2).then(|| format!("{text} {}", stage.store(2)))
        });
        // The Put must reach S0 before its next heartbeat, or it would wait for S2's reply to that.
        let put = alice.start_put(&[0], "b", 1);
        stage.cut_off(2);
        let answer = put.join().expect("it returns");
        alice.say(format!("S0 and S1 have the Put, so Alice is told {answer}"));

        check_for_stale_read(stage, bob, 2);
    });
}

/// Without a leader to order them, two Puts reach the servers in different orders.
#[test]
fn no_leader() {
    play(Service::Store, |stage, alice, bob| {
        for server in [0, 1] {
            stage.say_when(server, move |stage| {
                let store = stage.store(server);
                let text = format!("S{server} accepts the Put that comes first: {store}");
                (store != EMPTY_STORE).then_some(text)
            });
        }

        // Bob starts while Alice's first request is still on its way.
        let text = "Alice sends a Put that creates x = a to S0, S1 and S2, in this order";
        stage.add_step(alice.node(), text.to_owned());
        let alice_put = alice.start_put(&[0, 1, 2], "a", 0);
        labrt::sleep(LATENCY / 2);
        let bob_put = bob.start_put(&[1, 0, 2], "b", 0);
        bob.say("At the same time, Bob sends one that creates x = b to S1, S0 and S2");
        if stage.store(0) == EMPTY_STORE {
            stage.elect(0); // the correct servers execute nothing without a leader
        }

        // Both Puts expect version 0, so at most one may succeed.
        let alice_answer = alice_put.join().expect("it returns");
        let bob_answer = bob_put.join().expect("it returns");
        let summary = |answer: &str| if answer == "OK" { "OK" } else { "an error" };
        bob.say(format!(
            "Alice is told {}, and Bob is told {}",
            summary(&alice_answer),
            summary(&bob_answer)
        ));
        let harm = "the servers disagree, and Alice and Bob both believe that they have created x";
        stage.harm_if(alice_answer == "OK" && bob_answer == "OK", harm);
    });
}

/// A leader that answers before it has replicated a Put loses it in a crash.
#[test]
fn execute_first() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        alice.put(0, "a", 0);
        stage.wait_until(SETTLING, || stage.store(2) == "x = a");

        stage.cut_off(0);
        let put = alice.start_put(&[0], "b", 1);
        let ample_time_to_answer = 10 * LATENCY;
        stage.wait_until(ample_time_to_answer, || put.is_finished());

        if put.is_finished() {
            // The wrong design has acknowledged a Put that only S0 has.
            let answer = put.join().expect("it has returned");
            alice.say(format!(
                "Alice puts x = b at S0, and is told {answer} before a follower has it"
            ));

            stage.show_logs();
            stage.crash(0);
            stage.elect(1);
            check_for_lost_write(stage, bob, 1, "Alice", "b");
        } else {
            // The correct code loses the Put too, but has not acknowledged it.
            stage.crash(0);
            stage.elect(1);
            let read = bob.get_silently(1);
            let answer = put.join().expect("it times out");
            bob.say(format!("Bob reads {read}, but Alice gets {answer}, so nothing was promised"));
        }
    });
}

/// A leader that is cut off does not know of its successor, so its own store may be out of date.
#[test]
fn stale_read() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        alice.put(0, "a", 0);

        stage.cut_off(0);
        stage.elect(1);
        alice.put(1, "b", 1);
        if stage.leads(0) {
            stage.say(0, "S0 has heard nothing of this, and still believes that it leads");
        }
        stage.show_logs();
        check_for_stale_read(stage, bob, 0);
    });
}

/// After a change of leader, the index for which a caller waits may hold somebody else's command.
#[test]
fn reply_by_index() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.cut_off(0);
        let put = alice.start_put(&[0, 1], "a", 0);
        alice.say("Alice sends S0 a Put of x = a, and waits for the result at index 1");

        // Bob's Put takes index 1 under a new leader. While Alice's request waits, it polls S0's
        // term, and the short sleep keeps those polls from coinciding with S1's heartbeats.
        labrt::sleep(ms(5));
        stage.elect(1);
        let bob_answer = bob.put(1, "b", 0);
        stage.show_logs();

        // Report Alice's answer from another task, so that the story has its exact time.
        let caller = alice.clone();
        let reporter = tester::spawn(move || {
            let answer = put.join().expect("it returns");
            caller.say(format!("S0 executes entry 1, which is Bob's. Alice is told {answer}"));
            answer
        });
        // S0 must learn in one message that it is deposed and what is committed.
        stage.reconnect_to_successor(0);
        let alice_answer = reporter.join().expect("it returns");

        let harm = "Alice got the result of Bob's Put. Her own Put never happened";
        stage.harm_if(alice_answer == "OK" && bob_answer == "OK", harm);
    });
}

/// Starts a Put of x = a as a single RPC to S0. It waits for two seconds, whereas the usual client
/// library would give up on S0 after one, and so hide that the server never answers.
fn start_put_without_retries(person: &Person) -> labrt::JoinHandle<String> {
    let caller = person.clone();
    let end = person.ends(&[0]).remove(0);
    let args = PutArgs { key: KEY.to_owned(), value: "a".to_owned(), version: Version::ZERO };
    tester::spawn(move || {
        caller.call("put a", |_| {
            let reply = end.call_within::<Put>(ms(2000), &args).map_err(|_| Error::TimedOut)?;
            reply.outcome.map(|()| "OK".to_owned())
        })
    })
}

/// A deposed leader must end its callers' waits, because their index may never be filled.
#[test]
fn wait_forever() {
    play(Service::Store, |stage, alice, _| {
        stage.make_s0_leader();
        stage.cut_off(0);
        let put = start_put_without_retries(alice);
        alice.say("Alice sends S0 a Put of x = a, and waits for the result at index 1");

        stage.elect(1);
        stage.say_when(0, |stage| {
            let text = "S0 learns of term 2 and steps down. Nobody sends S1 a command for index 1";
            (!stage.leads(0)).then(|| text.to_owned())
        });
        stage.reconnect(0);
        stage.wait_until_deposed(0);
        labrt::sleep(LATENCY);
        stage.show_logs();

        let answer = put.join().expect("it times out");
        alice.say(format!("Alice gets {answer} from S0"));
        let harm = "Alice waits for as long as the service is idle, although S1 could serve her";
        stage.harm_if(answer == NO_ANSWER, harm);
    });
}

/// A retry may be rejected because of its own first attempt, so the clerk must say `ErrMaybe`.
#[test]
fn no_err_maybe() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.say_when(0, |stage| {
            let store = stage.store_with_version(0);
            let text = format!("Alice's Put reaches S0, which stores {store}. The reply is lost");
            (store != EMPTY_STORE).then_some(text)
        });

        let put = alice.lose_reply(|| alice.start_put(&[0], "a", 0));
        alice.reconnect();
        let answer = put.join().expect("it returns");
        alice.say(format!("Her clerk retries, S0 rejects version 0, and Alice is told {answer}"));

        let read = bob.get_silently(0);
        bob.say(format!("Bob reads {read}, the value for which Alice was told {answer}"));
        let harm = "ErrVersion promises that a Put had no effect, but Alice's has taken effect";
        stage.harm_if(answer == "ErrVersion" && read == "a", harm);
    });
}
