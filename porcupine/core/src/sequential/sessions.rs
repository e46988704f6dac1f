//! Two session guarantees of Terry et al. (1994): read-your-writes and monotonic reads.
//!
//! A *session* consists of one client's answered operations in one partition. Both guarantees ask
//! whether certain operations of a session can have happened in their order, with any of the
//! partition's other writes in between. This reduces to the linearizability of a *trial* history,
//! in which the required operations run one after another, and the other writes never return:
//!
//! ```text
//!   required        ├─ write 1 ─┤  ├─ read → 2 ─┤
//!   other writes   ├─ write 2 ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─    may take effect anywhere, or not at all
//! ```
//!
//! Throughout this module, an operation is given as its *entry*, which is its index in the history.

use std::collections::BTreeMap;

use super::{Grouping, trial};
use crate::budget::Budget;
use crate::check::{Options, Verdict, check};
use crate::history::{HistoryError, Operation};
use crate::model::{Model, OperationOf};
use crate::relaxed::{Demand, Relaxed};
use crate::search::Detail;

/// Checks read-your-writes: every read must be explainable by all of its client's earlier writes to
/// the partition, in their order, interleaved with any writes of other clients, in any order.
///
/// A read is an operation that is [read-only](Model::read_only) or that
/// [reads and writes](Model::reads_and_writes), and a write is any operation that is not read-only.
/// For a model without reads, the verdict is [`Verdict::Ok`].
///
/// If an operation both reads and writes, either half may be at fault. The verdict is then
/// [`Verdict::Ok`] only if the guarantee holds for both halves, [`Verdict::Illegal`] only if the
/// half that the guarantee is about violates it, and otherwise [`Verdict::Unknown`]. The budget
/// applies to the whole check.
pub fn check_read_your_writes<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let mut checker = SessionChecker::new(model, history, options)?;
    let sessions = checker.sessions();
    worst(sessions.iter().map(|session| checker.check_own_writes(session, &session.reads)))
}

/// Checks monotonic reads: a client never sees an older state after a newer one. Its reads of a
/// partition must be explainable, in their order, by one growing sequence of writes.
///
/// [`check_read_your_writes`] describes what counts as a read, and how the budget applies.
pub fn check_monotonic_reads<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let mut checker = SessionChecker::new(model, history, options)?;
    let sessions = checker.sessions();
    worst(sessions.iter().map(|session| checker.check_monotonic(&session.reads)))
}

/// Illegal if one verdict is illegal, otherwise unknown if one is unknown. The verdicts after an
/// illegal one are not computed.
fn worst(
    verdicts: impl Iterator<Item = Result<Verdict, HistoryError>>,
) -> Result<Verdict, HistoryError> {
    let mut worst = Verdict::Ok;
    for verdict in verdicts {
        match verdict? {
            Verdict::Illegal => return Ok(Verdict::Illegal),
            Verdict::Unknown => worst = Verdict::Unknown,
            Verdict::Ok => {}
        }
    }
    Ok(worst)
}

/// What an operation counts as for the session guarantees.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Read,
    Write,
    /// An operation that changes the state and returns data, such as a dequeue.
    ReadWrite,
}

impl Role {
    fn of<M: Model>(model: &M, operation: &OperationOf<M>) -> Role {
        match operation.output() {
            output if model.read_only(&operation.input, output) => Role::Read,
            Some(output) if model.reads_and_writes(&operation.input, output) => Role::ReadWrite,
            _ => Role::Write,
        }
    }
}

/// The answered operations of one client in one partition, in order.
#[derive(Default)]
struct Session {
    entries: Vec<usize>,
    /// Those of `entries` that read.
    reads: Vec<usize>,
}

/// Checks the sessions of one history, with a common budget.
struct SessionChecker<'a, M: Model> {
    model: &'a M,
    history: &'a [OperationOf<M>],
    options: &'a Options<'a>,
    grouping: Grouping,
    /// The role of each entry.
    roles: Vec<Role>,
    /// For each partition, the operations that may change it.
    writes: Vec<Vec<usize>>,
    /// The number of steps left for all searches. Copying an operation also counts as a step.
    steps_left: u64,
}

impl<'a, M: Model<Input: Clone, Output: Clone>> SessionChecker<'a, M> {
    fn new(
        model: &'a M,
        history: &'a [OperationOf<M>],
        options: &'a Options<'a>,
    ) -> Result<Self, HistoryError> {
        let grouping = Grouping::of(model, history)?;
        let roles: Vec<Role> = history.iter().map(|operation| Role::of(model, operation)).collect();

        let mut writes = vec![Vec::new(); grouping.partition_count];
        for (entry, role) in roles.iter().enumerate() {
            if *role != Role::Read {
                writes[grouping.partition_of[entry]].push(entry);
            }
        }

        let steps_left = options.budget.steps.unwrap_or(u64::MAX);
        Ok(SessionChecker { model, history, options, grouping, roles, writes, steps_left })
    }

    /// All sessions, sorted by client and then by partition.
    fn sessions(&self) -> Vec<Session> {
        let mut sessions = Vec::new();
        for entries in &self.grouping.by_client {
            let mut by_partition: BTreeMap<usize, Session> = BTreeMap::new();
            for &entry in entries.iter().filter(|entry| self.history[**entry].returned.is_some()) {
                let session = by_partition.entry(self.grouping.partition_of[entry]).or_default();
                session.entries.push(entry);
                if self.roles[entry] != Role::Write {
                    session.reads.push(entry);
                }
            }
            sessions.extend(by_partition.into_values());
        }
        sessions
    }

    /// Checks that each of `reads` is explained together with the session's writes before it.
    ///
    /// A single order that explains several reads is more than the guarantee requires, but one
    /// usually exists. If not, each half of the reads is checked separately.
    fn check_own_writes(
        &mut self,
        session: &Session,
        reads: &[usize],
    ) -> Result<Verdict, HistoryError> {
        let required = self.with_earlier_writes(session, reads);
        if let [read] = *reads {
            return self.check_single_read(read, &required);
        }
        if self.check_in_order(&required)? == Verdict::Ok {
            return Ok(Verdict::Ok);
        }

        if self.steps_left == 0 {
            return Ok(Verdict::Unknown);
        }
        let (first, second) = reads.split_at(reads.len() / 2);
        worst([first, second].into_iter().map(|half| self.check_own_writes(session, half)))
    }

    /// Checks one read, which is the last of the `required` operations.
    fn check_single_read(
        &mut self,
        read: usize,
        required: &[usize],
    ) -> Result<Verdict, HistoryError> {
        let verdict = self.check_in_order(required)?;

        // If an earlier write also reads, its answer may be the wrong one. Try again without it.
        let has_other_reads =
            required.iter().any(|&entry| entry != read && self.is_read_write(entry));
        if verdict == Verdict::Illegal && has_other_reads {
            let demand_of = |entry| if entry == read { Demand::Answer } else { Demand::Effect };
            return self.confirm_violation(required, demand_of);
        }
        Ok(verdict)
    }

    /// Returns `reads` and the session's writes up to the last of them, in order.
    fn with_earlier_writes(&self, session: &Session, mut reads: &[usize]) -> Vec<usize> {
        let mut required = Vec::new();
        for &entry in &session.entries {
            let Some((&next_read, later_reads)) = reads.split_first() else { break };
            if entry == next_read {
                required.push(entry);
                reads = later_reads;
            } else if self.roles[entry] != Role::Read {
                required.push(entry);
            }
        }
        required
    }

    /// Checks that the reads of a session are explained by one growing sequence of writes.
    fn check_monotonic(&mut self, reads: &[usize]) -> Result<Verdict, HistoryError> {
        let verdict = self.check_in_order(reads)?;
        if verdict == Verdict::Illegal && reads.iter().any(|read| self.is_read_write(*read)) {
            return self.confirm_violation(reads, |_| Demand::Answer);
        }
        Ok(verdict)
    }

    /// Checks whether the `required` operations of a session can have happened in this order, with
    /// their recorded answers.
    fn check_in_order(&mut self, required: &[usize]) -> Result<Verdict, HistoryError> {
        if required.is_empty() {
            return Ok(Verdict::Ok);
        }
        let Some(trial) = self.build_trial(required) else { return Ok(Verdict::Unknown) };
        self.check_trial(self.model, &trial)
    }

    /// Confirms that `required` has no order even if each operation that both reads and writes is
    /// relaxed to the half that `demand_of` names. Otherwise, the verdict is unknown.
    fn confirm_violation(
        &mut self,
        required: &[usize],
        demand_of: impl Fn(usize) -> Demand,
    ) -> Result<Verdict, HistoryError> {
        let Some(strict_trial) = self.build_trial(required) else { return Ok(Verdict::Unknown) };
        let demands = required
            .iter()
            .map(|&entry| if self.is_read_write(entry) { demand_of(entry) } else { Demand::Both });
        let trial = trial::relax(strict_trial, demands);

        match self.check_trial(&Relaxed { model: self.model }, &trial)? {
            Verdict::Illegal => Ok(Verdict::Illegal),
            Verdict::Ok | Verdict::Unknown => Ok(Verdict::Unknown),
        }
    }

    /// Builds the trial history, which begins with `required`. Returns `None` if the budget is used
    /// up.
    fn build_trial(&mut self, required: &[usize]) -> Option<Vec<OperationOf<M>>> {
        let writes = &self.writes[self.grouping.partition_of[*required.first()?]];
        self.steps_left = self.steps_left.saturating_sub((required.len() + writes.len()) as u64);
        if self.steps_left == 0 || self.options.budget.stop.is_some_and(|stop| stop()) {
            self.steps_left = 0;
            return None;
        }
        Some(trial::build(self.history, required, writes))
    }

    /// Checks a trial for linearizability, and charges the steps to the common budget.
    fn check_trial<N: Model>(
        &mut self,
        model: &N,
        trial: &[OperationOf<N>],
    ) -> Result<Verdict, HistoryError> {
        let budget = Budget { steps: Some(self.steps_left), ..self.options.budget };
        let options = Options { budget, ..*self.options };
        let report = check(model, trial, &options, Detail::Verdict)?;
        self.steps_left = self.steps_left.saturating_sub(report.steps());
        Ok(report.verdict())
    }

    fn is_read_write(&self, entry: usize) -> bool {
        self.roles[entry] == Role::ReadWrite
    }
}
