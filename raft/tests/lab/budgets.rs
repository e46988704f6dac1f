//! Limits for a healthy group: elections, RPCs and bytes.

use std::time::Duration;

use tester::lab_test;

use crate::harness::{Fixture, ms};
use crate::servers::Cmd;

/// A command of about a thousand bytes.
fn large() -> Cmd {
    Cmd::Text(tester::randstring(1000))
}

/// The maximum number of requests to one peer in an idle second, as in `count_3b`.
const IDLE_RPCS: u64 = 20;
/// The maximum size in bytes of a heartbeat without entries, together with its reply. Ours need
/// less than a hundred bytes.
pub const IDLE_BYTES: u64 = 500;

/// Nothing fails, and there are no proposals. The leader stays the same and sends only heartbeats.
/// Catches: heartbeats that do not restart the election timer, heartbeats that contain the log
/// again.
#[test]
fn a_quiet_minute_costs_heartbeats_only() {
    lab_test!(|| {
        let f = Fixture::new("Test: a quiet minute", 5, true);
        for _ in 0..20 {
            f.one(&large(), 5, true);
        }
        f.leader();
        let seconds = if labrt::is_simulated() { 60 } else { 5 };
        let before = (f.term(), f.cluster.rpc_total(), f.cluster.bytes_total());
        labrt::sleep(Duration::from_secs(seconds));
        let after = (f.term(), f.cluster.rpc_total(), f.cluster.bytes_total());
        // On a real machine, a follower may miss a heartbeat.
        let elections = after.0 - before.0;
        assert!(elections <= 1, "{elections} elections in {seconds} quiet seconds");
        let (rpcs, most) = (after.1 - before.1, seconds * IDLE_RPCS * 4);
        assert!(rpcs <= most, "too many RPCs ({rpcs}) in {seconds} quiet seconds, at most {most}");
        let (bytes, most) = (after.2 - before.2, rpcs * IDLE_BYTES);
        assert!(bytes <= most, "too many bytes ({bytes}) for {rpcs} idle RPCs, at most {most}");
        f.finish();
    });
}

/// Many commands arrive at once. Catches: a leader that sends all unanswered entries again with
/// every command, so that the cost grows with the square of the number of commands.
#[test]
fn a_burst_is_not_sent_again_and_again() {
    const BURST: u64 = 200;
    lab_test!(|| {
        let f = Fixture::new("Test: a burst of commands", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        let (bytes, rpcs) = (f.cluster.bytes_total(), f.cluster.rpc_total());
        let (mut last, mut sent) = (0, 0);
        for _ in 0..BURST {
            let Some((index, _)) = f.start(leader, &large()) else { break };
            last = index;
            sent += 1000;
        }
        f.wait(last, 3, None);
        let used = f.cluster.bytes_total() - bytes;
        let most = 2 * 5 * sent + 100_000;
        assert!(used <= most, "too many bytes ({used}) for a burst of {sent}, at most {most}");
        let (used, most) = (f.cluster.rpc_total() - rpcs, 2 * (2 * BURST + 100));
        assert!(used <= most, "too many RPCs ({used}) for a burst of {BURST}, at most {most}");
        f.finish();
    });
}

/// A follower missed a thousand commands. Catches: a leader that goes back entry by entry, or that
/// sends the whole log in each attempt.
#[test]
fn a_follower_that_lags_costs_what_it_lacks() {
    lab_test!(|| {
        let f = Fixture::new("Test: a follower that lags", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        f.cut(leader + 1);
        let mut last = 0;
        for _ in 0..100 {
            for _ in 0..10 {
                let Some((index, _)) = f.start(leader, &Cmd::Text(tester::randstring(100))) else {
                    break;
                };
                last = index;
            }
            labrt::sleep(ms(10));
        }
        f.wait(last, 2, None);
        let (bytes, rpcs) = (f.cluster.bytes_total(), f.cluster.rpc_total());
        let began = labrt::now();
        f.join(leader + 1);
        f.wait(last, 3, None);
        let seconds = began.elapsed().as_secs() + 1;
        // A binary search for the last matching entry takes ten attempts, and each may send the
        // whole log.
        let (used, most) = (f.cluster.bytes_total() - bytes, 12 * 100 * last + 100_000);
        assert!(
            used <= most,
            "too many bytes ({used}) to catch up, at most {most}\nhint: does the leader go back \
             one entry at a time, and send the whole log each time (end of §5.3)?"
        );
        let (used, most) = (f.cluster.rpc_total() - rpcs, 100 + 2 * IDLE_RPCS * seconds);
        assert!(used <= most, "too many RPCs ({used}) to catch up, at most {most}");
        f.finish();
    });
}

/// Commands are proposed one after the other. The leader must send each one immediately, so it is
/// committed long before the next heartbeat. Lab 4B needs this speed. Catches: entries that wait
/// for the next heartbeat.
#[test]
fn commands_do_not_wait_for_heartbeats_3b() {
    const COMMANDS: u32 = 20;
    lab_test!(|| {
        let f = Fixture::new("Test (3B): commands one after the other", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        let mut each = Duration::ZERO;
        for _ in 0..COMMANDS {
            labrt::sleep(ms(15)); // until no request is in flight
            let began = labrt::now();
            let Some((index, _)) = f.start(leader, &Cmd::Int(2)) else { break };
            f.soon(|| f.peers.committed(index).0 > 0);
            each += began.elapsed() / COMMANDS;
        }
        assert!(
            each <= ms(33),
            "a command took {} ms, at most 33 are allowed\nhint: does it wait for the next \
             heartbeat?",
            each.as_millis()
        );
        f.finish();
    });
}

/// A server is down, and each call to it fails soon. The leader goes on with heartbeats. Catches:
/// calls that are repeated without end, so that their number grows with each heartbeat.
#[test]
fn a_server_that_is_down_costs_heartbeats_only_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): the cost of a server that is down", 3, true);
        f.cluster.set_long_delays(false);
        f.one(&Cmd::Int(1), 3, true);
        f.down(f.leader() + 1);
        f.one(&Cmd::Int(2), 2, true);
        labrt::sleep(ms(5000));
        let before = f.cluster.rpc_total();
        labrt::sleep(ms(2000));
        let (rpcs, most) = (f.cluster.rpc_total() - before, 2 * 2 * 2 * IDLE_RPCS);
        assert!(
            rpcs <= most,
            "too many RPCs ({rpcs}) in two idle seconds while a server is down, at most {most}"
        );
        f.finish();
    });
}

/// A command is proposed while the previous one is in flight. The leader must send the new command
/// no later than when it gets the reply for the previous one. Catches: commands that wait for the
/// next heartbeat in this situation.
#[test]
fn commands_that_follow_closely_do_not_wait_for_heartbeats() {
    const PAIRS: u32 = 20;
    lab_test!(|| {
        let f = Fixture::new("Test: commands that follow closely", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        f.cluster.network().set_latency(ms(2)..=ms(2));
        let began = labrt::now();
        for _ in 0..PAIRS {
            let _ = f.start(leader, &Cmd::Int(2));
            labrt::sleep(ms(1));
            let Some((index, _)) = f.start(leader, &Cmd::Int(3)) else { break };
            f.soon(|| f.peers.committed(index).0 > 0);
        }
        let each = (began.elapsed() / PAIRS).as_millis();
        assert!(
            each <= 50,
            "a command that comes while another one is on its way takes {each} ms, at most 50 are \
             allowed\nhint: does it wait for the next heartbeat?"
        );
        f.finish();
    });
}

/// Commands arrive continuously, and a reply takes longer than the heartbeat interval. The number
/// of requests must not grow. Catches: a leader that follows each reply with a new request, so that
/// each heartbeat starts another endless chain of them.
#[test]
fn a_steady_stream_on_slow_links_costs_steadily() {
    lab_test!(|| {
        let f = Fixture::new("Test: a steady stream on slow links", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        f.cluster.network().set_latency(ms(60)..=ms(60));
        let second = || {
            let before = f.cluster.rpc_total();
            for _ in 0..20 {
                let _ = f.start(leader, &Cmd::Int(2));
                labrt::sleep(ms(50));
            }
            f.cluster.rpc_total() - before
        };
        let [first, .., last] = [(); 5].map(|()| second());
        let most = 2 * 2 * (20 + IDLE_RPCS);
        assert!(
            last <= most,
            "too many RPCs ({last}, at first {first}) for 20 commands a second, at most {most}\n\
             hint: does each answer start a request, although a later one is on its way?"
        );
        f.finish();
    });
}

/// Commands that are larger than any usual message must be replicated too, even to a server that
/// reconnects later. Catches: a limit on the size of a request that is too small for a single
/// entry.
#[test]
fn large_commands_are_replicated() {
    lab_test!(|| {
        let f = Fixture::new("Test: large commands", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        f.cut(leader + 1);
        for bytes in [40_000, 40_000, 300_000] {
            let Some((index, term)) = f.start(leader, &Cmd::Text("x".repeat(bytes))) else { break };
            assert!(
                f.soon(|| f.peers.committed(index).0 > 0 || !f.all_in_term(term)).is_some(),
                "a command of {bytes} bytes is not committed\n\
                 hint: does a request carry at least one entry, however large?"
            );
        }
        f.join(leader + 1);
        f.one(&Cmd::Int(2), 3, true);
        f.finish();
    });
}

/// On a slow link, heartbeats are sent while the only command is still in flight. No further
/// command follows, and all servers must apply it. Catches: a leader that tells followers its
/// commit index only in requests that carry entries.
#[test]
fn a_last_command_on_slow_links_is_applied_everywhere() {
    lab_test!(|| {
        let f = Fixture::new("Test: a last command on slow links", 3, true);
        f.one(&Cmd::Int(1), 3, true);
        let leader = f.leader();
        for latency in [30, 60, 90] {
            f.cluster.network().set_latency(ms(latency)..=ms(latency));
            labrt::sleep(ms(500));
            let command = Cmd::Int(latency);
            let Some((index, term)) = f.start(leader, &command) else { break };
            labrt::sleep(ms(1000));
            assert!(
                f.peers.committed(index).0 == 3 || !f.all_in_term(term),
                "not all servers have applied entry {index} after a quiet second: {}",
                f.progress(index, Some(&command.encode()))
            );
        }
        f.finish();
    });
}
