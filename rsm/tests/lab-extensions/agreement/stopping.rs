//! A server that stops cleanly leaves a checkpoint that the next build can reach from its disk.

use std::time::Duration;

use labrt::{random_range, sleep};
use rsm::exactly_once::Server;
use rsm::internal::Checks;

use super::builds::{Build as _, New, Old, Style};
use super::group::{Group, LARGE_LOG, SETTLING_TIME, add};
use crate::seeds::for_seeds;

/// The other two servers commit without this one, so it executes entries long before it saves them.
#[test]
fn an_edit_is_refused_after_a_busy_server_with_a_slow_disk_has_stopped() {
    for_seeds(20, |_| {
        let original = Old::new(Style::Edited);
        let mut group = Group::start(LARGE_LOG, &original);
        let mut stopping = None;
        group.run_with(0, |options| {
            options.persister.set_write_time(Duration::from_millis(random_range(20..900)));
            let server = Server::start(options, original.clone()).unwrap();
            stopping = Some(server.rsm().clone());
            (server.rsm().clone(), Old::services(&server))
        });
        let stopping = stopping.unwrap();

        let clerk = group.clerk::<Old>();
        let client = labrt::spawn(move || {
            for _ in 0..600 {
                add(&clerk).unwrap();
                sleep(Duration::from_millis(10));
            }
        });
        sleep(2 * SETTLING_TIME + Duration::from_millis(random_range(0..1000)));
        stopping.shutdown();
        let checks = Checks { checkpoint: stopping.checkpoint(), ..Checks::default() };
        assert!(checks.checkpoint.is_some());

        let start = Server::launch(group.options(0), None, New::new(Style::Edited), checks);
        let refusal = start.expect_err("the edited build has started").to_string();
        assert!(refusal.contains("differ from those"), "{refusal}");
        client.join().unwrap();
    });
}
