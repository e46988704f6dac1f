//! A replicated clock for services with deadlines, such as locks that expire when their holder
//! dies.
//!
//! A machine must not read a clock, because each server would see a different time. Instead, the
//! leader stamps each entry with its own clock, and all servers derive the same [`LogTime`] from
//! the stamps:
//!
//! ```text
//!   leader      A                       │ B
//!   its clock   10.0    10.4    11.0    │ 3.0     3.6
//!   entry       lock    get     tick    │ tick    tick
//!   log time     7.0     7.4     8.0    │ 8.0     8.6 ── deadline: advance() frees the lock
//! ```
//! Between two stamps of the same leader, log time advances by their difference, and between two
//! leaders it stands still. The clocks of different servers are therefore never compared.
//!
//! While the machine has a deadline, the leader writes *ticks*, which are entries without a
//! request: one at the deadline, and one each second, so that an election loses little time.
//! Without a deadline, an idle service writes nothing.
//!
//! # What a deadline promises
//! Suppose that a request sets a deadline at `now + d`.
//!
//! * **It never fires early.** It fires at least `d` after the client first sent the request,
//!   regardless of elections and restarts. This assumes that no leader's clock runs fast. A clock
//!   that is 1% fast fires it 1% early, and each forward jump of a clock shortens the wait by at
//!   most 250 ms.
//! * **It may fire late**, by up to 50 ms plus the time of one commit, plus any time without a
//!   leader, plus up to a second for each leader change.
//!
//! A client may be paused at any point, so it cannot know that it still holds a lock when it acts.
//! Give each holder an increasing number, called a *fencing token*, and have the protected resource
//! reject any number below the highest that it has seen.
//!
//! # Use
//! Implement [`Timed`], and start the servers as [`Server`] of this module. Clients are the usual
//! [`Clerk`](crate::exactly_once::Clerk). `services/jobs` is an example.
//!
//! A timed server's log and snapshots differ from those of an
//! [`exactly_once::Server`](crate::exactly_once::Server), and neither accepts the other's data. If
//! your service may need deadlines later, make it timed from the start.

mod clock;
mod server;

use std::fmt;
use std::ops::RangeInclusive;

use labgob::{Description, Fingerprint, NO_LIMIT, RoundTrip};

use crate::exactly_once::{ExactlyOnce, SessionEnded};
use crate::extensions::agreement::StateHasher;
use crate::extensions::stored::restoration::Restoration;
use crate::extensions::stored::user_types::UserTypes;
use crate::queries::Queries;
use crate::service::wrapper::Wrapper;
use crate::{RestoreError, Snapshot, StateMachine};
use clock::Clock;
pub use clock::LogTime;
pub use server::Server;
use server::Stamped;

/// A service with a clock. If it has no queries, use `()` for their types.
pub trait Timed: Queries {
    /// Tells the machine that the time is `now`, which never decreases. It is called before each
    /// request and when the next deadline is reached, with the same times on every server.
    ///
    /// Keep `now` in the state if requests need it, and expire everything that is due by then. The
    /// rules of [`StateMachine::do_op`] hold.
    fn advance(&mut self, now: LogTime);

    /// The earliest time at which [`advance`](Timed::advance) has something to do. The leader calls
    /// this 20 times a second, so keep it fast.
    fn next_deadline(&self) -> Option<LogTime>;
}

/// The replicated state of a timed service: the time, the sessions and the machine.
pub struct Clocked<M: Timed> {
    clock: Clock,
    service: ExactlyOnce<M>,
}

impl<M: Timed> Clocked<M> {
    /// The time of the last executed entry.
    pub fn now(&self) -> LogTime {
        self.clock.now()
    }

    /// The machine of the service.
    pub fn machine(&self) -> &M {
        self.service.machine()
    }

    /// See [`Wrapper::restore`].
    fn restore_saved(
        &mut self,
        snapshot: &[u8],
        restoration: Restoration,
    ) -> Result<(), RestoreError> {
        let service_snapshot = self.restore_clock(snapshot)?;
        if self.clock.has_started() {
            // The service takes a snapshot without requests for its initial state, and may skip it.
            // But ticks change the state too, so replace it unconditionally.
            return restoration.replace(&mut self.service, service_snapshot);
        }
        self.service.restore_saved(service_snapshot, restoration)
    }

    /// Restores the clock, and returns the rest of the snapshot, which belongs to the service.
    fn restore_clock<'s>(&mut self, snapshot: &'s [u8]) -> Result<&'s [u8], RestoreError> {
        let mut decoder = labgob::Decoder::with_limit(snapshot, NO_LIMIT);
        self.clock = decoder.decode()?;
        Ok(&snapshot[decoder.position()..])
    }
}

impl<M: Timed + fmt::Debug> fmt::Debug for Clocked<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clocked")
            .field("clock", &self.clock)
            .field("machine", self.machine())
            .finish_non_exhaustive()
    }
}

impl<M: Timed> StateMachine for Clocked<M> {
    type Request = Stamped<M::Request>;
    type Reply = Result<Option<M::Reply>, SessionEnded>;

    const VERSION: u32 = M::VERSION;
    const ANNOUNCES: bool = true;
    const WRAPPER: Option<Wrapper<Self>> = Some(Wrapper {
        restore: Self::restore_saved,
        take_new_reply: |clocked| clocked.service.take_new_reply(),
        user_types: UserTypes::of_service::<M>,
    });

    fn do_op(&mut self, Stamped { stamp, request }: Self::Request) -> Self::Reply {
        self.clock.advance(stamp);
        self.service.machine.advance(self.clock.now());
        match request {
            Some(request) => self.service.do_op(request),
            None => Ok(None), // a tick only advances the time
        }
    }

    fn copy_to_save(&self) -> Option<Clocked<M>> {
        Some(Clocked { clock: self.clock, service: self.service.copy_to_save()? })
    }

    fn discard(&mut self) {
        self.service.discard();
    }

    fn upgraded(&mut self, versions: RangeInclusive<u32>) {
        self.service.upgraded(versions);
    }
}

impl<M: Timed> Snapshot for Clocked<M> {
    /// The clock, then the snapshot of the sessions and the machine.
    fn snapshot(&self) -> Vec<u8> {
        self.try_snapshot(None).expect("the state and the replies can be encoded")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let service_snapshot = self.restore_clock(snapshot)?;
        self.service.restore(service_snapshot)
    }

    fn take_freed_bytes(&mut self) -> usize {
        self.service.take_freed_bytes()
    }

    fn definitions() -> Vec<Description> {
        [Clock::definitions(), ExactlyOnce::<M>::definitions()].concat()
    }

    fn stored_values(&self) -> Vec<&dyn RoundTrip> {
        self.service.stored_values()
    }

    fn hash_state(&self, hasher: &StateHasher) -> Option<u64> {
        self.service.hash_state(hasher)
    }

    fn try_snapshot(&self, older: Option<&[Fingerprint]>) -> Result<Vec<u8>, labgob::Error> {
        // During a rolling upgrade, `older` names the type definitions that old servers can read.
        // The first is that of the clock, and the others belong to the service.
        let (older_clock, older_service) =
            older.and_then(|older| older.split_at_checked(1)).unzip();

        // Insert the clock in place, because a second copy of the state could be large.
        let mut bytes = self.service.try_snapshot(older_service)?;
        bytes.splice(0..0, self.clock.try_snapshot(older_clock)?);
        Ok(bytes)
    }

    fn snapshot_as(&self, definitions: &[Fingerprint]) -> Vec<u8> {
        self.try_snapshot(Some(definitions)).expect("the state and the replies can be encoded")
    }
}
