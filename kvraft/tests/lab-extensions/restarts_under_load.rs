//! The key/value servers [restart on the same disks](crate::same_disk), as in the example.

use kvraft::versioned::{Clerk, KvServer, Machine, Options};
use labrpc::{Group, Service};
use rsm::Rsm;
use tester::lab_test;

use crate::same_disk::{Client, Disks, restart_under_load};
use crate::same_disk_service::RsmServer;
use crate::versioned_writer::new_writer;

impl RsmServer for KvServer {
    type Machine = Machine;

    fn start_with(options: Options) -> Result<(KvServer, [Service; 2]), rsm::Error> {
        let server = KvServer::start(options)?;
        let services = server.services();
        Ok((server, services))
    }

    fn replicated(&self) -> &Rsm<Machine> {
        self.rsm()
    }

    fn new_clients(group: &Group, count: usize) -> Vec<Client> {
        (0..count).map(|number| new_writer(Clerk::new(group.ends()).unwrap(), number)).collect()
    }
}

#[test]
fn servers_restart_on_their_quick_disks() {
    lab_test!(|| restart_under_load::<KvServer>(Disks::Quick));
}

#[test]
fn servers_restart_on_their_slow_disks() {
    lab_test!(|| restart_under_load::<KvServer>(Disks::Slow));
}

#[test]
fn servers_restart_on_their_disks_on_threads() {
    restart_under_load::<KvServer>(Disks::Quick);
    restart_under_load::<KvServer>(Disks::Slow);
}
