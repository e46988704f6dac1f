//! A group whose members can change, and whose servers can each run the old or the new build.
//!
//! The cluster starts servers through a callback, with which the test shares one [`Slot`] for each
//! server. The test puts the [`Program`] there, and the callback leaves the handles.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Mutex, sleep};
use raft::Raft;
use raft::membership::Directory;
use rsm::exactly_once::Clerk;
use rsm::timed::{Server, Timed};
use rsm::{Options, Rsm, StateMachine};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, fatal, hosted};

use crate::machines::sums::{announcing, second};
use crate::machines::timed_offices::{new, old};
use crate::support::{GROUP_SIZE, empty_service, member_directory};

/// The servers with which the group begins.
pub const VOTERS: [usize; GROUP_SIZE] = [0, 1, 2];
/// A further server, S3, which runs but is no member until a test adds it.
pub const SPARE: usize = GROUP_SIZE;
const SERVERS: usize = GROUP_SIZE + 1;

/// What the next start of a server runs.
#[derive(Clone, Copy)]
pub enum Program {
    /// The old build as a full service, with sessions, queries and time.
    Old,
    /// The new build as a full service.
    New,
    /// A machine that adds up numbers, on a plain [`Rsm`].
    BareOld,
    /// Its next build, which adds the request `Read`.
    BareNew,
}

/// The program of one server, and the handles from its latest start.
#[derive(Clone)]
pub struct Slot {
    program: Program,
    raft: Option<Raft>,
    /// The bare programs offer no RPCs to clients, so tests submit through these handles.
    pub bare_old: Option<Rsm<announcing::Sum>>,
    pub bare_new: Option<Rsm<second::Sum>>,
}

/// The Raft of a started server, and what the cluster hosts for it.
type Started = (Raft, Vec<Box<dyn Hosted>>);

fn start_timed<M: Timed + Default>(options: Options, directory: Directory) -> Started {
    let server = Server::start_changing(options, directory, M::default()).unwrap();
    (server.rsm().raft().clone(), vec![hosted(server.services(), move || server.kill())])
}

fn host_bare<M: StateMachine>(rsm: Rsm<M>) -> Started {
    let services = rsm.services(empty_service());
    (rsm.raft().clone(), vec![hosted(services, move || rsm.kill())])
}

/// Starts the program in the server's slot, and leaves its handles there.
fn start(setup: ServerSetup, slots: &Mutex<Vec<Slot>>) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, .. } = setup;
    let options = Options { peers: Vec::new(), me, persister, max_raft_state: None, tuning };
    let directory = member_directory(me, peers);

    let mut slot = slots.lock()[me].clone();
    let (raft, hosted) = match slot.program {
        Program::Old => start_timed::<old::Office>(options, directory),
        Program::New => start_timed::<new::Office>(options, directory),
        Program::BareOld => {
            let rsm = Rsm::start_changing(options, directory, Default::default()).unwrap();
            slot.bare_old = Some(rsm.clone());
            host_bare(rsm)
        }
        Program::BareNew => {
            let rsm = Rsm::start_changing(options, directory, Default::default()).unwrap();
            slot.bare_new = Some(rsm.clone());
            host_bare(rsm)
        }
    };
    slots.lock()[me] = Slot { raft: Some(raft), ..slot };
    hosted
}

/// A cluster whose servers can be restarted with other programs.
#[derive(Clone)]
pub struct Group {
    pub cluster: Cluster,
    slots: Arc<Mutex<Vec<Slot>>>,
}

impl Group {
    pub fn new(title: &str, program: Program) -> Group {
        let slot = Slot { program, raft: None, bare_old: None, bare_new: None };
        let slots = Arc::new(Mutex::new(vec![slot; SERVERS]));
        let started = Arc::clone(&slots);
        let options = ClusterOptions::new(SERVERS).tuning(raft::Tuning::default());
        let cluster = Cluster::new(options, move |setup| start(setup, &started));
        cluster.begin(title);
        Group { cluster, slots }
    }

    pub fn slot(&self, server: usize) -> Slot {
        self.slots.lock()[server].clone()
    }

    pub fn raft(&self, server: usize) -> Raft {
        self.slot(server).raft.expect("all were started")
    }

    /// Waits until a server leads, and returns its index.
    pub fn wait_for_leader(&self) -> usize {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        const MAX_POLLS: usize = 1000; // 10 s in all

        let leads = |server: &usize| self.raft(*server).state().is_leader();
        for _ in 0..MAX_POLLS {
            if let Some(leader) = (0..SERVERS).find(leads) {
                return leader;
            }
            sleep(POLL_INTERVAL);
        }
        fatal!("no server leads for 10 s")
    }

    pub fn restart(&self, servers: &[usize], program: Program) {
        let group = self.cluster.group(0);
        for &server in servers {
            group.shutdown_server(server);
            self.slots.lock()[server].program = program;
            group.start_server(server);
            group.connect_one(server);
        }
    }

    /// A clerk of the new build. It does not call S3, whose old build would reject a new request
    /// before the leader has seen it.
    pub fn clerk(&self) -> Clerk<new::Office> {
        let ends =
            self.cluster.make_client().ends_to(&self.cluster.group(0).server_names()[..GROUP_SIZE]);
        Clerk::new(ends).unwrap()
    }

    /// Fails if a server has stopped, as an old one does at an entry that it cannot execute.
    pub fn check_all_run(&self, after: &str) {
        sleep(Duration::from_secs(1));
        if let Some(server) = (0..SERVERS).find(|server| self.raft(*server).state().is_stopped()) {
            fatal!(
                "S{server} has the older build, and has stopped after {after}; this breaks the \
                 rule \"a release is announced only when all members can execute it\""
            );
        }
    }
}
