//! Reads a file as the history of a model.
//!
//! The file is first parsed into untyped [`Records`]. The model is known only at run time, from
//! `--model` or from those records, so [`ParsedFile::check`] has one arm for each. It converts the
//! records to that model's operations, and hands them to the generic [`Check`].

use std::io::BufRead;

use anyhow::{Result, bail};
use porcupine::formats::{
    History, KeyedHistory, Notes, Outcome, Readable, Record, Records, Rules, Value, failed_calls,
    history_with_notes, keyed_history, keys_are_inside, one_list_each,
};
use porcupine::models::{
    AppendKv, Bank, Counter, Keyed, Lease, ListAppend, Lock, MultiRegister, Mutex, PriorityQueue,
    Queue, ReentrantLock, Register, Set, VersionedKv, keyed,
};
use porcupine::workloads::{Direct, KeyValue, LeaseWithGaps};
use porcupine::{Model, Operation, Verdict};

use crate::arguments::{FailedCas, Keys, ModelName, Settings};
use crate::check::Check;
use crate::detect::detect_model;
use crate::exit::Exit;
use crate::source::read_records;
use crate::{initial, owners};

/// The models that accept `--init`.
const MODELS_WITH_INIT: [ModelName; 4] =
    [ModelName::Register, ModelName::MultiRegister, ModelName::Counter, ModelName::Bank];

/// Reads a history, and checks it with its model.
pub(crate) fn read_and_check(
    from: Box<dyn BufRead>,
    settings: &Settings,
    check: Check<'_>,
) -> Result<Exit> {
    let mut notes = Notes::default();
    let records = read_records(from, settings, &mut notes)?;
    if records.records.is_empty() && !settings.allow_empty {
        let ignored = notes.to_string();
        let remark = if ignored.is_empty() { ignored } else { format!(", only {ignored}") };
        bail!("nothing to check: the file has no operations{remark}; --allow-empty accepts that");
    }

    let name = match settings.model {
        Some(model) => model,
        None => detect_model(&records)?,
    };
    if settings.init.is_some() && !MODELS_WITH_INIT.contains(&name) {
        bail!("--init: this model always starts empty");
    }
    ParsedFile { model_name: name, records, settings, notes, check }.check()
}

/// The operations that the file records as having failed without any effect, such as a write that
/// Jepsen marks `:fail`. Each input includes the key of its object.
type FailedCalls<M> = Vec<Operation<keyed::Input<<M as Model>::Input>, <M as Model>::Output>>;

/// The parsed input, and the options for checking it.
struct ParsedFile<'a> {
    model_name: ModelName,
    records: Records,
    settings: &'a Settings,
    notes: Notes,
    check: Check<'a>,
}

impl ParsedFile<'_> {
    /// Builds the model, with the initial value from `--init`, and checks the records against it.
    fn check(mut self) -> Result<Exit> {
        let records = &self.records;
        let init = self.settings.init.as_ref();
        match self.model_name {
            ModelName::VersionedKv => self.check_store(VersionedKv),
            ModelName::AppendKv => self.check_store(AppendKv::new()),
            ModelName::Kv => self.check_keyed(KeyValue::new()),
            ModelName::Register => {
                self.check_keyed(Register::starting_at(init.cloned().unwrap_or(Value::Nil)))
            }
            ModelName::MultiRegister => {
                let values = initial::registers(init, records)?;
                self.check_direct(MultiRegister::starting_at(values))
            }
            ModelName::Counter => self.check_direct(Counter::starting_at(initial::sum(init)?)),
            ModelName::Bank => self.check_keyed(Bank::new(initial::accounts(init)?)),
            ModelName::Set => {
                let mut functions = records.records.iter().map(|record| &*record.function);
                let reads_whole_set = functions.any(|name| matches!(name, "read" | "members"));
                self.check_keyed(if reads_whole_set { Set::new() } else { Set::without_members() })
            }
            ModelName::Queue => self.check_keyed(Queue::new()),
            ModelName::PriorityQueue => self.check_keyed(PriorityQueue::new()),
            ModelName::ListAppend if one_list_each(records) => {
                self.check_direct(ListAppend::one_list_each())
            }
            ModelName::ListAppend => self.check_direct(ListAppend::new()),
            ModelName::Mutex => self.check_keyed(Mutex::new()),
            ModelName::Lock => self.number_owners()?.check_keyed(Lock),
            ModelName::ReentrantLock => self.number_owners()?.check_keyed(ReentrantLock::new()),
            ModelName::Lease => self.check_lease(),
            ModelName::LeaseWithGaps => self.check_keyed(LeaseWithGaps::new()),
        }
    }

    /// Decides how the records are interpreted for the model `M`.
    fn rules<M: Readable>(&self) -> Result<Rules> {
        let records = &self.records.records;
        let keys_inside = match self.settings.keys {
            Keys::Auto => keys_are_inside::<M>(&self.records),
            Keys::Inside => true,
            Keys::Field => false,
        };

        // A JSON line may give a read's answer in `value`. If every value is a pair, `[1 2]` could
        // then be either the value that was read, or the key 1 with the value 2. The file does not
        // show which, so the user must say.
        if self.settings.keys == Keys::Auto
            && !keys_inside
            && records.iter().any(|record| M::READS.contains(&&*record.function))
            && records.iter().all(|record| record.value.as_pair().is_some())
        {
            bail!(
                "all values are pairs: pass --keys inside if they are [key value], or --keys field"
            );
        }
        Ok(Rules {
            failed_cas_differs: self.settings.failed_cas == FailedCas::Differs,
            keys_inside,
        })
    }

    /// A client that continues after a timeout got a new number while the file was read. This
    /// restores the original numbers, and frees the records, which the check does not need.
    fn finish_reading<I, O>(&mut self, mut history: History<I, O>) -> History<I, O> {
        self.records.records = Vec::new();
        for operation in &mut history.operations {
            operation.client = self.notes.client_of(operation.client);
        }
        history
    }

    /// Returns the operations that failed without any effect. Only an explanation uses them, so the
    /// result is empty unless one was requested.
    fn read_failed<M: Readable>(&self, model: &M) -> Result<FailedCalls<M>> {
        let has_failed = |record: &Record| matches!(record.outcome, Outcome::Failed { .. });
        if !self.check.wants_explanation() || !self.records.records.iter().any(has_failed) {
            return Ok(Vec::new());
        }
        Ok(failed_calls(model, &self.records, &self.rules::<M>()?)?.operations)
    }

    /// Converts the records to the operations of one object for each key. This frees the records,
    /// so [`Self::read_failed`] must be called first.
    fn read_keyed<M: Readable>(&mut self, model: &M) -> Result<KeyedHistory<M::Input, M::Output>> {
        let rules = self.rules::<M>()?;
        let history = keyed_history(model, &self.records, &rules, &mut self.notes)?;
        Ok(self.finish_reading(history))
    }

    /// Checks the history of a key/value store. Its model handles keys itself, so it is not wrapped
    /// in [`Keyed`].
    fn check_store<M: Readable<Input: Clone, Output: Clone> + Clone>(
        &mut self,
        model: M,
    ) -> Result<Exit> {
        let rules = self.rules::<M>()?;
        let history = history_with_notes(&model, &self.records, &rules, &mut self.notes)?;
        let failed: Vec<_> = self
            .read_failed(&model)?
            .into_iter()
            .map(|keyed| Operation::pending(keyed.client, keyed.call, keyed.input.input))
            .collect();
        let history = self.finish_reading(history);
        self.check.run(model, self.model_name, &history, &failed, &self.notes)
    }

    /// Checks a history of one or more independent objects, each of which behaves like `model` and
    /// is identified by its key.
    fn check_keyed<M: Readable<Input: Clone, Output: Clone> + Clone>(
        &mut self,
        model: M,
    ) -> Result<Exit> {
        let failed = self.read_failed(&model)?;
        let history = self.read_keyed(&model)?;
        self.check.run(Keyed(model), self.model_name, &history, &failed, &self.notes)
    }

    /// Like [`ParsedFile::check_keyed`], but wraps the model in [`Direct`], whose specialised
    /// algorithm can often decide a history without a search.
    fn check_direct<M: Readable<Input: Clone, Output: Clone> + Clone>(
        &mut self,
        model: M,
    ) -> Result<Exit>
    where
        Direct<M>: Model<Input = M::Input, Output = M::Output>,
    {
        let failed = self.read_failed(&model)?;
        let history = self.read_keyed(&model)?;
        self.check.run(Keyed(Direct(model)), self.model_name, &history, &failed, &self.notes)
    }

    /// Checks the history of a lease. The model `lease` expects the tokens 1, 2, 3, while
    /// `lease-with-gaps` allows numbers to be skipped. Without `--model`, we fall back to the
    /// second if the history does not pass the first. With `--model lease`, a history whose only
    /// fault is a gap is reported as the wrong choice of model, not as a violation.
    fn check_lease(&mut self) -> Result<Exit> {
        let history = self.read_keyed(&Lease)?;
        let with_gaps = Keyed(LeaseWithGaps::new());
        let verdict = self.check.verdict(Keyed(Lease), &history)?;

        if verdict != Verdict::Ok && self.settings.model.is_none() {
            return self.check.run(with_gaps, ModelName::LeaseWithGaps, &history, &[], &self.notes);
        }
        if verdict == Verdict::Illegal && self.check.verdict(with_gaps, &history)? == Verdict::Ok {
            bail!(
                "the tokens have gaps, and those of --model lease are 1, 2, 3; \
                 with --model lease-with-gaps, the history is linearizable"
            );
        }
        self.check.run(Keyed(Lease), self.model_name, &history, &[], &self.notes)
    }

    /// Replaces the names of lock owners with the numbers that the lock models need.
    fn number_owners(&mut self) -> Result<&mut Self> {
        let keys_inside = self.rules::<Lock>()?.keys_inside;
        self.check.legend = owners::replace_names(&mut self.records.records, keys_inside)?;
        Ok(self)
    }
}
