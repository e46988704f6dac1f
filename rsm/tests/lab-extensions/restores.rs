//! A clerk that outlives a restore from a backup has no request executed twice.
//!
//! The restore sets back the time by which sessions expire, so the clerk knows a time from the
//! future. Each test then loses the reply to a request, and cuts the clerk off until its session
//! has expired. The retry must not pass for a new request.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Group, LinkFaults};
use labrt::{JoinHandle, Persister};
use rsm::exactly_once::{CallError, Clerk, Server};

use crate::machines::tickets::{Request, Tickets};
use crate::seeds::for_seeds;

/// An idle session expires after one to two times this many requests.
const WINDOW: u64 = 20;

/// The link of the clerk that outlives the restore.
const LINK: &str = "client>S0";

/// Long enough for an election, and for a clerk to repeat an attempt.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// A group of one server, with a backup that is several windows old.
struct Fixture {
    group: Group,
    server: Server<Tickets>,
    backup: Persister,
    survivor: Arc<Clerk<Tickets>>,
}

fn start(group: &Group, persister: Persister) -> Server<Tickets> {
    let host = &group.hosts()[0];
    let tuning = raft::Tuning::default();
    let options =
        rsm::Options { peers: host.peers(), me: 0, persister, max_raft_state: None, tuning };
    let server = Server::start_with_window(options, Tickets::default(), WINDOW).unwrap();
    host.serve(server.services());
    server
}

impl Fixture {
    fn new() -> Fixture {
        let group = Group::new(1);
        let server = start(&group, group.hosts()[0].disk());
        let survivor = Arc::new(Clerk::new(group.ends()).unwrap());
        survivor.call(Request::Read).unwrap();

        let backup = group.hosts()[0].disk().copy();
        let fixture = Fixture { group, server, backup, survivor };
        fixture.read_repeatedly(5 * WINDOW);
        labrt::sleep(SETTLING_TIME);
        fixture.survivor.call(Request::Read).unwrap();
        fixture
    }

    /// Sends this many reads through a new clerk, and returns the number of tickets.
    fn read_repeatedly(&self, requests: u64) -> u64 {
        let network = self.group.network();
        let name = format!("other {}", labrt::random_u64());
        let clerk = Clerk::<Tickets>::new(vec![network.make_end(name.as_str()).unwrap()]).unwrap();
        network.connect(name.as_str(), "S0").unwrap();
        network.enable(name.as_str(), true).unwrap();

        let mut tickets = 0;
        for _ in 0..requests {
            tickets = clerk.call(Request::Read).unwrap();
        }
        tickets
    }

    fn restore(&mut self) {
        self.group.hosts()[0].stop_serving();
        self.server.kill();
        self.server = start(&self.group, self.backup.copy());
    }

    /// Asks for a ticket. The clerk must have made a call just now, so that it sends this at once.
    fn take_without_reply(&self) -> JoinHandle<Result<u64, CallError>> {
        let cut_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        self.group.network().set_link(LINK, cut_replies).unwrap();
        let survivor = Arc::clone(&self.survivor);
        let call = labrt::spawn(move || survivor.call(Request::Take));
        labrt::sleep(SETTLING_TIME);
        call
    }

    /// Cuts the clerk off until its session has expired, and then repairs its link.
    fn expire_session(&self) {
        let network = self.group.network();
        network.enable(LINK, false).unwrap();
        self.read_repeatedly(3 * WINDOW);
        network.set_link(LINK, LinkFaults::default()).unwrap();
        network.enable(LINK, true).unwrap();
    }
}

#[test]
fn a_call_after_a_restore_is_executed_once() {
    for_seeds(3, |_| {
        let mut fixture = Fixture::new();
        fixture.restore();
        labrt::sleep(SETTLING_TIME);
        assert_eq!(fixture.survivor.call(Request::Read), Ok(0));

        let call = fixture.take_without_reply();
        fixture.expire_session();
        assert_eq!(call.join().unwrap(), Err(CallError::Unknown));
        assert_eq!(fixture.read_repeatedly(1), 1);
    });
}

#[test]
fn a_call_during_a_restore_is_not_executed_twice() {
    for_seeds(3, |_| {
        let mut fixture = Fixture::new();
        let call = fixture.take_without_reply();
        fixture.restore();
        labrt::sleep(SETTLING_TIME);

        // The first execution is lost with all else after the backup, and the retries are refused.
        fixture.expire_session();
        assert_eq!(call.join().unwrap(), Err(CallError::Unknown));
        assert_eq!(fixture.read_repeatedly(1), 0);
        assert_eq!(fixture.survivor.call(Request::Take), Ok(1), "the clerk's next call");
    });
}

/// A restarted server lags behind the time that it has reported, until it has replayed its log.
#[test]
fn a_call_during_a_restart_gets_its_reply() {
    for_seeds(10, |_| {
        let mut fixture = Fixture::new();
        let call = fixture.take_without_reply();
        fixture.backup = fixture.group.hosts()[0].disk().copy();
        fixture.restore();

        fixture.group.network().set_link(LINK, LinkFaults::default()).unwrap();
        assert_eq!(call.join().unwrap(), Ok(1));
    });
}

/// The lab guide's `Rsm::start` reads its snapshot with this line.
fn has_snapshot(persister: &labrt::Persister) -> Result<bool, rsm::Error> {
    Ok(raft::read_snapshot(persister)?.is_some())
}

#[test]
fn a_damaged_snapshot_converts_to_an_error_of_the_start() {
    let disk = labrt::Persister::new();
    disk.save(Vec::new(), Some(b"no snapshot".to_vec())).unwrap();

    let error = has_snapshot(&disk).unwrap_err();

    assert_matches!(error, rsm::Error::Raft(raft::Error::Corrupt(_)));
}
