//! Limits for a healthy group: elections, RPCs and bytes.
//!
//! A Raft can be correct and still too slow or too wasteful for labs 4 and 5. Each test here runs
//! one workload, and compares its cost with a limit that leaves room for different designs.
//!
//! Server numbers wrap around, so `leader + 1` is always another server. `commit(command, n)` fails
//! the test unless `n` servers apply the command, whereas `propose` only hands it to one server.

use std::time::Duration;

use tester::lab_test;

use crate::harness::{Fixture, Proposal, holds_within, ms, secs, wait_up_to};
use crate::servers::Cmd;

/// The maximum number of requests to one peer in an idle second, as in `count_3b`.
const IDLE_RPCS: u64 = 20;
/// The maximum size in bytes of a heartbeat without entries, together with its reply. Ours need
/// less than a hundred bytes.
pub const IDLE_BYTES: u64 = 500;
/// An allowance for heartbeats and message headers, in tests that count the bytes of commands.
const OVERHEAD_BYTES: u64 = 100_000;

/// The followers in a group of three, which all tests but the first use.
const FOLLOWERS: u64 = 2;

const LARGE_COMMAND_BYTES: u64 = 1000;

/// A command that is much larger than the other fields of a request.
fn large_command() -> Cmd {
    Cmd::Text(tester::randstring(LARGE_COMMAND_BYTES as usize))
}

/// What the network has carried.
struct Traffic {
    rpcs: u64,
    bytes: u64,
}

impl Traffic {
    /// The traffic since the start of the test.
    fn total(fixture: &Fixture) -> Traffic {
        Traffic { rpcs: fixture.cluster.rpc_total(), bytes: fixture.cluster.bytes_total() }
    }

    /// The traffic since an earlier total.
    fn since(fixture: &Fixture, earlier: &Traffic) -> Traffic {
        let total = Traffic::total(fixture);
        Traffic { rpcs: total.rpcs - earlier.rpcs, bytes: total.bytes - earlier.bytes }
    }
}

/// Nothing fails, and there are no proposals. The leader stays the same and sends only heartbeats.
///
/// Catches: heartbeats that do not restart the election timer, heartbeats that contain the log
/// again.
#[test]
fn a_quiet_minute_costs_heartbeats_only() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a quiet minute", 5);
        for _ in 0..20 {
            fixture.commit(&large_command(), 5);
        }
        fixture.expect_leader();

        let seconds = if labrt::is_simulated() { 60 } else { 5 };
        let term_before = fixture.term();
        let before = Traffic::total(&fixture);
        labrt::sleep(Duration::from_secs(seconds));
        let elections = fixture.term() - term_before;
        let Traffic { rpcs, bytes } = Traffic::since(&fixture, &before);

        // On a real machine, a follower may miss a heartbeat.
        assert!(elections <= 1, "{elections} elections in {seconds} quiet seconds");
        let followers = 4;
        let limit = seconds * IDLE_RPCS * followers;
        assert!(
            rpcs <= limit,
            "too many RPCs ({rpcs}) in {seconds} quiet seconds, at most {limit}"
        );
        let limit = rpcs * IDLE_BYTES;
        assert!(bytes <= limit, "too many bytes ({bytes}) for {rpcs} idle RPCs, at most {limit}");
        fixture.finish();
    });
}

/// Many commands arrive at once.
///
/// Catches: a leader that sends all unanswered entries again with every command, so that the cost
/// grows with the square of the number of commands.
#[test]
fn a_burst_is_not_sent_again_and_again() {
    const BURST: u64 = 200;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a burst of commands", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();

        let before = Traffic::total(&fixture);
        let mut last_index = 0;
        let mut sent_bytes = 0;
        for _ in 0..BURST {
            let Some(Proposal { index, .. }) = fixture.propose(leader, &large_command()) else {
                break;
            };
            last_index = index;
            sent_bytes += LARGE_COMMAND_BYTES;
        }
        fixture.wait_until_applied(last_index, 3);

        // Each of the two followers may get every command five times.
        let Traffic { rpcs, bytes } = Traffic::since(&fixture, &before);
        let limit = FOLLOWERS * 5 * sent_bytes + OVERHEAD_BYTES;
        assert!(
            bytes <= limit,
            "too many bytes ({bytes}) for a burst of {sent_bytes}, at most {limit}"
        );

        // Each may get two requests for every command, and a hundred heartbeats.
        let limit = FOLLOWERS * (2 * BURST + 100);
        assert!(rpcs <= limit, "too many RPCs ({rpcs}) for a burst of {BURST}, at most {limit}");
        fixture.finish();
    });
}

/// A follower missed a thousand commands.
///
/// Catches: a leader that goes back entry by entry, or that sends the whole log in each attempt.
#[test]
fn a_follower_that_lags_costs_what_it_lacks() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a follower that lags", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();

        // The follower misses a hundred batches of ten commands, with 100 bytes in each command.
        fixture.disconnect(leader + 1);
        let mut last_index = 0;
        for _ in 0..100 {
            for _ in 0..10 {
                let Some(Proposal { index, .. }) =
                    fixture.propose(leader, &Cmd::Text(tester::randstring(100)))
                else {
                    break;
                };
                last_index = index;
            }
            labrt::sleep(ms(10));
        }
        fixture.wait_until_applied(last_index, 2);

        let before = Traffic::total(&fixture);
        let started_at = labrt::now();
        fixture.reconnect(leader + 1);
        fixture.wait_until_applied(last_index, 3);
        let seconds = started_at.elapsed().as_secs() + 1;
        let Traffic { rpcs, bytes } = Traffic::since(&fixture, &before);

        // A binary search for the last matching entry takes ten attempts, and each may send the
        // whole log.
        let log_bytes = 100 * last_index;
        let limit = 12 * log_bytes + OVERHEAD_BYTES;
        assert!(
            bytes <= limit,
            "too many bytes ({bytes}) to catch up, at most {limit}\n\
             hint: does the leader go back one entry at a time, and send the whole log each time \
             (end of §5.3)?"
        );

        // The repair may take a hundred requests, besides the heartbeats to both followers.
        let limit = 100 + FOLLOWERS * IDLE_RPCS * seconds;
        assert!(rpcs <= limit, "too many RPCs ({rpcs}) to catch up, at most {limit}");
        fixture.finish();
    });
}

/// Commands are proposed one after the other. The leader must send each one immediately, so it is
/// committed long before the next heartbeat. Lab 4B needs this speed.
///
/// Catches: entries that wait for the next heartbeat.
#[test]
fn commands_do_not_wait_for_heartbeats_3b() {
    const COMMANDS: u32 = 20;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): commands one after the other", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();

        let mut average = Duration::ZERO;
        for _ in 0..COMMANDS {
            labrt::sleep(ms(15)); // until no request is in flight
            let started_at = labrt::now();
            let Some(Proposal { index, .. }) = fixture.propose(leader, &Cmd::Int(2)) else { break };
            wait_up_to(secs(1), || fixture.count_applied(index) > 0);
            average += started_at.elapsed() / COMMANDS;
        }

        // Lab 4B demands three commands in each heartbeat interval of 100 ms.
        assert!(
            average <= ms(33),
            "a command took {} ms, at most 33 are allowed\n\
             hint: does it wait for the next heartbeat?",
            average.as_millis()
        );
        fixture.finish();
    });
}

/// A server is down, and each call to it fails soon. The leader goes on with heartbeats.
///
/// Catches: calls that are repeated without end, so that their number grows with each heartbeat.
#[test]
fn a_server_that_is_down_costs_heartbeats_only_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): the cost of a server that is down", 3);
        fixture.fail_lost_calls_quickly();
        fixture.commit(&Cmd::Int(1), 3);
        fixture.shut_down(fixture.leader() + 1);
        fixture.commit(&Cmd::Int(2), 2);

        // Give retries time to pile up.
        labrt::sleep(secs(5));

        let seconds = 2;
        let before = fixture.cluster.rpc_total();
        labrt::sleep(secs(seconds));
        let rpcs = fixture.cluster.rpc_total() - before;

        // Allow twice as many as in a healthy group, which leaves room for some retries.
        let healthy_limit = FOLLOWERS * IDLE_RPCS * seconds;
        let limit = 2 * healthy_limit;
        assert!(
            rpcs <= limit,
            "too many RPCs ({rpcs}) in two idle seconds while a server is down, at most \
             {limit}\nhint: is a failed call repeated, although the next heartbeat makes a new one?"
        );
        fixture.finish();
    });
}

/// A command is proposed while the previous one is in flight. The leader must send the new command
/// no later than when it gets the reply for the previous one.
///
/// Catches: commands that wait for the next heartbeat in this situation.
#[test]
fn commands_that_follow_closely_do_not_wait_for_heartbeats() {
    const PAIRS: u32 = 20;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: commands that follow closely", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();

        // A round trip takes 4 ms, so the second command of a pair finds the first one in flight.
        fixture.set_latency(ms(2));
        let started_at = labrt::now();
        for _ in 0..PAIRS {
            fixture.propose(leader, &Cmd::Int(2));
            labrt::sleep(ms(1));
            let Some(Proposal { index, .. }) = fixture.propose(leader, &Cmd::Int(3)) else { break };
            wait_up_to(secs(1), || fixture.count_applied(index) > 0);
        }

        // The limit is half a heartbeat interval.
        let average = (started_at.elapsed() / PAIRS).as_millis();
        assert!(
            average <= 50,
            "a command that comes while another one is on its way takes {average} ms, at most 50 \
             are allowed\n\
             hint: does it wait for the next heartbeat?"
        );
        fixture.finish();
    });
}

/// Commands arrive continuously, and a reply takes longer than the heartbeat interval. The number
/// of requests must not grow.
///
/// Catches: a leader that follows each reply with a new request, so that each heartbeat starts
/// another endless chain of them.
#[test]
fn a_steady_stream_on_slow_links_costs_steadily() {
    const COMMANDS_PER_SECOND: u64 = 20;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a steady stream on slow links", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();
        fixture.set_latency(ms(60));

        let count_rpcs_for_a_second = || {
            let before = fixture.cluster.rpc_total();
            for _ in 0..COMMANDS_PER_SECOND {
                fixture.propose(leader, &Cmd::Int(2));
                labrt::sleep(ms(1000 / COMMANDS_PER_SECOND));
            }
            fixture.cluster.rpc_total() - before
        };
        let rpcs_per_second: [u64; 5] = std::array::from_fn(|_| count_rpcs_for_a_second());
        let [first, .., last] = rpcs_per_second;

        // Each of the two followers may get two requests for every command and every heartbeat.
        let limit = FOLLOWERS * 2 * (COMMANDS_PER_SECOND + IDLE_RPCS);
        assert!(
            last <= limit,
            "too many RPCs ({last}, at first {first}) for 20 commands a second, at most {limit}\n\
             hint: does each answer start a request, although a later one is on its way?"
        );
        fixture.finish();
    });
}

/// Commands that are larger than any usual message must be replicated too, even to a server that
/// reconnects later.
///
/// Catches: a limit on the size of a request that is too small for a single entry.
#[test]
fn large_commands_are_replicated() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: large commands", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();

        fixture.disconnect(leader + 1);
        for bytes in [40_000, 40_000, 300_000] {
            let Some(Proposal { index, term }) =
                fixture.propose(leader, &Cmd::Text("x".repeat(bytes)))
            else {
                break;
            };
            // An election may lose the command, which is not this test's concern.
            let is_decided = || fixture.count_applied(index) > 0 || !fixture.all_in_term(term);
            assert!(
                holds_within(secs(1), is_decided),
                "a command of {bytes} bytes is not committed\n\
                 hint: does a request carry at least one entry, however large?"
            );
        }

        // The follower needs all three commands, which may not fit into one request.
        fixture.reconnect(leader + 1);
        fixture.commit(&Cmd::Int(2), 3);
        fixture.finish();
    });
}

/// On a slow link, heartbeats are sent while the only command is still in flight. No further
/// command follows, and all servers must apply it.
///
/// Catches: a leader that tells followers its commit index only in requests that carry entries.
#[test]
fn a_last_command_on_slow_links_is_applied_everywhere() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a last command on slow links", 3);
        fixture.commit(&Cmd::Int(1), 3);
        let leader = fixture.leader();
        for latency in [30, 60, 90] {
            fixture.set_latency(ms(latency));
            labrt::sleep(ms(500));

            let command = Cmd::Int(latency);
            let Some(Proposal { index, term }) = fixture.propose(leader, &command) else { break };
            labrt::sleep(secs(1));
            assert!(
                fixture.count_applied(index) == 3 || !fixture.all_in_term(term),
                "not all servers have applied entry {index} after a quiet second: {}",
                fixture.describe_progress(index, Some(&command.encode()))
            );
        }
        fixture.finish();
    });
}
