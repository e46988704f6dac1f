//! The two kinds of server that can run a service, plain and timed, behind one trait.
//!
//! Both have the same methods in `rsm`, but no common trait. Each implementation below calls the
//! inherent method of the same name, which takes precedence over that of the trait.

use std::iter::FusedIterator;
use std::marker::PhantomData;

use labrt::Persister;
use raft::membership::Directory;
use rsm::exactly_once::{self, ExactlyOnce, Service};
use rsm::sessions::SESSION_WINDOW;
use rsm::timed::{self, Clocked, Timed};
use rsm::{Error, Options, Rsm, StateMachine};

/// The methods that [`exactly_once::Server`] and [`timed::Server`] have in common. Other crates
/// cannot name this trait.
pub trait Kind: Sized + 'static {
    /// The user's machine.
    type Service: Service;
    /// The replicated state: the user's machine, the sessions, and possibly the time.
    type Machine: StateMachine;

    /// Starts a server whose cluster can change its members.
    fn start(options: Options, directory: Directory, machine: Self::Service)
    -> Result<Self, Error>;

    /// Starts such a server, which keeps serving if its replies differ from a leader's.
    fn start_despite_differences(
        options: Options,
        directory: Directory,
        machine: Self::Service,
    ) -> Result<Self, Error>;

    /// The replica that this server runs.
    fn rsm(&self) -> &Rsm<Self::Machine>;

    /// Checks that this build can read `disk`, and hands the machine back.
    fn check(disk: &Persister, machine: Self::Service) -> Result<Self::Service, Error>;

    /// Executes the log on `disk`, applies `change`, and returns a snapshot of the result.
    fn replay(
        disk: Persister,
        machine: Self::Service,
        change: fn(&mut Self::Service),
    ) -> Result<Vec<u8>, Error>;

    /// Whether the machine has deadlines that this server would never tell it about.
    fn ignores_time() -> bool;
}

impl<M: Service> Kind for exactly_once::Server<M> {
    type Service = M;
    type Machine = ExactlyOnce<M>;

    fn start(options: Options, directory: Directory, machine: M) -> Result<Self, Error> {
        Self::start_changing(options, directory, machine)
    }

    fn start_despite_differences(
        options: Options,
        directory: Directory,
        machine: M,
    ) -> Result<Self, Error> {
        Self::start_despite_differences(options, Some(directory), machine, SESSION_WINDOW)
    }

    fn rsm(&self) -> &Rsm<ExactlyOnce<M>> {
        self.rsm()
    }

    fn check(disk: &Persister, machine: M) -> Result<M, Error> {
        Self::check(disk, machine)
    }

    fn replay(disk: Persister, machine: M, change: fn(&mut M)) -> Result<Vec<u8>, Error> {
        Self::replay(disk, machine, change)
    }

    fn ignores_time() -> bool {
        is_timed::<M>()
    }
}

impl<M: Timed> Kind for timed::Server<M> {
    type Service = M;
    type Machine = Clocked<M>;

    fn start(options: Options, directory: Directory, machine: M) -> Result<Self, Error> {
        Self::start_changing(options, directory, machine).map_err(mention_time)
    }

    fn start_despite_differences(
        options: Options,
        directory: Directory,
        machine: M,
    ) -> Result<Self, Error> {
        Self::start_despite_differences(options, Some(directory), machine).map_err(mention_time)
    }

    fn rsm(&self) -> &Rsm<Clocked<M>> {
        self.rsm()
    }

    fn check(disk: &Persister, machine: M) -> Result<M, Error> {
        Self::check(disk, machine).map_err(mention_time)
    }

    fn replay(disk: Persister, machine: M, change: fn(&mut M)) -> Result<Vec<u8>, Error> {
        Self::replay(disk, machine, change)
    }

    fn ignores_time() -> bool {
        false
    }
}

/// How to open the data of a service that has gained [`Timed`].
pub(super) const WITHOUT_TIME: &str = "A cluster that began without time cannot gain it: to open \
     its data, build the service without `impl Timed`, and start it with App::plain or \
     App::with_queries";

/// Adds a likely cause to the error of a timed server that cannot read its data.
fn mention_time(error: Error) -> Error {
    match error {
        Error::Raft(raft::Error::Unreadable(reason)) => {
            raft::Error::Unreadable(format!("{reason}. {WITHOUT_TIME}")).into()
        }
        other => other,
    }
}

/// Whether `M` implements [`Timed`].
///
/// Stable Rust cannot express "`M` is not `Timed`" as a bound, and guessing from the fields of the
/// state would refuse machines that work. But [`Iterator::fuse`] is documented to do nothing for a
/// [`FusedIterator`], so an iterator that claims to be fused only if `M: Timed` reveals the answer.
/// Should the standard library drop that rule, the result is `false` and no service is refused.
fn is_timed<M>() -> bool {
    /// Returns `None` once, and items from then on.
    struct Resuming<M> {
        has_ended_once: bool,
        machine: PhantomData<M>,
    }

    impl<M> Iterator for Resuming<M> {
        type Item = ();

        fn next(&mut self) -> Option<()> {
            let item = self.has_ended_once.then_some(());
            self.has_ended_once = true;
            item
        }
    }

    impl<M: Timed> FusedIterator for Resuming<M> {}

    let mut fused = Resuming::<M> { has_ended_once: false, machine: PhantomData }.fuse();
    fused.next(); // the iterator ends here
    // It can resume only if `fuse` has trusted its claim to be fused, and so only if `M: Timed`.
    fused.next().is_some()
}
