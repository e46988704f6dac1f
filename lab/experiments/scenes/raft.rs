//! The scenes of raft.bugs. They follow each mistake in Raft until a client of the store notices.
//!
//! Each scene runs with and without a wrong design, and `harm_if` records whether a client
//! suffered. `say` adds a sentence to its story. `alice.put(1, "a", 0)` asks server 1 to set the
//! key `x` to `a`, provided that it has version 0.

use crate::person::{Person, TIMEOUT};
use crate::stage::{LATENCY, SETTLING, Service, Stage, ms, play};

/// Ends a scene in which `writer` was told OK for `value`: Bob reads from the new leader.
pub fn check_write(stage: &Stage, bob: &Person, leader: usize, writer: &str, value: &str) {
    let read = bob.get(leader);
    let harm = format!("{writer} was told OK for {value}, but that write is lost: x is {read}");
    stage.harm_if(read != value, harm);
}

/// Ends a scene in which two stores may differ: Bob has read `first` from S2, and asks the `next`
/// leader.
fn check_stores(stage: &Stage, bob: &Person, first: &str, next: usize) {
    stage.replace_leader(2, next);
    let second = bob.get(next);
    let harm = format!("the stores differ for good: Bob reads {first} and then {second}");
    stage.harm_if(first != second, harm + ", although nobody has written in between");
}

/// If S1 forgets its vote in a restart, it can elect a second leader in the same term.
#[test]
fn forgotten_vote() {
    play(Service::Store, |stage, alice, bob| {
        stage.drop_requests(0, 2);
        stage.drop_requests(2, 0);
        stage.shade(stage.address(2).to_string(), Some("cut off from S0"));
        stage.say(2, "The link between S0 and S2 is broken");
        stage.elect(0);

        stage.restart(1);
        let vote = stage
            .raft(1)
            .voted_for()
            .map_or("no vote".to_owned(), |server| format!("a vote for S{server}"));
        stage.say(1, format!("S1 crashes and restarts. Its disk says: term 1, {vote}"));
        let leader = if stage.elect(2) { 2 } else { 0 };

        let answers = [alice.put(0, "a", 0), bob.put(leader, "b", 0)];
        stage.show_logs();
        let harm = "term 1 has two leaders, so Alice and Bob both believe that they have created x";
        stage.harm_if(answers == ["OK", "OK"], harm);
    });
}

/// If a follower obeys the leader of an older term, it overwrites a committed entry.
#[test]
fn lower_term() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);

        // The majority commits another entry at the same index.
        stage.elect(1);
        bob.put(1, "b", 0);
        stage.show_logs();

        stage.crash(1);
        stage.reconnect_and_say(0, "S0 is back, and sends S2 its entry as leader of term 1");
        stage.settle();
        check_write(stage, bob, stage.elect_either(0, 2), "Bob", "b");
    });
}

/// If a candidate with a shorter log can win, it erases the committed entry that it lacks.
#[test]
fn shorter_log() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        alice.put(0, "a", 0);

        // S2 misses the second write, and then times out first.
        stage.cut_off(2);
        alice.put(0, "b", 1);
        stage.show_logs();
        stage.crash_and_reconnect(0, 2);
        check_write(stage, bob, stage.elect_either(2, 1), "Alice", "b");
    });
}

/// If voters prefer the longer log to the later term, uncommitted entries beat a committed one.
#[test]
fn longest_log() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        alice.put_in_vain(0, "b", 1);

        // The majority commits a single entry, in a later term.
        stage.elect(1);
        bob.put(1, "c", 0);
        stage.show_logs();

        stage.crash_and_reconnect(1, 0);
        stage.wait_until(SETTLING, || !stage.leads(0));
        check_write(stage, bob, stage.elect_either(0, 2), "Bob", "c");
    });
}

/// Figure 8 of the paper: an entry of an earlier term can be overwritten even if a majority has it,
/// so a leader must not commit it by counting replicas.
#[test]
fn figure_8() {
    play(Service::Store, |stage, alice, bob| {
        // S0 and S2 each log an entry 1 that nobody else has.
        stage.begin();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        stage.elect(2);
        stage.cut_off(2);
        bob.put_in_vain(2, "b", 0);

        // S0 leads again, and copies its old entry to a majority.
        stage.reconnect(0);
        stage.wait_until(SETTLING, || !stage.leads(0));
        stage.say_when(0, |stage| {
            let text = "S0 has copied entry 1, of term 1, to S1 and commits it";
            (stage.leads(0) && stage.log(0).commit_index == 1).then(|| text.to_owned())
        });
        stage.say_when(1, |stage| {
            let text = || format!("S1 executes entry 1, and stores {}", stage.store(1));
            (stage.log(1).last_applied == 1).then(text)
        });
        stage.elect(0);
        stage.settle();
        stage.show_logs();

        // S2 can still win, because its entry has the later term.
        stage.crash_and_reconnect(0, 2);
        stage.wait_until(SETTLING, || !stage.leads(2));
        stage.elect(2);
        check_stores(stage, bob, &bob.get(2), 1);
    });
}

/// If a follower does not compare the previous entry, it keeps and executes one that conflicts.
#[test]
fn no_consistency_check() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        stage.elect(1);
        bob.put(1, "b", 0);

        // This leader begins by assuming that every follower has entry 1.
        stage.replace_leader(1, 2);
        stage.say_when(0, |stage| {
            let text =
                "S0 accepts a heartbeat that follows entry 1 of term 2. Its own is of term 1";
            (!stage.leads(0)).then(|| text.to_owned())
        });
        stage.say_when(0, |stage| {
            let text = || format!("S0 executes its own entry 1, and stores {}", stage.store(0));
            (stage.log(0).last_applied > 0).then(text)
        });

        stage.reconnect_to_successor(0);
        stage.wait_until(SETTLING, || !stage.leads(0));
        stage.repair_link(0, 1);
        stage.repair_link(0, 2);
        labrt::sleep(ms(60));

        let first = bob.get(2);
        stage.wait_until(SETTLING, || stage.log(0).last_applied == 2);
        stage.show_logs();
        check_stores(stage, bob, &first, 0);
    });
}

/// If a follower truncates its log without a conflict, a delayed request removes a committed entry.
#[test]
fn always_truncate() {
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        // S0 sends the entry when Alice's request has reached it.
        let arrival = stage.delay_requests(0, 1, || drop(alice.put(0, "a", 0))) + LATENCY;
        stage.wait_until(SETTLING, || !stage.log(1).entries.is_empty());
        stage.say(1, "The AppendEntries with entry 1 for S1 is delayed, so S0 has sent it again");

        // Entry 2 is committed with S1 as the only follower that has it.
        stage.cut_off(2);
        alice.put(0, "b", 1);

        labrt::sleep_until(arrival);
        stage.say(1, "The delayed AppendEntries, which has only entry 1, reaches S1");
        stage.show_logs();
        stage.crash_and_reconnect(0, 2);
        check_write(stage, bob, stage.elect_either(2, 1), "Alice", "b");
    });
}

/// If a leader backs up one entry at a time, it stalls when it needs a follower that is far behind.
#[test]
fn slow_back_up() {
    const PUTS: u64 = 12;
    play(Service::Store, |stage, alice, bob| {
        stage.begin();
        stage.cut_off(2);
        for version in 0..PUTS {
            alice.put_with(&alice.clerk(0), "a", version, TIMEOUT);
        }
        alice.say(format!("Alice makes {PUTS} Puts, which only S0 and S1 store"));

        // From now on, nothing is committed without S2.
        stage.crash_and_reconnect(0, 2);
        stage.elect(1);
        let began = labrt::now();
        bob.read(1);
        let waited = began.elapsed();
        bob.say(format!(
            "Bob gets x from S1, and waits {} ms for S2 to catch up",
            waited.as_millis()
        ));

        let harm =
            "the service stands still for at least a round trip for each entry that S2 lacks";
        stage.harm_if(waited >= 2 * LATENCY * PUTS as u32, harm);
    });
}
