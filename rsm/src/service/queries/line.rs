//! The queue of the calls that wait on a leader for the answer to one query.
//!
//! Clients may compete for an answer, as workers do for a job. Two rules keep that fair and cheap:
//!
//! * **Tickets.** Calls are woken in the order of their tickets. The leader returns a call after at
//!   most [`HOLD_TIME`], and the client then *renews* it. The line keeps the ticket meanwhile, so
//!   that the client does not lose its place.
//! * **Claims.** A woken worker needs a moment to send the request that takes the job, and until
//!   then the query still has an answer. Its [`Claim`] keeps the next worker from being woken for
//!   the same job.
//!
//! The task in [`waiters`](super::waiters) owns all lines, and sends the replies.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use labrpc::Responder;
use labrt::Instant;
use labrt::panics::discard;
use raft::Index;

use super::{Ask, HOLD_TIME, Queries, QueryReply, Wait};
use crate::Rsm;
use crate::exactly_once::Hosts;
use crate::exactly_once::{Answer, ExactlyOnce};
use crate::service::panics::run_query;
use crate::sessions::SessionId;

/// How long a woken client has to send its request before another one is woken instead.
const CLAIM_TIME: Duration = Duration::from_millis(250);

/// A call that the leader holds.
pub(super) struct Waiter<M: Queries> {
    pub(super) caller: Responder<Ask<M>>,
    session: SessionId,
    /// When the call is returned without an answer.
    expires_at: Instant,
    /// Whether the client's own deadline is later, so that it will renew the call.
    will_renew: bool,
}

impl<M: Queries> Waiter<M> {
    pub(super) fn new(caller: Responder<Ask<M>>, wait: Wait, arrived_at: Instant) -> Waiter<M> {
        Waiter {
            caller,
            session: wait.session,
            expires_at: arrived_at + wait.left.min(HOLD_TIME),
            will_renew: wait.left > HOLD_TIME,
        }
    }
}

/// Lower tickets are woken first.
type Ticket = u64;

/// A waiter that has joined a line.
struct Queued<M: Queries> {
    ticket: Ticket,
    waiter: Waiter<M>,
}

/// The queue of waiters for one query, in the order of their tickets.
pub(super) struct Line<M: Queries> {
    query: M::Query,
    waiters: VecDeque<Queued<M>>,
    last_ticket: Ticket,
    /// The tickets of clients that are renewing their calls, each with the time at which its call
    /// returned. A ticket is kept only for [`HOLD_TIME`], so there are never more of them than
    /// there were waiters. For the first [`CLAIM_TIME`], no later waiter overtakes its holder.
    renewing: BTreeMap<Reservation, Instant>,
    claims: Vec<Claim>,
    next_run: NextRun,
}

/// When the query of a line must run again.
#[derive(PartialEq, Eq)]
enum NextRun {
    Now,
    /// Once the machine has executed a later entry than this one.
    After(Index),
}

/// The answer to a query, and how many waiters at the front of the line get it.
struct WakeUp<A> {
    answer: A,
    count: usize,
}

/// The place of a client that is renewing its call. The order of the fields sorts these by session.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reservation {
    session: SessionId,
    ticket: Ticket,
}

/// A client that was woken, and whose request is expected.
struct Claim {
    session: SessionId,
    /// The number of the session's last request at that time.
    last_request: u64,
    expires_at: Instant,
}

/// Waiters that have been removed from their queue, with the answer to send them.
pub(super) struct Released<M: Queries> {
    waiters: Vec<Queued<M>>,
    answer: QueryReply<M>,
}

impl<M: Queries> Released<M> {
    pub(super) fn respond(self) {
        for Queued { waiter, .. } in self.waiters {
            waiter.caller.respond(&self.answer);
        }
        discard(self.answer);
    }
}

impl<M: Queries> Line<M> {
    pub(super) fn new(query: M::Query) -> Line<M> {
        Line {
            query,
            waiters: VecDeque::new(),
            last_ticket: 0,
            renewing: BTreeMap::new(),
            claims: Vec::new(),
            next_run: NextRun::Now,
        }
    }

    pub(super) fn waiter_count(&self) -> usize {
        self.waiters.len()
    }

    /// Whether the line has anything to remember. Claims and tickets outlast their calls.
    pub(super) fn is_in_use(&self) -> bool {
        !self.waiters.is_empty() || !self.claims.is_empty() || !self.renewing.is_empty()
    }

    /// Adds a waiter at the end of the line, or in its old place if it renews a call.
    pub(super) fn push(&mut self, waiter: Waiter<M>) {
        // A client that waits again has given up its claim.
        self.claims.retain(|claim| claim.session != waiter.session);

        self.last_ticket += 1;
        let ticket = self.take_reserved_ticket(waiter.session).unwrap_or(self.last_ticket);

        let place = self.waiters.partition_point(|other| other.ticket < ticket);
        self.waiters.insert(place, Queued { ticket, waiter });
        self.next_run = NextRun::Now;
    }

    /// Removes and returns the lowest ticket that is kept for this session, if any.
    fn take_reserved_ticket(&mut self, session: SessionId) -> Option<Ticket> {
        let lowest = Reservation { session, ticket: 0 };
        let highest = Reservation { session, ticket: Ticket::MAX };
        let (reservation, _) = self.renewing.extract_if(lowest..=highest, |_, _| true).next()?;
        Some(reservation.ticket)
    }

    /// Moves calls to `released` if they have an answer or have timed out, or if this server is no
    /// longer the leader. `applied` is the index of the last executed entry.
    pub(super) fn release_due<H: Hosts<Service = M>>(
        &mut self,
        rsm: &Rsm<H>,
        applied: Index,
        released: &mut Vec<Released<M>>,
    ) {
        if !rsm.raft().state().is_leader() {
            self.claims.clear();
            self.renewing.clear();
            return released.push(self.release_all(Answer::NotLeader));
        }

        let now = labrt::now();
        self.waiters.retain(|queued| queued.waiter.caller.is_connected());
        self.renewing.retain(|_, returned_at| now < *returned_at + HOLD_TIME);

        // A claim can expire without a new entry, and the next waiter must then be woken.
        if self.next_run != NextRun::After(applied) || !self.claims.is_empty() {
            self.next_run = NextRun::After(applied);
            released.extend(self.release_answered(rsm, now));
        }

        if self.waiters.iter().any(|queued| queued.waiter.expires_at <= now) {
            released.push(self.release_expired(now));
        }
    }

    /// Runs the query, and removes the calls that get its answer. If it panics, all are rejected.
    fn release_answered<H: Hosts<Service = M>>(
        &mut self,
        rsm: &Rsm<H>,
        now: Instant,
    ) -> Option<Released<M>> {
        let ask = |state: &H| run_query(|| self.query_and_claim(state.hosted(), now));
        let Ok(outcome) = rsm.shared.read_machine(ask) else {
            return Some(self.release_all(Answer::NotLeader));
        };
        match outcome {
            Ok(Some(WakeUp { answer, count })) => {
                let waiters = self.waiters.drain(..count).collect();
                Some(Released { waiters, answer: Answer::Done(Some(answer)) })
            }
            Ok(None) => None,
            Err(reason) => {
                self.claims.clear();
                Some(self.release_all(Answer::Rejected(reason)))
            }
        }
    }

    fn release_all(&mut self, answer: QueryReply<M>) -> Released<M> {
        Released { waiters: self.waiters.drain(..).collect(), answer }
    }

    /// Removes the calls whose time is up, and keeps the tickets of those that will be renewed.
    fn release_expired(&mut self, now: Instant) -> Released<M> {
        let (expired, remaining): (VecDeque<_>, _) =
            self.waiters.drain(..).partition(|queued| queued.waiter.expires_at <= now);
        self.waiters = remaining;

        for Queued { ticket, waiter } in &expired {
            if waiter.will_renew {
                self.renewing.insert(Reservation { session: waiter.session, ticket: *ticket }, now);
            }
        }
        Released { waiters: expired.into(), answer: Answer::Done(None) }
    }

    /// Runs the query, and decides which waiters to wake if it has an answer.
    /// If clients compete for the answer, each of those waiters gets a claim.
    fn query_and_claim(
        &mut self,
        state: &ExactlyOnce<M>,
        now: Instant,
    ) -> Option<WakeUp<M::Answer>> {
        // A claim ends when it expires, or when its client's next request has been executed.
        let last_request = |session| state.sessions().last_number(session);
        self.claims.retain(|claim| {
            now < claim.expires_at && last_request(claim.session) == claim.last_request
        });

        let answer = state.machine().query(&self.query)?;
        let max_woken = M::waiters_to_wake(&self.query, &answer);
        let unclaimed = max_woken.saturating_sub(self.claims.len());
        let count = self.waiters_among_first(unclaimed, now);
        if count < unclaimed.min(self.waiters.len()) {
            // A waiter is held back for a client that may never renew its call, so run the query
            // again even without a new entry.
            self.next_run = NextRun::Now;
        }

        let clients_compete = max_woken != usize::MAX;
        if clients_compete {
            let woken = self.waiters.range(..count).map(|queued| queued.waiter.session);
            self.claims.extend(woken.map(|session| Claim {
                session,
                last_request: last_request(session),
                expires_at: now + CLAIM_TIME,
            }));
        }
        Some(WakeUp { answer, count })
    }

    /// How many of the first `places` positions in the line belong to waiters that are present. The
    /// others are reserved for clients that are renewing their calls.
    ///
    /// For example, if tickets 1 and 3 are present and 2 is reserved, two places hold one waiter.
    fn waiters_among_first(&self, places: usize, now: Instant) -> usize {
        let mut reserved: Vec<Ticket> = self
            .renewing
            .iter()
            .filter(|&(_, &returned_at)| now < returned_at + CLAIM_TIME)
            .map(|(reservation, _)| reservation.ticket)
            .collect();
        reserved.sort_unstable();

        for (present_ahead, waiter) in self.waiters.iter().enumerate() {
            let absent_ahead = reserved.partition_point(|ticket| *ticket < waiter.ticket);
            if present_ahead + absent_ahead >= places {
                return present_ahead;
            }
        }
        self.waiters.len()
    }
}
