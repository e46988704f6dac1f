//! The settings with which a test bounds its random schedules of faults.
//!
//! [`Schedule::generate`](super::Schedule::generate) draws the size of a run from these ranges. The
//! switches leave out faults that the service under test is not meant to survive.
//!
//! The defaults demand no more than the guides of the labs do, so a test that is graded can use
//! them. Code that will run on real machines should also pass under [`Limits::harsh`].

use std::ops::RangeInclusive;

/// The ranges from which a schedule is chosen.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Numbers of servers to choose from.
    pub servers: Vec<usize>,
    pub clients: RangeInclusive<u64>,
    /// The number of operations of each client.
    pub operations: RangeInclusive<u64>,
    pub duration_ms: RangeInclusive<u64>,
    /// The number of faults, not counting those that the generator adds for a purpose: faults that
    /// last to the end, that hit each new leader, or that hit a server as it restarts.
    pub faults: RangeInclusive<u64>,
    /// The longest time for which one fault may keep servers from working or from reaching each
    /// other, in ms. By default there is no limit, so a single crash of all servers can take up
    /// most of a run, in which clients then complete hardly any operations. The limit does not
    /// apply to absences, or to the faults that strand a leader.
    pub longest_outage_ms: Option<u64>,
    /// Whether a few seeds have more than a hundred clients. The linearizability checker may run
    /// out of budget on their history, unless they spread over many partitions of the model.
    pub crowds: bool,
    /// Whether one server per run may lose its disk; only one, because entries cannot survive the
    /// loss of a majority. Leave this off if your Raft would let a server that has forgotten its
    /// vote cast a second one in the same term.
    pub empty_disks: bool,
    /// Whether servers leave the group and come back. The test must change the members.
    pub absences: bool,
    /// Whether requests of clients may arrive twice. Leave it off for a service that executes every
    /// request it receives: the course's network delivers a request at most once. Lab 4 relies on
    /// that: if the copy of a first attempt got `ErrVersion`, the clerk would wrongly report that
    /// nothing was written.
    pub client_duplicates: bool,
    /// Whether half of the schedules end with a *stranded leader*, which takes up to 4 s more: the
    /// leader is isolated until another one has committed entries, and returns when that one fails.
    /// If the test fills its log meanwhile (see [`strandings`](super::Schedule::strandings)), the
    /// longest log is not the newest one (§5.4.1).
    pub stranded_leaders: bool,
    /// Whether writes to a disk may return an error, after which the server must stop. If not, the
    /// server loses power in such a write instead. No lab demands that a Raft handles the error.
    pub failing_writes: bool,
}

impl Default for Limits {
    /// 3 to 7 servers, up to 4 clients with up to 60 operations each, up to 24 faults in 2 to 10 s.
    /// All switches are off.
    fn default() -> Limits {
        Limits {
            servers: vec![3, 3, 5, 5, 7],
            clients: 1..=4,
            operations: 10..=60,
            duration_ms: 2000..=10_000,
            faults: 3..=24,
            longest_outage_ms: None,
            crowds: false,
            empty_disks: false,
            absences: false,
            client_duplicates: false,
            stranded_leaders: false,
            failing_writes: false,
        }
    }
}

impl Limits {
    /// The defaults, with [failing writes](Limits::failing_writes) and [crowds](Limits::crowds).
    pub fn harsh() -> Limits {
        Limits { failing_writes: true, crowds: true, ..Limits::default() }
    }

    /// Sets whether one server may lose its disk.
    #[must_use]
    pub fn empty_disks(mut self, on: bool) -> Limits {
        self.empty_disks = on;
        self
    }

    /// Sets whether servers leave the group and come back.
    #[must_use]
    pub fn absences(mut self, on: bool) -> Limits {
        self.absences = on;
        self
    }

    /// Sets whether schedules may end with a stranded leader.
    #[must_use]
    pub fn stranded_leaders(mut self, on: bool) -> Limits {
        self.stranded_leaders = on;
        self
    }

    /// Sets whether requests of clients may be duplicated.
    #[must_use]
    pub fn client_duplicates(mut self, on: bool) -> Limits {
        self.client_duplicates = on;
        self
    }

    /// Shortens the duration of a fault to `longest_outage_ms`.
    pub(super) fn cap_outage(&self, lasts_ms: u64) -> u64 {
        lasts_ms.min(self.longest_outage_ms.unwrap_or(u64::MAX))
    }
}
