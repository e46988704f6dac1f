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

use crate::core::CoreServer;
use crate::message::CoreMessage;
use crate::search::{InFlight, Search};
use crate::server::{Event, Server, View};
use crate::spent::Spent;
use crate::{Action, Error, Limits, Outcome, Progress};

const SERVERS: usize = 5;
const LEADER: usize = 0;
const CANDIDATE: usize = 1;
const RECOVERING: usize = 2;
const FOLLOWERS: [usize; 2] = [3, 4];

/// The term of the forgotten vote.
const VOTE_TERM: u64 = 2;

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
    let (group, in_flight) = play_script()?;
    let events = Spent::limits(limits);
    let mut search = Search::<TimedServer, SERVERS>::new(group, in_flight, limits, events);
    let outcome = search.run(report);

    let leads = |server: &TimedServer, term| {
        server.core.node().is_leader() && server.core.node().term().get() == term
    };
    let dangerous = search.count(|group| {
        leads(group[LEADER], VOTE_TERM - 1)
            && leads(group[CANDIDATE], VOTE_TERM)
            && group[RECOVERING].wait == Wait::Offered
    });
    let recovered = search.count(|group| group[RECOVERING].core.node().past() == Past::Member);
    Ok((outcome, Coverage { dangerous, recovered }))
}

/// The servers after the script, and the messages that are not lost.
fn play_script() -> Result<(Vec<TimedServer>, Vec<InFlight<TimedMessage>>), Error> {
    let rules = Rules { recovery: true, ..Rules::PAPER };
    let group = CoreServer::group(SERVERS as u32, rules);
    let group = group.map_err(|error| Error::Start(error.to_string()))?;
    let timed = |core: CoreServer| TimedServer { core, wait: Wait::Running, is_cut_off: false };
    let mut group: Vec<TimedServer> = group.into_iter().map(timed).collect();
    group[RECOVERING].core = group[RECOVERING].core.clone().losing_disk();

    // S0 is elected, and everybody gets its first entry.
    let all: Vec<usize> = (0..SERVERS).collect();
    act_and_deliver(&mut group, LEADER, Action::ElectionTimeout, &all);
    act_and_deliver(&mut group, LEADER, Action::Propose, &all);

    // S1 starts an election, of which only S2 hears for now.
    let requests =
        act_and_deliver(&mut group, CANDIDATE, Action::ElectionTimeout, &[CANDIDATE, RECOVERING]);
    let has_voted =
        group[RECOVERING].core.node().voted_for().is_some_and(|to| to.get() == CANDIDATE);

    // S2 loses its disk with that vote, and begins to recover from S0.
    act_and_deliver(&mut group, RECOVERING, Action::Crash, &[]);
    act_and_deliver(&mut group, LEADER, Action::Heartbeat, &[LEADER, RECOVERING]);

    let is_recovering = group[RECOVERING].core.node().past() == Past::Recovering;
    if !(has_voted && is_recovering && group[CANDIDATE].counts_forgotten_vote()) {
        return Err(Error::Start("S2 does not vote for S1 and then begin to recover".to_owned()));
    }

    group[CANDIDATE].is_cut_off = true;
    let requests = requests.into_iter().filter(|(to, _)| FOLLOWERS.contains(to));
    let in_flight = requests.map(|(to, message)| InFlight { from: CANDIDATE, to, message });
    Ok((group, in_flight.collect()))
}

/// Takes an action, and delivers messages to the `reachable` servers until none is left. Returns
/// the messages of the action itself, with their receivers.
fn act_and_deliver(
    group: &mut [TimedServer],
    server: usize,
    action: Action,
    reachable: &[usize],
) -> Vec<(usize, TimedMessage)> {
    let mut first = Vec::new();
    group[server].step(Event::Own(action), &mut |to, message| first.push((to, message)));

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
struct TimedServer {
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

impl TimedServer {
    /// Whether the current leader tells this server, with `refill`, that its recovery may end.
    fn is_offer_to_end_recovery(&self, event: Event<&CoreMessage>) -> bool {
        let Event::Receive(CoreMessage::Request { request: Request::Append(args), .. }) = event
        else {
            return false;
        };
        args.refill.is_some() && args.term == self.core.node().term()
    }

    /// Whether this server is still a candidate in the election with the forgotten vote.
    fn counts_forgotten_vote(&self) -> bool {
        let node = self.core.node();
        node.id().get() == CANDIDATE
            && node.role() == RoleKind::Candidate
            && node.term().get() == VOTE_TERM
    }
}

impl Server for TimedServer {
    type Message = TimedMessage;

    fn step(
        &mut self,
        event: Event<&TimedMessage>,
        send: &mut dyn FnMut(usize, TimedMessage),
    ) -> Option<TimedServer> {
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

        if self.wait == Wait::Over && self.is_offer_to_end_recovery(event) {
            self.wait = Wait::Offered;
        }

        let was_counting = self.counts_forgotten_vote();
        let is_cut_off = self.is_cut_off;
        let mut send_core = |to, message| {
            let is_vote_request =
                matches!(message, CoreMessage::Request { request: Request::Vote(_), .. });
            if !is_cut_off || (is_vote_request && FOLLOWERS.contains(&to)) {
                send(to, TimedMessage::Core(message));
            }
        };
        let has_waited = self.wait != Wait::Running;
        self.core.handle(event, has_waited, &mut send_core);

        // The election is over, so the assumption now allows the timeout to pass.
        if was_counting && !self.counts_forgotten_vote() {
            send(RECOVERING, TimedMessage::TimeoutPassed);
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

    /// The empty list tells the search that disks may be lost, so that it does not count copies.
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
