//! Three rolling upgrades in a row, with restarts, downgrades and absent members at each stage.
//!
//! Once all servers run a new build, the leader *activates* its release with a log entry. That
//! entry resets the state's new fields, and calls `upgraded` if the version has increased. Each
//! server must do so exactly once.
//!
//! The machine answers each request with the next number, or *ticket*. Each build after build 0
//! adds a field that counts requests too, so its value shows when it was last reset.

mod group;

use std::time::Duration;

use labrt::{random_bool, random_range};
use rsm::exactly_once::CallError;

use crate::machines::offices::State;
use crate::machines::offices::build_3::Request;
use crate::seeds::for_seeds_or_given;
use crate::support::GROUP_SIZE;
use group::{Client, Group, POLL_INTERVAL, PROGRESS_TIME};

/// The target of one rolling upgrade.
struct Release {
    build: usize,
    /// The request that this build adds, if any.
    new_request: Option<Request>,
}

const RELEASES: [Release; 3] = [
    Release { build: 1, new_request: None },
    Release { build: 2, new_request: Some(Request::Third) },
    Release { build: 3, new_request: Some(Request::Fourth) },
];

/// The versions that builds 1 and 2 introduce. Build 3 keeps version 2.
const NEW_VERSIONS: [u32; 2] = [1, 2];

#[test]
fn three_releases_in_a_row_begin_once_on_every_server() {
    for_seeds_or_given!(6, |seed| {
        // Two runs in three have a lossy network.
        let is_reliable = seed.is_multiple_of(3);
        let group = Group::new(is_reliable);
        group.client().call(Request::Old).unwrap();

        let mut activations = Vec::new();
        for release in &RELEASES {
            let tickets_before = group.ticket_count();
            upgrade_and_restart(&group, release);

            // The build's new field has counted the requests since the activation.
            let state = group.check_agreement();
            let build = release.build;
            let activated_at = state.tickets - state.counters[build - 1];
            assert!(activated_at > tickets_before, "the field of build {build} was not reset");

            activations.push(activated_at);
            check_activated_once(&state, &activations);
        }
        group.cluster.cleanup();
    });
}

/// Rolls out a release, and then restarts the servers, which must not activate it again.
fn upgrade_and_restart(group: &Group, release: &Release) {
    group.under_load(|| {
        roll_out(group, release);
        for server in 0..GROUP_SIZE {
            group.restart(server, release.build);
        }
    });

    // Without load, the next leader writes an entry of its own before any request.
    group.stop_all();
    for server in 0..GROUP_SIZE {
        group.start(server, release.build);
    }
    group.client().call(Request::Old).unwrap();
}

/// Installs a build on one server after the other, and checks that its release is activated after
/// the last one, and no earlier.
fn roll_out(group: &Group, release: &Release) {
    let build = release.build;
    let client = group.client();
    let first = random_range(0..GROUP_SIZE);
    let upgrades_before = group.upgrade_count();

    // Two servers get the build, and may return to the previous one in between.
    for server in [first, (first + 1) % GROUP_SIZE] {
        group.restart(server, build);
        if random_bool(0.5) {
            group.restart(server, build - 1);
            group.restart(server, build);
        }
        check_new_request_is_rejected(&client, release, "a member is older");
    }

    // The third is down. It might return with the old build, so the release must wait.
    let last = (first + 2) % GROUP_SIZE;
    group.stop(last);
    check_new_request_is_rejected(&client, release, "a member is absent");
    labrt::sleep(Duration::from_secs(2));
    let is_early = group.upgrade_count() > upgrades_before;
    assert!(!is_early, "the release has begun without a member: {:?}", group.states());

    // Once it has the build too, the release must be activated.
    group.start(last, build);
    if random_bool(0.5) {
        group.spawn_upgrade_attempts();
    }
    wait_for_activation(build, || match &release.new_request {
        Some(request) => client.call(request.clone()).is_ok(),
        None => group.upgrade_count() > upgrades_before,
    });
}

fn check_new_request_is_rejected(client: &Client, release: &Release, stage: &str) {
    let Some(request) = &release.new_request else { return };
    let outcome = client.call(request.clone());
    // An attempt gets no answer if its server is down, or if the network loses it.
    let is_rejected = matches!(outcome, Err(CallError::Rejected(_) | CallError::RetryRejected(_)));
    assert!(is_rejected, "{stage}: {outcome:?}");
}

fn wait_for_activation(build: usize, is_active: impl Fn() -> bool) {
    let deadline = labrt::now() + PROGRESS_TIME;
    while !is_active() {
        assert!(labrt::now() < deadline, "all servers have build {build}, and do not use it");
        labrt::sleep(POLL_INTERVAL);
    }
}

/// Checks that fields were reset and `upgraded` was called only at the `activations`. Each of these
/// is the number of tickets that had been issued when a release was activated.
fn check_activated_once(state: &State, activations: &[u64]) {
    let requests_since: Vec<u64> =
        activations.iter().map(|activation| state.tickets - activation).collect();
    assert_eq!(state.counters, requests_since, "a field was reset again");

    let expected: Vec<_> = NEW_VERSIONS.into_iter().zip(activations.iter().copied()).collect();
    assert_eq!(state.upgrades, expected, "the calls of `upgraded`");
}

/// Before it accepts a new kind of request, the leader asks all members whether they can execute
/// it. Old requests must be served meanwhile.
#[test]
fn a_new_request_that_waits_for_an_absent_member_delays_no_other() {
    for_seeds_or_given!(1, |_| {
        let is_reliable = true;
        let group = Group::new(is_reliable);
        let old_client = group.client();
        let new_client = group.client();
        old_client.call(Request::Old).unwrap();

        // S0 and S1 get the build that adds `Third`. S2, which errors call server 3, stays down.
        let build = 2;
        group.stop_all();
        for server in [0, 1] {
            group.start(server, build);
        }
        old_client.call(Request::Old).unwrap();

        // The leader waits a second for S2's answer. The old request comes well within that time.
        let waiting_call = labrt::spawn(move || new_client.call(Request::Third));
        labrt::sleep(Duration::from_millis(300));
        old_client.call(Request::Old).unwrap();
        assert!(!waiting_call.is_finished(), "the old request has waited for the new one");

        let Err(CallError::Rejected(why)) = waiting_call.join().unwrap() else {
            panic!("a new request is not rejected, although S2 is down")
        };
        assert_eq!(why, "server 3 cannot execute this request yet: it does not answer");
        group.cluster.cleanup();
    });
}

/// Otherwise the first use of the new request would reset the new fields, perhaps weeks after they
/// came into use. The old request may arrive at any time after a failed attempt to activate.
#[test]
fn one_old_request_activates_a_build_that_adds_a_request() {
    for_seeds_or_given!(6, |_| {
        let is_reliable = true;
        let group = Group::new(is_reliable);
        let client = group.client();
        client.call(Request::Old).unwrap();

        // The leader's first attempt fails, because S2 is down. It waits a second for the answer.
        let build = 2;
        group.stop_all();
        for server in [0, 1] {
            group.start(server, build);
        }
        client.call(Request::Old).unwrap();
        labrt::sleep(Duration::from_millis(random_range(1000..2500)));

        // The rollout ends, and a single request follows.
        group.start(2, build);
        client.call(Request::Old).unwrap();
        labrt::sleep(PROGRESS_TIME);

        // The new fields must count both of these requests, and must not be reset.
        let expected: Vec<u64> =
            group.check_agreement().counters.iter().map(|count| count + 2).collect();
        client.call(Request::Old).unwrap();
        client.call(Request::Third).unwrap();
        assert_eq!(group.check_agreement().counters, expected);
        group.cluster.cleanup();
    });
}
