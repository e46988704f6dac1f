//! Parts 3B to 3D: commands arrive much faster than heartbeats, and then not at all.
//!
//! Most other tests propose one command at a time, and follow each fault with a new command. That
//! hides a Raft that needs a pause, a further command, or the end of a blocked call. Here nothing
//! is proposed twice, lost calls block for up to 7 s, and the [deadlines](super::deadlines) apply.
//!
//! A scenario returns `None` if there is an unplanned election, which is not a failure.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::{self, Pauses};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::verdicts::require_simulator;
use tester::{TestOptions, lab_test};

use super::deadlines::{
    Accepted, DELIVERY_TIME, Leadership, expect_delivery, expect_heartbeat, missed_deadline,
};
use super::evidence::ServerEvidence;
use super::{STALL, play_scenario, replace_leader, restart_once};
use crate::harness::{
    Fixture, SLOW_CLOCK, heartbeats, ms, random_command, secs, third_server, wait_up_to,
};

/// The time between two commands of a stream, as the guide states.
const COMMAND_INTERVAL: Duration = ms(3);

/// Nothing fails during a stream that lasts longer than the time that a command may take. A round
/// trip is longer than the time between two commands, so the log grows during every call.
///
/// Catches: a `propose` that postpones the next request, a leader that commits only when a follower
/// has its whole log, and one that commits or delivers a single entry at a time.
#[test]
fn a_group_keeps_pace_with_a_stream_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("propose at a steady pace");
        let fixture = Fixture::reliable("Test (3B): a steady stream of commands", 3);
        fixture.set_latency(ms(labrt::random_range(3..=5)));
        play_scenario(&fixture, propose_a_long_stream);
        fixture.finish();
    });
}

/// The same with one follower away, so that the leader's own log counts, which is always ahead.
///
/// Catches: a leader that commits an index only if a majority of the logs end exactly there.
#[test]
fn a_majority_keeps_pace_with_a_stream_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("propose at a steady pace");
        let fixture = Fixture::reliable("Test (3B): a steady stream for two of three servers", 3);
        fixture.fail_lost_calls_quickly();
        fixture.set_latency(ms(labrt::random_range(3..=5)));
        fixture.commit_on_all();

        fixture.disconnect(fixture.next_server(fixture.leader()));
        let _ = propose_a_long_stream(&fixture);
        fixture.finish();
    });
}

/// Checks after each command that the leader is in office, and that no earlier command is overdue.
fn propose_a_long_stream(fixture: &Fixture) -> Option<()> {
    let leadership = Leadership::of(fixture, fixture.leader())?;

    // Begin between two heartbeats, or the reply to one could keep the requests going.
    let requests_before = fixture.total_requests();
    wait_up_to(secs(1), || fixture.total_requests() > requests_before)?;
    labrt::sleep(ms(20));

    let began_at = run_time();
    let mut silence = Silence::new(fixture, leadership.leader);
    let mut pending = VecDeque::new();

    while run_time() < began_at + DELIVERY_TIME + heartbeats(3) {
        pending.extend(Accepted::propose(fixture, leadership));
        labrt::sleep(COMMAND_INTERVAL);

        silence.measure(fixture);
        if !leadership.lasts(fixture) {
            report_election(leadership, began_at, silence.longest);
        }
        if let Some(oldest) = pending.front()
            && run_time() >= oldest.at + DELIVERY_TIME
        {
            check_is_delivered(fixture, leadership, oldest);
            pending.pop_front();
        }
    }

    let situation = "a command has been proposed every 3 ms, and nothing has failed meanwhile";
    expect_delivery(fixture, leadership, pending.back()?, situation)
}

/// Measures the longest time for which a connected follower has had no request.
struct Silence {
    followers: Vec<LastRequest>,
    longest: Duration,
}

struct LastRequest {
    receiver: usize,
    count: u64,
    seen_at: Duration,
}

impl Silence {
    fn new(fixture: &Fixture, leader: usize) -> Silence {
        let followers =
            fixture.reachable_servers().filter(|&server| server != leader).map(|receiver| {
                LastRequest {
                    receiver,
                    count: fixture.requests_received(receiver),
                    seen_at: run_time(),
                }
            });
        Silence { followers: followers.collect(), longest: Duration::ZERO }
    }

    fn measure(&mut self, fixture: &Fixture) {
        for last in &mut self.followers {
            self.longest = self.longest.max(run_time() - last.seen_at);
            let count = fixture.requests_received(last.receiver);
            if count > last.count {
                last.count = count;
                last.seen_at = run_time();
            }
        }
    }
}

/// Fails the test because a term has ended during a stream that `began_at` this time.
fn report_election(leadership: Leadership, began_at: Duration, longest_silence: Duration) {
    let Leadership { leader, term } = leadership;
    let observed = format!(
        "T{term} of the leader S{leader} has ended during a stream of commands, in which a \
         follower had no request for up to {} ms",
        longest_silence.as_millis()
    );
    let hint = if longest_silence > heartbeats(2) {
        "does each `propose` postpone the next AppendEntries, for example by resetting a timer?"
    } else {
        "does every AppendEntries restart the election timer, also one with entries?"
    };
    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .servers([leader])
        .event(began_at, leader, format!("from now on, S{leader} gets a command every 3 ms"))
        .hint(hint);
    Findings::of_run().fail(finding);
}

/// Fails the test if a server has not delivered this command of a stream that is still going on.
fn check_is_delivered(fixture: &Fixture, leadership: Leadership, due: &Accepted) {
    let Some(server) = due.missing_at(fixture) else { return };
    let leader = leadership.leader;
    let index = due.index;
    let observed = format!(
        "S{server} has not delivered entry {index} after 2 s, in which a command was proposed \
         every 3 ms; {}",
        fixture.peers.applied_up_to()
    );
    let finding = missed_deadline(observed, leader, server)
        .event(due.at, leader, format!("S{leader} accepts entry {index}"))
        .hint(
            "are entries sent, committed and delivered while further ones keep arriving, and many \
             at a time? The log may have grown since the request that a reply confirms",
        );
    Findings::of_run().fail(finding);
}

/// A few commands arrive within one stall, and no further one follows. So the commit index often
/// advances for the last time while a task is busy with the previous command.
///
/// Catches: a task that delivers or sends entries, and then waits without looking for more.
#[test]
fn the_last_command_of_a_burst_is_delivered_3b() {
    /// A task that can miss its wake-up does so in about one burst of five.
    const BURSTS: usize = 50;
    lab_test!(|| {
        require_simulator("stall tasks");
        let fixture = Fixture::reliable("Test (3B): short bursts, and silence after each", 3);
        fixture.commit_on_all();

        sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
        for _ in 0..BURSTS {
            let _ = propose_a_burst(&fixture);
        }
        sim::set_pauses(None);
        fixture.finish();
    });
}

fn propose_a_burst(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader_now().unwrap_or_else(|| fixture.leader());
    let leadership = Leadership::of(fixture, leader)?;
    let last = propose_a_stream(fixture, leadership, 2..6)?;
    let situation = "a few commands have been proposed 3 ms apart, while tasks were often stalled";
    expect_delivery(fixture, leadership, &last, situation)
}

/// What happens to one server, the victim, in the middle of a stream.
#[derive(Clone, Copy)]
enum Fault {
    LostRequests,
    LostReplies,
    Reordering,
    /// The replies of the other follower are lost too, so nothing is committed meanwhile.
    AllRepliesLost,
    AllRequestsLost,
    FollowerCrash,
    LeaderIsolation,
    LeaderCrash,
}

const LINK_FAULTS: [Fault; 4] =
    [Fault::LostRequests, Fault::LostReplies, Fault::Reordering, Fault::LeaderIsolation];
const CRASHES: [Fault; 2] = [Fault::FollowerCrash, Fault::LeaderCrash];

impl Fault {
    /// The fault, in the words of a report.
    fn description(self) -> &'static str {
        match self {
            Fault::LostRequests => "the requests to a follower were lost",
            Fault::LostReplies => "the replies of a follower were lost",
            Fault::Reordering => "the requests to a follower were lost or delayed",
            Fault::AllRepliesLost => "the replies of both followers were lost",
            Fault::AllRequestsLost => "the requests to both followers were lost",
            Fault::FollowerCrash => "a follower was down",
            Fault::LeaderIsolation => "a leader was cut off and replaced",
            Fault::LeaderCrash => "a leader was down and was replaced",
        }
    }
}

/// What happens when the victim comes back.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sequel {
    Silence,
    MoreCommands,
    /// The third server is elected, and gets no command.
    Election,
    /// The same, but the old leader has elected it before the victim is back.
    EarlierElection,
}

/// Links fail during a stream.
///
/// Catches: entries that wait for a blocked call, a commit or a follower's repair that waits for
/// the next command, and a new leader that forgets its commit index.
#[test]
fn a_stream_survives_lost_messages_3b() {
    lab_test!(|| {
        require_simulator("propose at a steady pace");
        let fixture = Fixture::reliable("Test (3B): links fail during a stream", 3);
        disturb_streams(&fixture, &LINK_FAULTS);
        for (fault, sequel) in [
            (Fault::AllRepliesLost, Sequel::Silence),
            (Fault::AllRequestsLost, Sequel::Silence),
            (Fault::LostRequests, Sequel::EarlierElection),
        ] {
            play_scenario(&fixture, |fixture| disturb_a_stream(fixture, fault, sequel));
        }
        fixture.finish();
    });
}

/// Servers crash during a stream.
///
/// Catches: a restarted server that learns the commit index only with the next command.
#[test]
fn a_stream_survives_crashes_3c() {
    lab_test!(|| {
        require_simulator("propose at a steady pace");
        let fixture = Fixture::reliable("Test (3C): servers crash during a stream", 3);
        restart_once(&fixture);
        disturb_streams(&fixture, &CRASHES);
        fixture.finish();
    });
}

/// The faults of the two tests above, with services that take snapshots.
///
/// Catches: a leader that sends nothing, or no further snapshot, while an InstallSnapshot is
/// blocked.
#[test]
fn a_stream_survives_faults_with_snapshots_3d() {
    lab_test!(|| {
        require_simulator("propose at a steady pace");
        // Each snapshot contains all earlier commands, so two short logs cost less than a long one.
        for faults in [&LINK_FAULTS[..], &CRASHES] {
            let fixture = Fixture::reliable_with_snapshots("Test (3D): faults during a stream", 3);
            disturb_streams(&fixture, faults);
            fixture.finish();
        }
    });
}

/// Combines each fault with each sequel.
fn disturb_streams(fixture: &Fixture, faults: &[Fault]) {
    for sequel in [Sequel::Silence, Sequel::MoreCommands, Sequel::Election] {
        for &fault in faults {
            play_scenario(fixture, |fixture| disturb_a_stream(fixture, fault, sequel));
        }
    }
}

fn disturb_a_stream(fixture: &Fixture, fault: Fault, sequel: Sequel) -> Option<()> {
    let first = Leadership::of(fixture, fixture.leader_now()?)?;
    propose_a_stream(fixture, first, 1..5)?;

    // The stream goes on for more than a snapshot interval. Its last entries, or the snapshot that
    // covers them, are then sent in vain.
    let (victim, mut leadership) = inject(fixture, fault, first.leader)?;
    let mut last = propose_a_stream(fixture, leadership, 11..20)?;
    labrt::sleep(heartbeats(2));

    if !fixture.is_up(victim) {
        fixture.restart(victim);
        fixture.set_clock_rate(victim, SLOW_CLOCK);
    }
    if matches!(sequel, Sequel::Election | Sequel::EarlierElection) {
        let third = third_server(victim, leadership.leader);
        wait_up_to(secs(1), || fixture.peers.last_applied(third) >= last.index)?;
        if sequel == Sequel::Election {
            fixture.partition(&[&[victim, third]]);
        } else {
            fixture.isolate_all();
            fixture.allow_requests(third, leadership.leader);
        }
        wait_up_to(secs(3), || fixture.is_leader(third))?;
        leadership = Leadership::of(fixture, third)?;
    }
    if sequel == Sequel::EarlierElection {
        labrt::sleep(heartbeats(2)); // the new leader gets replies without the victim
    }
    fixture.heal();
    expect_heartbeat(fixture, leadership, victim)?;
    fixture.reset_clocks();

    if sequel == Sequel::MoreCommands {
        last = propose_a_stream(fixture, leadership, 1..10)?;
    }
    let situation = format!("during a stream of commands, {}", fault.description());
    expect_delivery(fixture, leadership, &last, &situation)
}

/// Begins a fault. Returns the victim, which starts no election for a while, and the leader that
/// gets the rest of the stream.
fn inject(fixture: &Fixture, fault: Fault, leader: usize) -> Option<(usize, Leadership)> {
    let victim = match fault {
        Fault::LeaderIsolation | Fault::LeaderCrash => leader,
        _ => fixture.others::<2>(leader)[labrt::random_range(0..2)],
    };
    fixture.set_clock_rate(victim, SLOW_CLOCK);

    let lost_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
    match fault {
        Fault::LostRequests => fixture.block_requests(leader, victim),
        Fault::LostReplies => fixture.set_link(leader, victim, lost_replies),
        Fault::AllRepliesLost | Fault::AllRequestsLost => {
            let cut_requests = matches!(fault, Fault::AllRequestsLost);
            for follower in fixture.others::<2>(leader) {
                fixture.set_clock_rate(follower, SLOW_CLOCK);
                fixture.set_link(
                    leader,
                    follower,
                    LinkFaults { cut_requests, ..lost_replies.clone() },
                );
            }
        }
        Fault::Reordering => {
            let held_up = ms(5)..=ms(400);
            let faults =
                LinkFaults { loss: 0.1, long_delay: 0.5, held_up, ..LinkFaults::default() };
            fixture.set_link(leader, victim, faults);
        }
        Fault::FollowerCrash => fixture.shut_down(victim),
        Fault::LeaderIsolation | Fault::LeaderCrash => {
            // It keeps entries that nobody else gets.
            fixture.partition(&[&[victim]]);
            fixture.propose(victim, &random_command());
            let successor = replace_leader(fixture, victim)?;
            if matches!(fault, Fault::LeaderCrash) {
                fixture.shut_down(victim);
            }
            return Some((victim, Leadership::of(fixture, successor)?));
        }
    }
    Some((victim, Leadership::of(fixture, leader)?))
}

/// Proposes a random number of commands at a steady pace, and returns the last one.
fn propose_a_stream(
    fixture: &Fixture,
    leadership: Leadership,
    commands: Range<u64>,
) -> Option<Accepted> {
    for _ in 1..labrt::random_range(commands) {
        Accepted::propose(fixture, leadership)?;
        labrt::sleep(COMMAND_INTERVAL);
    }
    Accepted::propose(fixture, leadership)
}
