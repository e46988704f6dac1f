//! A search among five servers, one of which has lost its disk during an election. The candidate
//! still counts the vote that it has forgotten, so its recovery is safe only with an assumption
//! about time.
//!
//! **The assumption.** The longest election timeout passes on the server that lost its disk only
//! after the election in which it had voted is won or abandoned. All other timers may fire at any
//! moment. The search has no common clock, so it expresses this order by a message that no real
//! server sends: [`TimedMessage::TimeoutPassed`] leaves when the election ends, and arrives later
//! or never.
//!
//! **The start.** Five servers have too many runs from the empty state, so a script comes first:
//!
//! ```text
//!   S0       leads T1, and all have its first entry
//!   S1       is a candidate in T2 with the vote of S2; its vote requests are still in flight
//!   S2       has then lost its disk, and has got the entry again from S0, but is still recovering
//!   S3, S4   follow S0, and have not confirmed it since the loss
//! ```
//!
//! **The dangerous order.** S3 and S4 confirm S0. One of them then votes for S1, which wins. The
//! timeout passes, and S0 tells S2 that its recovery may end. If S2 accepted, S0 could commit an
//! entry with S2 and the other follower, and S1 would lack this entry.
//!
//! **The bound.** After the script, only the vote requests of S1 to S3 and S4 arrive. Its other
//! messages are lost. So S0 is not deposed, which the dangerous order requires.
//!
//! Left out: other starts, further crashes, and pre-vote and check-quorum.

use std::collections::VecDeque;
use std::fmt;

use raft_core::consensus::{Past, RoleKind, Rules};
use raft_core::messages::Request;

use crate::core::{CoreMessage, CoreServer};
use crate::search::{InFlight, Search};
use crate::server::{Event, Server, View};
use crate::spent::Spent;
use crate::{Action, Error, Limits, Outcome, Progress};

const SERVERS: usize = 5;
const LEADER: usize = 0;
const CANDIDATE: usize = 1;
const EMPTIED: usize = 2;
/// The term of the forgotten vote.
const TERM: u64 = 2;

/// A message of [`explore_forgotten_vote`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum TimedMessage {
    Core(CoreMessage),
    /// The longest election timeout has passed since the recovering server started.
    TimeoutPassed,
}

/// How many states [`explore_forgotten_vote`] found in each of the situations that it exists to
/// check. If one is 0, the limits were too small to reach that situation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Coverage {
    /// The candidate has won with the forgotten vote, and the former leader does not know it. After
    /// the timeout, that leader has told the recovering server that its recovery may end.
    pub dangerous: usize,
    /// The recovery has ended.
    pub recovered: usize,
}

/// Visits all runs of five servers from a state in which S0 leads T1, S1 is a candidate in T2, and
/// S2 has voted for S1 and has then lost its disk. The rules are those of the paper and recovery.
/// No server crashes again, whatever the limits. Of the messages of S1, only vote requests to S3
/// and S4 arrive.
///
/// Assumes that the longest election timeout passes on S2 only after S1 has won or given up.
///
/// # Errors
/// [`Error::Start`] if the rules of the core do not lead to that state.
pub fn explore_forgotten_vote(
    limits: &Limits,
    report: &mut dyn FnMut(Progress),
) -> Result<(Outcome<TimedMessage>, Coverage), Error> {
    let (group, in_flight) = start()?;
    let events = Spent::limits(limits, 0, 0);
    let mut search = Search::<Timed, SERVERS>::new(group, in_flight, limits, events);
    let outcome = search.run(report);
    let leads = |server: &Timed, term| {
        server.core.node().is_leader() && server.core.node().term().get() == term
    };
    let dangerous = search.count(|group| {
        leads(group[LEADER], TERM - 1)
            && leads(group[CANDIDATE], TERM)
            && group[EMPTIED].wait == Wait::Offered
    });
    let recovered = search.count(|group| group[EMPTIED].core.node().past() == Past::Member);
    Ok((outcome, Coverage { dangerous, recovered }))
}

/// The servers after the script, and the messages that are not lost.
fn start() -> Result<(Vec<Timed>, InFlight<TimedMessage>), Error> {
    let rules = Rules { recovery: true, ..Rules::PAPER };
    let group = CoreServer::group(SERVERS as u32, rules);
    let group = group.map_err(|error| Error::Start(error.to_string()))?;
    let timed = |core: CoreServer| Timed { core, wait: Wait::Running, is_cut_off: false };
    let mut group: Vec<Timed> = group.into_iter().map(timed).collect();
    group[EMPTIED].core = group[EMPTIED].core.clone().losing_disk();

    let all: Vec<usize> = (0..SERVERS).collect();
    act(&mut group, LEADER, Action::ElectionTimeout, &all);
    act(&mut group, LEADER, Action::Propose, &all);
    let requests = act(&mut group, CANDIDATE, Action::ElectionTimeout, &[CANDIDATE, EMPTIED]);
    let has_voted = group[EMPTIED].core.node().voted_for().is_some_and(|to| to.get() == CANDIDATE);
    act(&mut group, EMPTIED, Action::Crash, &[]);
    act(&mut group, LEADER, Action::Heartbeat, &[LEADER, EMPTIED]);

    let is_recovering = group[EMPTIED].core.node().past() == Past::Recovering;
    if !(has_voted && is_recovering && group[CANDIDATE].counts_forgotten_vote()) {
        return Err(Error::Start("S2 does not vote for S1 and then begin to recover".to_owned()));
    }
    group[CANDIDATE].is_cut_off = true;
    let requests = requests.into_iter().filter(|(to, _)| *to > EMPTIED);
    Ok((group, requests.map(|(to, request)| (CANDIDATE, to, request)).collect()))
}

/// Takes an action, and delivers messages to the `reachable` servers until none is left. Returns
/// the messages of the action itself, with their receivers.
fn act(
    group: &mut [Timed],
    at: usize,
    action: Action,
    reachable: &[usize],
) -> Vec<(usize, TimedMessage)> {
    let mut first = Vec::new();
    group[at].step(Event::Own(action), &mut |to, message| first.push((to, message)));
    let mut waiting = VecDeque::from(first.clone());
    while let Some((to, message)) = waiting.pop_front() {
        if reachable.contains(&to) {
            let mut send = |to, message| waiting.push_back((to, message));
            group[to].step(Event::Receive(&message), &mut send);
        }
    }
    first
}

/// A server that obeys the timing assumption above.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Timed {
    core: CoreServer,
    /// Changes only on the server that lost its disk.
    wait: Wait,
    /// Whether its messages are lost, except for vote requests to S3 and S4.
    is_cut_off: bool,
}

/// The state of the recovering server's wait for the longest election timeout.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Wait {
    Running,
    Over,
    /// The wait is over, and a leader has since allowed the recovery to end.
    Offered,
}

impl Timed {
    /// Whether this server is still a candidate in the election with the forgotten vote.
    fn counts_forgotten_vote(&self) -> bool {
        let node = self.core.node();
        node.id().get() == CANDIDATE
            && node.role() == RoleKind::Candidate
            && node.term().get() == TERM
    }
}

impl Server for Timed {
    type Message = TimedMessage;

    fn step(
        &mut self,
        event: Event<&TimedMessage>,
        send: &mut dyn FnMut(usize, TimedMessage),
    ) -> Option<Timed> {
        let event = match event {
            Event::Own(action) => Event::Own(action),
            Event::Receive(TimedMessage::Core(message)) => Event::Receive(message),
            Event::Receive(TimedMessage::TimeoutPassed) => {
                if self.wait == Wait::Running {
                    self.wait = Wait::Over;
                }
                return None;
            }
        };
        if let Event::Receive(CoreMessage::Request { request: Request::Append(args), .. }) = event
            && args.refill.is_some()
            && args.term == self.core.node().term()
            && self.wait == Wait::Over
        {
            self.wait = Wait::Offered;
        }
        let counted = self.counts_forgotten_vote();
        let is_cut_off = self.is_cut_off;
        let mut send_core = |to, message| {
            let asks = matches!(message, CoreMessage::Request { request: Request::Vote(_), .. });
            if !is_cut_off || asks && to > EMPTIED {
                send(to, TimedMessage::Core(message));
            }
        };
        self.core.handle(event, self.wait != Wait::Running, &mut send_core);
        if counted && !self.counts_forgotten_vote() {
            send(EMPTIED, TimedMessage::TimeoutPassed);
        }
        None
    }

    fn can(&self, action: Action) -> bool {
        action != Action::Crash && self.core.can(action)
    }

    fn is_done_with(&self, message: &TimedMessage) -> bool {
        match message {
            TimedMessage::Core(message) => self.core.is_done_with(message),
            TimedMessage::TimeoutPassed => true,
        }
    }

    fn rest_of(&self, message: &TimedMessage) -> Option<TimedMessage> {
        let TimedMessage::Core(message) = message else { return None };
        self.core.rest_of(message).map(TimedMessage::Core)
    }

    fn view(&self) -> View {
        self.core.view()
    }

    fn voters(&self) -> Option<Vec<usize>> {
        Some(Vec::new())
    }
}

impl fmt::Display for TimedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TimedMessage::Core(message) => message.fmt(f),
            TimedMessage::TimeoutPassed => {
                f.write_str("from its clock: the longest election timeout has passed")
            }
        }
    }
}
