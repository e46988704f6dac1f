//! The scenario that parts 5B and 5C share: a controller is cut off in the middle of a change.
//!
//! That controller, the *victim*, keeps adding and removing groups. The test makes it get stuck by
//! shutting down group 1, which takes part in these changes, and then disconnects it. A new
//! controller, the *successor*, must finish the interrupted change in `init_controller`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use shardkv::{ConfigNum, Gid, ShardConfig};
use tester::kv::TestClerk;
use tester::{assert_eq, fatal};

use crate::dataset::Dataset;
use crate::harness::{FIRST_GID, Fixture, PAUSE_AFTER_CHANGE, group_entry};
use crate::witness::Controller;

/// The rule that a report names if a successor leaves a change unfinished.
pub const TAKEOVER_RULE: &str = "a new controller finishes the change";

/// Long enough for a controller to get as far as it can, and for its requests to arrive.
pub const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Whether a controller that was cut off is connected again after it has been overtaken.
#[derive(Clone, Copy, PartialEq)]
pub enum Partition {
    Heals,
    Lasts,
}

/// One round: a controller is cut off in the middle of a change, and a successor must finish that
/// change without losing any of `dataset`.
pub fn partition_controller(
    fixture: &Fixture,
    clerk: &TestClerk,
    dataset: &Dataset,
    partition: Partition,
) {
    /// Varies the step at which the controller gets stuck.
    const MAX_JITTER_MS: u64 = 400;
    /// The time in which the reconnected controller can send its outdated requests.
    const COMEBACK_TIME: Duration = Duration::from_millis(100);

    // The first controller joins and removes groups in the background.
    let first = start_controller(fixture);
    let first_client = first.client().clone();
    let start_num = fixture.config().num();
    let victim = Victim::start(fixture, first);
    labrt::sleep(SETTLE_TIME + Duration::from_millis(labrt::random_range(0..MAX_JITTER_MS)));

    // Its change gets stuck while group 1 is down, and then it is cut off.
    fixture.group(FIRST_GID).shutdown();
    labrt::sleep(SETTLE_TIME);
    victim.is_cut_off.store(true, Ordering::SeqCst);
    first_client.disconnect_all();
    if partition == Partition::Heals {
        labrt::sleep(SETTLE_TIME);
    }
    fixture.group(FIRST_GID).start_servers();

    let successor = take_over_from(fixture, &victim, start_num);

    // Whether the first controller comes back or not, the data must be intact.
    if partition == Partition::Heals {
        first_client.connect_all();
        labrt::sleep(COMEBACK_TIME);
    }
    fixture.check_dataset(clerk, dataset);
    fixture.cluster().delete_client(&first_client);
    fixture.cluster().delete_client(successor.client());
}

/// A new controller whose `init_controller` has returned.
#[track_caller]
pub fn start_controller(fixture: &Fixture) -> Controller {
    let controller = fixture.make_controller();
    assert_eq!(controller.init_controller(), Ok(()));
    controller
}

/// Starts a successor, checks that it has finished the victim's change, and lets it remove the
/// victim's group for the next round. The round began with configuration `start_num`.
fn take_over_from(fixture: &Fixture, victim: &Victim, start_num: ConfigNum) -> Controller {
    let successor = start_controller(fixture);
    let config = successor.config();
    check_has_advanced(&config, start_num);
    let Some(attempt) = *victim.last_attempt.lock() else {
        fatal!("the controller has not got as far as change_config_to")
    };
    check_attempt_is_finished(&config, attempt);

    if config.is_member(Gid::new(attempt.gid)) {
        fixture.try_remove_group(&successor, attempt.gid);
    }
    successor
}

/// Checks that the configuration after a takeover is later than the one at the start of the round.
fn check_has_advanced(config: &ShardConfig, start_num: ConfigNum) {
    if config.num() <= start_num {
        fatal!(
            "after init_controller, query returns configuration {}, although an earlier controller \
             was set to make changes after configuration {start_num} and was cut off; this breaks \
             the rule \"{TAKEOVER_RULE}\"",
            config.num()
        );
    }
}

/// Checks that the configuration after a takeover shows the last change of the first controller.
fn check_attempt_is_finished(config: &ShardConfig, Attempt { gid, kind, base_num }: Attempt) {
    // If the controller was cut off before its change was stored, there is nothing to finish. The
    // course's test does not allow for this case.
    let was_stored = config.num() != base_num;
    let (change, should_be_member) = match kind {
        ChangeKind::Join => ("join", was_stored),
        ChangeKind::Leave => ("leave", !was_stored),
    };

    let is_member = config.is_member(Gid::new(gid));
    if is_member != should_be_member {
        fatal!(
            "after init_controller, G{gid} owns {} in configuration {}, although the last change \
             that an earlier controller began was its {}; this breaks the rule \"{TAKEOVER_RULE}\"",
            if is_member { "shards" } else { "no shard" },
            config.num(),
            change
        );
    }
}

// ---- the victim ----

/// The state that the test shares with the task of the controller that it cuts off.
#[derive(Default)]
struct Victim {
    /// Set by the task, so that the test knows which change it has interrupted.
    last_attempt: labrt::Mutex<Option<Attempt>>,
    /// Set by the test, so that the task begins no further change.
    is_cut_off: AtomicBool,
}

/// A change that the victim has begun.
#[derive(Clone, Copy)]
struct Attempt {
    gid: u64,
    kind: ChangeKind,
    /// The number of the configuration from which the change starts.
    base_num: ConfigNum,
}

#[derive(Clone, Copy)]
enum ChangeKind {
    Join,
    Leave,
}

/// Ends the victim's task, and leaves the rest of its work to the successor.
struct CutOff;

impl Victim {
    /// Lets `controller` add and remove groups in the background until it is cut off.
    fn start(fixture: &Fixture, controller: Controller) -> Arc<Victim> {
        let victim = Arc::new(Victim::default());
        tester::spawn({
            let fixture = fixture.clone();
            let victim = Arc::clone(&victim);
            move || while victim.add_and_remove_group(&fixture, &controller).is_ok() {}
        });
        victim
    }

    fn add_and_remove_group(
        &self,
        fixture: &Fixture,
        controller: &Controller,
    ) -> Result<(), CutOff> {
        let gid = fixture.new_gid();
        fixture.start_group(gid);
        self.make_change(controller, ChangeKind::Join, gid)?;

        // The join is superseded if the previous round's victim began a change just before its
        // client was removed. Finish that change. The course's test does not allow for this case.
        if !controller.is_member(gid) {
            assert_eq!(controller.init_controller(), Ok(()));
            return Ok(());
        }
        labrt::sleep(PAUSE_AFTER_CHANGE);

        self.make_change(controller, ChangeKind::Leave, gid)?;
        if !controller.is_member(gid) {
            fixture.cluster().exit_group(gid);
            labrt::sleep(PAUSE_AFTER_CHANGE);
        }
        Ok(())
    }

    /// Computes a change, notes it as the last attempt, and runs it. It may be superseded.
    fn make_change(
        &self,
        controller: &Controller,
        kind: ChangeKind,
        gid: u64,
    ) -> Result<(), CutOff> {
        let mut config = controller.config();
        let base_num = config.num();
        match kind {
            ChangeKind::Join => config.join_balance(group_entry(gid)).unwrap(),
            // If the group is gone, the successor has already removed it.
            ChangeKind::Leave => config.leave_balance(&[Gid::new(gid)]).map_err(|_| CutOff)?,
        }
        self.stop_if_cut_off()?;

        *self.last_attempt.lock() = Some(Attempt { gid, kind, base_num });
        let _ = controller.change_config_to(&config).unwrap();
        self.stop_if_cut_off()
    }

    fn stop_if_cut_off(&self) -> Result<(), CutOff> {
        if self.is_cut_off.load(Ordering::SeqCst) { Err(CutOff) } else { Ok(()) }
    }
}
