//! Scenes that follow each mistake in `../raft.bugs` until a client of the key/value store notices.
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

use crate::person::{Person, TIMEOUT};
use crate::stage::{LATENCY, SETTLING, STEP_PAUSE, Service, Stage, play};

/// Ends a scene in which `writer` was told OK for `value`: Bob reads from the new leader.
pub fn check_for_lost_write(stage: &Stage, bob: &Person, leader: usize, writer: &str, value: &str) {
    let read = bob.get(leader);
    let harm = format!("{writer} was told OK for {value}, but that write is lost: x is {read}");
    stage.harm_if(read != value, harm);
}

/// Ends a scene in which two stores may differ: Bob has read `first` from S2, and asks the `next`
/// leader.
fn check_for_diverged_stores(stage: &Stage, bob: &Person, first: &str, next: usize) {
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
        stage.shade(stage.node(2), Some("cut off from S0"));
        stage.say(2, "The link between S0 and S2 is broken");
        stage.elect(0);

        stage.restart(1);
        let vote = match stage.raft(1).voted_for() {
            Some(server) => format!("a vote for S{server}"),
            None => "no vote".to_owned(),
        };
        stage.say(1, format!("S1 crashes and restarts. Its disk says: term 1, {vote}"));

        // S2 has not heard of S0's election, so it campaigns in term 1 too.
        let leader = if stage.elect(2) { 2 } else { 0 };

        // Both Puts expect version 0, so at most one may succeed.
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
        stage.make_s0_leader();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);

        // The majority commits another entry at the same index.
        stage.elect(1);
        bob.put(1, "b", 0);
        stage.show_logs();

        stage.crash(1);
        stage.reconnect_and_say(0, "S0 is back, and sends S2 its entry as leader of term 1");
        stage.settle();
        let leader = stage.elect_either(0, 2);
        check_for_lost_write(stage, bob, leader, "Bob", "b");
    });
}

/// If a candidate with a shorter log can win, it erases the committed entry that it lacks.
#[test]
fn shorter_log() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        alice.put(0, "a", 0);

        // S2 misses the second write, and then times out first.
        stage.cut_off(2);
        alice.put(0, "b", 1);
        stage.show_logs();
        stage.crash_and_reconnect(0, 2);
        let leader = stage.elect_either(2, 1);
        check_for_lost_write(stage, bob, leader, "Alice", "b");
    });
}

/// If voters prefer the longer log to the later term, uncommitted entries beat a committed one.
#[test]
fn longest_log() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        alice.put_in_vain(0, "b", 1);

        // The majority commits a single entry, in a later term.
        stage.elect(1);
        bob.put(1, "c", 0);
        stage.show_logs();

        stage.crash_and_reconnect(1, 0);
        stage.wait_until_deposed(0);
        let leader = stage.elect_either(0, 2);
        check_for_lost_write(stage, bob, leader, "Bob", "c");
    });
}

/// Figure 8 of the paper: an entry of an earlier term can be overwritten even if a majority has it,
/// so a leader must not commit it by counting replicas.
#[test]
fn figure_8() {
    play(Service::Store, |stage, alice, bob| {
        // S0 and S2 each log an entry 1 that nobody else has.
        stage.make_s0_leader();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        stage.elect(2);
        stage.cut_off(2);
        bob.put_in_vain(2, "b", 0);

        // S0 leads again, and copies its old entry to a majority.
        stage.reconnect(0);
        stage.wait_until_deposed(0);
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
        stage.wait_until_deposed(2);
        stage.elect(2);
        let first = bob.get(2);
        check_for_diverged_stores(stage, bob, &first, 1);
    });
}

/// If a follower does not compare the previous entry, it keeps and executes one that conflicts.
#[test]
fn no_consistency_check() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.cut_off(0);
        alice.put_in_vain(0, "a", 0);
        stage.elect(1);
        bob.put(1, "b", 0);

        // This leader begins by assuming that every follower has entry 1.
        stage.replace_leader(1, 2);
        stage.say_when(0, |stage| {
            // Only a heartbeat that S0 accepts can raise its commit index.
            let verb = if stage.log(0).commit_index > 0 { "accepts" } else { "rejects" };
            let heartbeat = "a heartbeat that follows entry 1 of term 2";
            (!stage.leads(0)).then(|| format!("S0 {verb} {heartbeat}. Its own is of term 1"))
        });
        stage.say_when(0, |stage| {
            let text = || format!("S0 executes its own entry 1, and stores {}", stage.store(0));
            (stage.log(0).last_applied > 0).then(text)
        });

        // S0 returns with its conflicting entry. It can send no requests until it has stepped down.
        stage.reconnect_to_successor(0);
        stage.wait_until_deposed(0);
        stage.repair_link(0, 1);
        stage.repair_link(0, 2);
        labrt::sleep(STEP_PAUSE);

        // Bob's Get is entry 2, so when S0 has applied that, it has executed some entry 1.
        let first = bob.get(2);
        stage.wait_until(SETTLING, || stage.log(0).last_applied == 2);
        stage.show_logs();
        check_for_diverged_stores(stage, bob, &first, 0);
    });
}

/// If a follower truncates its log without a conflict, a delayed request removes a committed entry.
#[test]
fn always_truncate() {
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        let earliest_arrival = stage.delay_requests(0, 1, || {
            alice.put(0, "a", 0);
        });
        // S0 sends the entry only when Alice's request has reached it.
        let arrival = earliest_arrival + LATENCY;
        stage.wait_until(SETTLING, || !stage.log(1).entries.is_empty());
        stage.say(1, "The AppendEntries with entry 1 for S1 is delayed, so S0 has sent it again");

        // Entry 2 is committed with S1 as the only follower that has it.
        stage.cut_off(2);
        alice.put(0, "b", 1);

        labrt::sleep_until(arrival);
        stage.say(1, "The delayed AppendEntries, which has only entry 1, reaches S1");
        stage.show_logs();
        stage.crash_and_reconnect(0, 2);
        let leader = stage.elect_either(2, 1);
        check_for_lost_write(stage, bob, leader, "Alice", "b");
    });
}

/// If a leader backs up one entry at a time, it stalls when it needs a follower that is far behind.
#[test]
fn slow_back_up() {
    const PUTS: u64 = 12;
    play(Service::Store, |stage, alice, bob| {
        stage.make_s0_leader();
        stage.cut_off(2);
        for version in 0..PUTS {
            alice.put_silently(&alice.clerk(0), "a", version, TIMEOUT);
        }
        alice.say(format!("Alice makes {PUTS} Puts, which only S0 and S1 store"));

        // From now on, nothing is committed without S2.
        stage.crash_and_reconnect(0, 2);
        stage.elect(1);
        let began = labrt::now();
        bob.get_silently(1);
        let waited = began.elapsed();
        bob.say(format!(
            "Bob gets x from S1, and waits {} ms for S2 to catch up",
            waited.as_millis()
        ));

        let harm =
            "the service stands still for at least a round trip for each entry that S2 lacks";
        let round_trip = 2 * LATENCY;
        stage.harm_if(waited >= round_trip * PUTS as u32, harm);
    });
}
