//! A service whose `restore` takes time [restarts on the same disks](crate::same_disk). A
//! predecessor that still runs saves several snapshots in that time.

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::{Group, Service};
use rsm::exactly_once::{self, Clerk, ExactlyOnce, Server};
use rsm::{Options, RestoreError, Rsm, Snapshot, StateMachine};
use tester::lab_test;

use crate::same_disk::{Client, Disks, restart_under_load};
use crate::same_disk_service::RsmServer;

const RESTORE_TIME: Duration = Duration::from_millis(50);

/// Counts the requests of each client.
#[derive(Default)]
struct Counters(BTreeMap<usize, u64>);

impl StateMachine for Counters {
    type Request = usize;
    type Reply = u64;

    fn do_op(&mut self, client: usize) -> u64 {
        let count = self.0.entry(client).or_default();
        *count += 1;
        *count
    }
}

impl Snapshot for Counters {
    fn snapshot(&self) -> Vec<u8> {
        labgob::encode(&self.0).unwrap()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        labrt::sleep(RESTORE_TIME);
        self.0 = labgob::decode(snapshot)?;
        Ok(())
    }
}

impl exactly_once::Service for Counters {
    const NAME: &'static str = "Counters";
}

impl RsmServer for Server<Counters> {
    type Machine = ExactlyOnce<Counters>;

    fn start_with(options: Options) -> Result<(Self, [Service; 2]), rsm::Error> {
        let server = Server::start(options, Counters::default())?;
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
