//! Keeps shards moving during a run with faults, through controllers that fail as well.
//!
//! Each controller finishes its predecessor's change, and then lets a random group join or leave.
//! It is cut off from the network at a random moment, so some changes pass through several
//! controllers, and some controllers come back long after their change is over.

use labrt::oneshot;
use shardkv::Gid;
use tester::{Client, assert_eq};

use super::{GIDS, RUN_TIME, random_gid, sleep_up_to};
use crate::harness::{Fixture, group_entry, in_background};
use crate::witness::Controller;

/// A controller that makes one change in the background.
pub struct BusyController {
    client: Client,
    finished: oneshot::Receiver<()>,
}

/// Starts one controller after the other for [`RUN_TIME`], and cuts each off after a random time,
/// whether it has finished or not.
pub fn start_and_cut_off_controllers(fixture: &Fixture) -> Vec<BusyController> {
    const MAX_CONNECTED_MS: u64 = 1500;
    const MAX_GAP_MS: u64 = 400;
    /// This many of the earliest controllers come back during the run, after being overtaken.
    const RETURNING: usize = 2;

    let mut controllers = Vec::new();
    let start = labrt::now();
    while start.elapsed() < RUN_TIME {
        let controller = fixture.make_controller();
        let client = controller.client().clone();
        let finished = in_background(move || make_random_change(&controller));
        sleep_up_to(MAX_CONNECTED_MS);
        client.disconnect_all();
        sleep_up_to(MAX_GAP_MS);

        controllers.push(BusyController { client, finished });
        if controllers.len() > RETURNING {
            controllers[labrt::random_range(0..RETURNING)].client.connect_all();
        }
    }
    controllers
}

/// Reconnects all controllers at once, and waits until each has returned.
pub fn reconnect_and_wait(controllers: Vec<BusyController>) {
    for controller in &controllers {
        controller.client.connect_all();
    }
    for controller in controllers {
        controller.finished.recv().expect("a controller has failed");
    }
}

/// Lets one group join or leave. The result is not checked, because other tasks make changes, too.
fn make_random_change(controller: &Controller) {
    assert_eq!(controller.init_controller(), Ok(()));
    let mut config = controller.config();

    // The last group cannot leave. It is excluded before the draw, because an unlucky seed could
    // otherwise choose it every time, and make no change at all.
    let is_member = |gid: u64| config.groups().contains_key(&Gid::new(gid));
    let candidates: Vec<u64> =
        GIDS.into_iter().filter(|&gid| config.groups().len() > 1 || !is_member(gid)).collect();
    let gid = random_gid(&candidates);

    if is_member(gid) {
        config.leave_balance(&[Gid::new(gid)]).unwrap();
    } else {
        config.join_balance(group_entry(gid)).unwrap();
    }
    let _ = controller.change_config_to(&config).unwrap();
}
