//! The scene of classic.bugs. It runs with and without the wrong design. `say` adds a sentence to
//! its story, and `harm_if` records whether a client suffered.

use kvapi::append::Clerk as _;
use kvraft::append::Clerk;

use crate::person::{KEY, Person};
use crate::stage::{Service, play};

fn clerk(person: &Person) -> Clerk {
    Clerk::new(person.ends(&[0])).expect("there is a server")
}

fn append(person: &Person, text: &str) -> String {
    person.call(&format!("append {text}"), |deadline| {
        clerk(person).append_until(deadline, KEY, text).map(|()| "OK".to_owned())
    })
}

/// A clerk retries after a lost reply, so a server that detects no duplicates appends twice.
#[test]
fn append_twice() {
    play(Service::Append, |stage, alice, bob| {
        stage.make_s0_leader();
        let caller = alice.clone();
        stage.say_when(0, |stage| {
            let text = "Alice appends a to x. S0 executes that, but the reply is lost";
            (stage.log(0).last_applied == 1).then(|| text.to_owned())
        });
        let first = alice.lose_reply(|| tester::spawn(move || append(&caller, "a")));
        bob.say(format!("Bob appends b, and is told {}", append(bob, "b")));

        // Now Alice's retry gets through.
        alice.reconnect();
        let answer = first.join().expect("it returns");
        let entries = stage.log(0).commit_index;
        alice.say(format!(
            "Alice's clerk retries, which adds entry {entries}. She is told {answer}"
        ));

        let read = bob.call("get", |deadline| clerk(bob).get_until(deadline, KEY));
        bob.say(format!("Bob gets x, and reads {read}"));
        stage.harm_if(read != "ab", "Alice made one call, but it was executed twice");
    });
}
