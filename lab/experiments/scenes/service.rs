//! The scenes of service.bugs.
//!
//! Each scene runs with and without a wrong design, and `harm_if` records whether a client
//! suffered. `say` adds a sentence to its story. `alice.put(1, "a", 0)` asks server 1 to set the
//! key `x` to `a`, provided that it has version 0.

use kvapi::{Error, Put, PutArgs, Version};

use crate::person::{KEY, NO_ANSWER, Person};
use crate::raft::check_write;
use crate::stage::{LATENCY, SETTLING, Service, Stage, ms, play};

/// Ends a scene in which Alice has replaced a by b: Bob reads from a server that missed it.
fn check_read(stage: &Stage, bob: &Person, from: usize) {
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

        check_read(stage, bob, 2);
    });
}

/// Without a leader to order them, two Puts reach the servers in different orders.
#[test]
fn no_leader() {
    play(Service::Store, |stage, alice, bob| {
        for server in [0, 1] {
            stage.say_when(server, move |stage| {
                let store = Some(stage.store(server)).filter(|store| store != "nothing")?;
                Some(format!("S{server} accepts the Put that comes first: {store}"))
            });
        }

        let text = "Alice sends a Put that creates x = a to S0, S1 and S2, in this order";
        stage.note(alice.node(), text.to_owned());
        let of_alice = alice.start_put(&[0, 1, 2], "a", 0);
        labrt::sleep(LATENCY / 2);
        let of_bob = bob.start_put(&[1, 0, 2], "b", 0);
        bob.say("At the same time, Bob sends one that creates x = b to S1, S0 and S2");
        if stage.store(0) == "nothing" {
            stage.elect(0); // the correct servers execute nothing without a leader
        }

        let [to_alice, to_bob] = [of_alice, of_bob].map(|put| put.join().expect("it returns"));
        let [hers, his] =
            [&to_alice, &to_bob].map(|answer| if answer == "OK" { "OK" } else { "an error" });
        bob.say(format!("Alice is told {hers}, and Bob is told {his}"));
        let harm = "the servers disagree, and Alice and Bob both believe that they have created x";
        stage.harm_if(to_alice == "OK" && to_bob == "OK", harm);
    });
}

/// A leader that answers before it has replicated a Put loses it in a crash.
#[test]
fn execute_first() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        alice.put(0, "a", 0);
        stage.wait_until(SETTLING, || stage.store(2) == "x = a");

        stage.cut_off(0);
        let put = alice.start_put(&[0], "b", 1);
        stage.wait_until(ms(200), || put.is_finished());
        if put.is_finished() {
            let answer = put.join().expect("it has returned");
            alice.say(format!(
                "Alice puts x = b at S0, and is told {answer} before a follower has it"
            ));

            stage.show_logs();
            stage.crash(0);
            stage.elect(1);
            return check_write(stage, bob, 1, "Alice", "b");
        }
        stage.crash(0);
        stage.elect(1);
        let read = bob.read(1);
        let answer = put.join().expect("it times out");
        bob.say(format!("Bob reads {read}, but Alice gets {answer}, so nothing was promised"));
    });
}

/// A leader that is cut off does not know of its successor, so its own store may be out of date.
#[test]
fn stale_read() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        alice.put(0, "a", 0);

        stage.cut_off(0);
        stage.elect(1);
        alice.put(1, "b", 1);
        if stage.leads(0) {
            stage.say(0, "S0 has heard nothing of this, and still believes that it leads");
        }
        stage.show_logs();
        check_read(stage, bob, 0);
    });
}

/// After a change of leader, the index for which a caller waits may hold somebody else's command.
#[test]
fn reply_by_index() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(0);
        let put = alice.start_put(&[0, 1], "a", 0);
        alice.say("Alice sends S0 a Put of x = a, and waits for the result at index 1");

        // Otherwise `submit` would poll its server's term at the very moment of S1's heartbeat.
        labrt::sleep(ms(5));
        stage.elect(1);
        let to_bob = bob.put(1, "b", 0);
        stage.show_logs();

        let caller = alice.clone();
        let told = tester::spawn(move || {
            let answer = put.join().expect("it returns");
            caller.say(format!("S0 executes entry 1, which is Bob's. Alice is told {answer}"));
            answer
        });
        // S0 must learn in one message that it is deposed and what is committed.
        stage.reconnect_to_successor(0);
        let to_alice = told.join().expect("it returns");

        let harm = "Alice got the result of Bob's Put. Her own Put never happened";
        stage.harm_if(to_alice == "OK" && to_bob == "OK", harm);
    });
}

/// A deposed leader must end its callers' waits, because their index may never be filled.
#[test]
fn wait_forever() {
    play(Service::Store, |stage, alice, _| {
        stage.begin();
        stage.cut_off(0);

        // A clerk would give up on S0 after a second, so Alice calls the server herself.
        let caller = alice.clone();
        let end = alice.ends(&[0]).remove(0);
        let args = PutArgs { key: KEY.to_owned(), value: "a".to_owned(), version: Version::ZERO };
        let put = tester::spawn(move || {
            caller.call("put a", |_| {
                let reply = end.call_within::<Put>(ms(2000), &args).map_err(|_| Error::TimedOut)?;
                reply.outcome.map(|()| "OK".to_owned())
            })
        });
        alice.say("Alice sends S0 a Put of x = a, and waits for the result at index 1");

        stage.elect(1);
        stage.say_when(0, |stage| {
            let text = "S0 learns of term 2 and steps down. Nobody sends S1 a command for index 1";
            (!stage.leads(0)).then(|| text.to_owned())
        });
        stage.reconnect(0);
        stage.wait_until(SETTLING, || !stage.leads(0));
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
        stage.begin();
        stage.say_when(0, |stage| {
            let store = Some(stage.store_with_version(0)).filter(|store| store != "nothing")?;
            Some(format!("Alice's Put reaches S0, which stores {store}. The reply is lost"))
        });

        let put = alice.lose_reply(|| alice.start_put(&[0], "a", 0));
        alice.reconnect();
        let answer = put.join().expect("it returns");
        alice.say(format!("Her clerk retries, S0 rejects version 0, and Alice is told {answer}"));

        let read = bob.read(0);
        bob.say(format!("Bob reads {read}, the value for which Alice was told {answer}"));
        let harm = "ErrVersion promises that a Put had no effect, but Alice's has taken effect";
        stage.harm_if(answer == "ErrVersion" && read == "a", harm);
    });
}
