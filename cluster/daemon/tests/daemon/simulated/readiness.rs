//! A server answers `/readyz` with 200 only if another one could safely be stopped in its favour.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready, whereas `cluster.serve` does not wait.

use std::sync::Arc;
use std::time::Duration;

use daemon::App;
use labrt::files::Folder as _;
use labrt::sim;
use labrt::sim::Stalls;
use serde::{Deserialize, Serialize, Serializer};

use super::fixture::{
    ALL, Cluster, PLAIN, PlainSum, Program, SLOW, SLOW_REQUEST_TIME, STUCK, STUCK_REQUEST_TIME,
    TIMED, arguments, connect, http_get, ip, member_list, metric, next_server, simulate,
    simulate_once, wait_for_page, wait_until_ready,
};
use super::warnings::{assert_no_warning, assert_warned, capture_warnings};

#[test]
fn a_new_server_is_alive_while_it_joins_and_ready_once_it_votes() {
    simulate(TIMED, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);

        cluster.serve(4, &format!("--join {}", member_list(&[1, 2])));
        wait_for_page(4, "/livez", "200 OK");
        assert!(http_get(4, "/readyz").starts_with("HTTP/1.1 503"));

        cluster.run("member", &[1, 2], &format!("add {}", member_list(&[4])));
        wait_for_page(4, "/readyz", "has no vote");
        assert!(http_get(4, "/metrics").contains("\nsum_is_learner 1\n"));

        cluster.run("member", &[1, 2], "promote 4");
        wait_until_ready(4);
    });
}

#[test]
fn followers_that_cannot_reach_each_other_are_not_ready() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        let one = next_server(leader);
        let other = next_server(one);

        cluster.net.cut(ip(one), ip(other));
        for id in [one, other] {
            wait_for_page(id, "/readyz", "cannot reach a voter");
        }
        assert!(http_get(leader, "/readyz").contains("200 OK"));

        // If a follower is down instead, the other one must keep its clients.
        cluster.kill(other);
        assert!(http_get(one, "/readyz").contains("200 OK"));
    });
}

/// The requests in a log whose replay takes much longer than a readiness check.
const SLOW_REQUESTS: u32 = 15;

fn start_with_slow_log(cluster: &mut Cluster) {
    cluster.start(ALL);
    let client = connect(ALL);
    for _ in 0..SLOW_REQUESTS {
        client.call((1, SLOW.to_owned())).unwrap();
    }
}

#[test]
fn a_server_is_not_ready_while_it_replays_its_log() {
    simulate_once(PLAIN, |cluster| {
        start_with_slow_log(cluster);
        cluster.kill(1);
        let began = labrt::now();
        cluster.serve(1, &format!("--cluster {}", member_list(ALL)));

        // The first check waits for 2 s, in which the machine executes a third of the log.
        wait_for_page(1, "/readyz", "still executing its log");
        let lag = metric(1, "sum_apply_lag");
        assert!((9..=12).contains(&lag), "the lag is {lag}");

        let asked_at = labrt::now();
        assert!(http_get(1, "/readyz").contains("still executing its log"));
        assert!(asked_at.elapsed() < SLOW_REQUEST_TIME, "a further check has waited too");

        wait_until_ready(1);
        assert!(began.elapsed() >= SLOW_REQUESTS * SLOW_REQUEST_TIME);
        assert_eq!(metric(1, "sum_apply_lag"), 0);
    });
}

/// Otherwise a supervisor would restart the server in the middle of each replay. Only a flood of
/// checks, beyond their 32 tasks and the four workers, makes other requests wait.
#[test]
fn waiting_readiness_checks_do_not_delay_the_liveness_probe() {
    simulate_once(PLAIN, |cluster| {
        start_with_slow_log(cluster);
        cluster.kill(1);
        cluster.serve(1, &format!("--cluster {}", member_list(ALL)));
        wait_for_page(1, "/metrics", "sum_apply_lag 1");

        for (further_checks, is_prompt) in [(32, true), (4, false)] {
            for _ in 0..further_checks {
                labrt::spawn(|| http_get(1, "/readyz"));
            }
            labrt::sleep(Duration::from_millis(100));

            let asked_at = labrt::now();
            assert!(http_get(1, "/livez").contains("200 OK"));
            assert_eq!(asked_at.elapsed() < SLOW_REQUEST_TIME, is_prompt);
        }
    });
}

/// More checks than there are tasks have finished before the machine gets busy.
#[test]
fn finished_readiness_checks_give_their_tasks_back() {
    simulate_once(PLAIN, |cluster| {
        cluster.start(ALL);
        for _ in 0..40 {
            assert_ready(1);
        }

        overload();
        for _ in 0..8 {
            labrt::spawn(|| http_get(1, "/readyz"));
        }
        labrt::sleep(Duration::from_millis(10));

        let asked_at = labrt::now();
        assert!(http_get(1, "/livez").contains("200 OK"));
        assert!(asked_at.elapsed() < SLOW_REQUEST_TIME / 4, "{:?}", asked_at.elapsed());
    });
}

/// For a moment after the election, no server knows that the log is committed.
#[test]
fn no_server_is_ready_before_the_replay_if_all_have_restarted() {
    simulate_once(PLAIN, |cluster| {
        start_with_slow_log(cluster);
        cluster.kill_all(ALL);
        cluster.serve_all(ALL, &format!("--cluster {}", member_list(ALL)));

        for &id in ALL.iter().cycle() {
            let page = http_get(id, "/readyz");
            assert!(!page.contains("200 OK"), "server {id} is ready");
            if page.contains("still executing its log") {
                break;
            }
            labrt::sleep(Duration::from_millis(5));
        }
    });
}

/// The machine never sees the entries that change the members, and here they end the log.
#[test]
fn a_change_of_members_leaves_no_lag() {
    simulate_once(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 1);
        let leader = cluster.leader();
        let follower = next_server(leader);
        cluster.replace(next_server(follower), 4, &[leader, follower]);

        for id in [leader, follower, 4] {
            assert_ready(id);
            assert_eq!(metric(id, "sum_apply_lag"), 0);
        }
    });
}

/// A longer timeout lets the leader admit a backlog of several seconds.
#[test]
fn overloaded_servers_stay_ready_while_a_member_is_added() {
    const WITH_LONG_TIMEOUT: Program = |line, process| {
        let app = App::plain(PlainSum::default()).extend(|server| {
            server.rsm().set_timeout(Duration::from_secs(5));
            Vec::new()
        });
        app.run(arguments(line), process)
    };

    for program in [PLAIN, WITH_LONG_TIMEOUT] {
        simulate_once(program, |cluster| {
            cluster.start(ALL);
            overload();
            assert_busy_and_ready();

            cluster.serve(4, &format!("--join {}", member_list(ALL)));
            cluster.run("member", ALL, &format!("add {}", member_list(&[4])));
            ALL.iter().copied().for_each(assert_ready);

            // The change has waited for the backlog, which needs a moment to build up again.
            labrt::sleep(SLOW_REQUEST_TIME);
            assert_busy_and_ready();
        });
    }
}

#[test]
fn a_stuck_machine_is_named_and_its_server_is_alive_but_not_ready() {
    simulate_once(PLAIN, |cluster| {
        cluster.start(ALL);
        let leader = cluster.leader();
        capture_warnings("state machine");
        let call = labrt::spawn(|| connect(ALL).call((1, STUCK.to_owned())));

        labrt::sleep(Duration::from_millis(9500));
        assert_no_warning();
        labrt::sleep(Duration::from_millis(1500));
        assert_warned("busy for 10 s with a request");
        for &id in ALL {
            assert!(http_get(id, "/readyz").contains("the state machine is stuck"));
            assert!(http_get(id, "/livez").contains("200 OK"));
        }
        assert_eq!(metric(leader, "sum_is_leader"), 1);

        labrt::sleep(STUCK_REQUEST_TIME / 2);
        assert_eq!(call.join().unwrap(), Ok(1));
        ALL.iter().copied().for_each(assert_ready);
        assert_no_warning();
    });
}

/// A sum whose copies take long to encode.
#[derive(Default, Serialize, Deserialize)]
struct SlowCopies {
    sum: u64,
    #[serde(serialize_with = "delay_copy")]
    is_copy: bool,
}

fn delay_copy<S: Serializer>(is_copy: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    // Samples of the type are encoded too, and may claim to be copies.
    if *is_copy && !labgob::is_trying_made_up_values() {
        labrt::sleep(STUCK_REQUEST_TIME);
    }
    serializer.serialize_bool(false)
}

impl rsm::StateMachine for SlowCopies {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (more, _): (u64, String)) -> u64 {
        self.sum += more;
        self.sum
    }

    fn copy_to_save(&self) -> Option<SlowCopies> {
        Some(SlowCopies { sum: self.sum, is_copy: self.sum > 0 })
    }
}

impl rsm::exactly_once::Service for SlowCopies {
    const NAME: &'static str = "Sum";
}

#[test]
fn a_stuck_snapshot_in_the_background_is_named_and_its_server_serves() {
    const SLOW_COPIES: Program =
        |line, process| App::plain(SlowCopies::default()).run(arguments(line), process);
    simulate_once(SLOW_COPIES, |cluster| {
        cluster.init(ALL);
        cluster.serve_all(ALL, &format!("--cluster {} --log-bytes 10000", member_list(ALL)));
        ALL.iter().copied().for_each(wait_until_ready);
        capture_warnings("snapshot in the background");
        assert_eq!(connect(ALL).call((1, "x".repeat(20_000))), Ok(1));

        labrt::sleep(Duration::from_millis(9500));
        assert_no_warning();
        labrt::sleep(Duration::from_millis(1500));
        assert_warned("has been busy for 10 s with the state at entry");
        ALL.iter().copied().for_each(assert_ready);
        assert_eq!(cluster.add(ALL, 1), 2);
    });
}

#[test]
fn a_machine_that_is_never_idle_is_not_stuck() {
    simulate_once(PLAIN, |cluster| {
        cluster.start(ALL);
        capture_warnings("state machine");
        overload();

        labrt::sleep(STUCK_REQUEST_TIME);
        assert_busy_and_ready();
        assert_no_warning();
    });
}

/// Starts clients that together always ask for 8 s of work, once the leader knows what it costs.
fn overload() {
    let client = Arc::new(connect(ALL));
    for _ in 0..3 {
        client.call((1, SLOW.to_owned())).unwrap();
    }
    for _ in 0..20 {
        let client = Arc::clone(&client);
        labrt::spawn(move || while client.call((1, SLOW.to_owned())).is_ok() {});
    }
    labrt::sleep(SLOW_REQUEST_TIME);
}

fn assert_busy_and_ready() {
    for &id in ALL {
        assert_ready(id);
        assert!(metric(id, "sum_apply_lag") > 0, "server {id} is idle");
    }
}

#[track_caller]
fn assert_ready(id: u8) {
    let page = http_get(id, "/readyz");
    assert!(page.contains("200 OK"), "server {id}: {page}");
}

/// A follower applies a committed entry without waiting for its own disk.
#[test]
fn a_ready_server_has_saved_every_acknowledged_write() {
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);

        // Simulate slow disks: one in three steps of their tasks stalls for up to 400 ms.
        sim::set_stalls(Some(Stalls::new("labrt/src/disk", 3, Duration::from_millis(400))));

        // Each request carries a unique text, which must be in the files of a ready server.
        for (round, id) in (0..30).zip([1, 2, 3].into_iter().cycle()) {
            let text = format!("write-{round:02}");
            cluster.run("call", ALL, &format!("[1,{text:?}]"));
            wait_until_ready(id);

            assert!(durable_text(cluster, id).contains(&text), "server {id} lacks {text}");
        }
    });
}

/// The content of all files that server `id` would still have after a power cut.
fn durable_text(cluster: &Cluster, id: u8) -> String {
    let directory = cluster.directories[&id].after_power_cut();
    let files = directory.list().unwrap().into_iter().filter_map(|name| directory.read(&name));
    let bytes: Vec<u8> = files.flatten().collect();
    String::from_utf8_lossy_owned(bytes)
}
