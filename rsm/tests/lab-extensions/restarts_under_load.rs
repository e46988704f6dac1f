//! A service whose `restore` takes time [restarts on the same disks](crate::same_disk). A
//! predecessor that still runs saves several snapshots in that time.

use std::time::Duration;

use labrpc::{Group, Service};
use rsm::exactly_once::{Clerk, ExactlyOnce, Server};
use rsm::{Options, Rsm};
use tester::lab_test;

use crate::machines::counters::{Counters, Restoring};
use crate::same_disk::{Client, Disks, restart_under_load};
use crate::same_disk_service::RsmServer;

const RESTORE_TIME: Duration = Duration::from_millis(50);

impl RsmServer for Server<Counters> {
    type Machine = ExactlyOnce<Counters>;

    fn start_with(options: Options) -> Result<(Self, [Service; 2]), rsm::Error> {
        let server = Server::start(options, Counters::new(Restoring::Takes(RESTORE_TIME)))?;
        let services = server.services();
        Ok((server, services))
    }

    fn replicated(&self) -> &Rsm<Self::Machine> {
        self.rsm()
    }

    fn new_clients(group: &Group, count: usize) -> Vec<Client> {
        (0..count).map(|number| new_client(group, number)).collect()
    }
}

fn new_client(group: &Group, number: usize) -> Client {
    let clerk = Clerk::<Counters>::new(group.ends()).unwrap();
    let mut requests = 0;
    Box::new(move || {
        requests += 1;
        assert_eq!(clerk.call(number).unwrap(), requests, "the count of client {number}");
    })
}

#[test]
fn servers_restart_on_their_quick_disks() {
    lab_test!(|| restart_under_load::<Server<Counters>>(Disks::Quick));
}

#[test]
fn servers_restart_on_their_slow_disks() {
    lab_test!(|| restart_under_load::<Server<Counters>>(Disks::Slow));
}

#[test]
fn servers_restart_on_their_disks_on_threads() {
    restart_under_load::<Server<Counters>>(Disks::Quick);
    restart_under_load::<Server<Counters>>(Disks::Slow);
}
