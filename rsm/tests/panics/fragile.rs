//! A machine that panics wherever a test wants, and groups of it.

use std::time::Duration;

use labrpc::{Group, Host};
use rsm::{Options, RestoreError, Rsm, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};

use crate::support::{Bomb, TIMEOUT, Trap, wait_until};

#[derive(Default, Serialize, Deserialize)]
pub struct Request {
    pub trap: Trap,
    /// The text of the reply.
    pub reply: String,
    /// Only the caller's own copy has this.
    #[serde(skip)]
    pub _bomb: Option<Bomb>,
}

impl Request {
    pub fn with_trap(text: &str) -> Request {
        Request { trap: Trap::new(text), ..Request::default() }
    }

    pub fn with_reply(text: &str) -> Request {
        Request { reply: text.to_owned(), ..Request::default() }
    }

    pub fn with_bomb(message: &str) -> Request {
        Request { _bomb: Some(Bomb::new(message)), ..Request::default() }
    }
}

/// Counts requests. Its `trap` begins with the name of the method that panics.
#[derive(Default)]
pub struct Fragile<const VERSION: u32 = 0> {
    pub count: u64,
    pub trap: Trap,
    /// The trap of its copies, if it makes any.
    pub trap_of_copy: Option<&'static str>,
}

impl<const VERSION: u32> Fragile<VERSION> {
    pub fn with_trap(text: &str) -> Self {
        Fragile { count: 0, trap: Trap::new(text), trap_of_copy: None }
    }
}

impl<const VERSION: u32> StateMachine for Fragile<VERSION> {
    type Request = Request;
    type Reply = Trap;
    const VERSION: u32 = VERSION;

    fn do_op(&mut self, request: Request) -> Trap {
        request.trap.spring_at("do_op");
        self.count += 1;
        Trap::new(&request.reply)
    }

    fn copy_to_save(&self) -> Option<Self> {
        self.trap.spring_at("copy_to_save");
        self.trap_of_copy.map(|trap| Fragile { count: self.count, ..Self::with_trap(trap) })
    }

    fn discard(&mut self) {
        self.trap.spring_at("discard");
    }

    fn upgraded(&mut self, _: std::ops::RangeInclusive<u32>) {
        self.trap.spring_at("upgraded");
    }
}

impl<const VERSION: u32> Snapshot for Fragile<VERSION> {
    fn snapshot(&self) -> Vec<u8> {
        let is_initial = self.count == 0;
        self.trap.spring_at(if is_initial { "initial snapshot" } else { "snapshot" });
        self.count.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.count.restore(snapshot)?;
        let is_initial = self.count == 0;
        self.trap.spring_at(if is_initial { "initial restore" } else { "restore" });
        Ok(())
    }

    fn take_freed_bytes(&mut self) -> usize {
        self.trap.spring_at("take_freed_bytes");
        0
    }

    fn stored_values(&self) -> Vec<&dyn labgob::RoundTrip> {
        // A start calls this too, on the program's own thread.
        if self.count > 0 {
            self.trap.spring_at("stored_values");
        }
        Vec::new()
    }
}

pub fn options(host: &Host) -> Options {
    Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        max_raft_state: None,
        tuning: Default::default(),
    }
}

pub fn start_with<M: StateMachine>(host: &Host, options: Options, machine: M) -> Rsm<M> {
    let server = Rsm::start(options, machine).unwrap();
    host.serve(server.services(labrpc::Service::new("None")));
    server
}

pub fn start<M: StateMachine>(host: &Host, machine: M) -> Rsm<M> {
    start_with(host, options(host), machine)
}

/// Starts a harmless machine on each host.
pub fn start_all(group: &Group) -> Vec<Rsm<Fragile>> {
    group.hosts().iter().map(|host| start(host, Fragile::default())).collect()
}

/// Waits until one of the servers has executed a request as the leader, and returns it.
#[track_caller]
pub fn commit(servers: &[Rsm<Fragile>]) -> &Rsm<Fragile> {
    let commits = |server: &&Rsm<Fragile>| {
        server.submit_within(Duration::from_secs(2), Request::default()).is_ok()
    };
    let mut leader = None;
    wait_until("a leader executes a request", || {
        leader = servers.iter().find(commits);
        leader.is_some()
    });
    leader.expect("the wait has ended")
}

/// Starts a group of one, which leads for good.
pub fn start_alone(group: &Group) -> Rsm<Fragile> {
    commit(&start_all(group)).clone()
}

/// Checks that a group of one still serves requests, clients and reads.
#[track_caller]
pub fn assert_serves(server: &Rsm<Fragile>) {
    let before = server.read(TIMEOUT, |machine| machine.count).unwrap();
    server.submit(Request::default()).unwrap();

    let (sender, outcome) = labrt::oneshot::channel();
    server.submit_for_client(Request::default(), |reply| _ = sender.send(reply.map(drop)));
    assert_eq!(outcome.recv_timeout(TIMEOUT), Ok(Ok(())));
    assert!(server.read(TIMEOUT, |machine| machine.count).unwrap() >= before + 2);
}
