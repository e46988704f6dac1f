//! Translates etcd's requests into transactions of the store.
//!
//! Each translation has two results: a [`Query`], which is the transaction with the filters and
//! order (the [`Choice`]) of each range, and a [`ResponsePlan`] for building the response.
//!
//! An unsupported field is rejected by name. Otherwise a client might believe, for example, that
//! its lease is in force.

use std::collections::{BTreeMap, BTreeSet};

use grpc::Status;
use grpc::messages::{
    Compare as CompareMessage, CompareOperand, CompareResult, DeleteRangeRequest, PutRequest,
    RangeRequest, RequestKind, RequestOp, TxnRequest,
};

use super::answers::{OpPlan, ResponsePlan};
use crate::store::{
    Bytes, Choice, Choices, Compare, Keys, MAX_STEPS, Op, Operand, Order, Query, Range, Relation,
    Txn,
};

// The values of etcd's `RangeRequest.SortOrder`. The one in between means ascending.
const SORT_NONE: i32 = 0;
const SORT_DESCENDING: i32 = 2;

/// The orders, indexed by etcd's `RangeRequest.SortTarget`.
const SORT_TARGETS: [Order; 5] =
    [Order::Key, Order::Version, Order::CreateRevision, Order::ModRevision, Order::Value];

// The values of etcd's `Compare.CompareTarget`.
const TARGET_VERSION: i32 = 0;
const TARGET_CREATE: i32 = 1;
const TARGET_MOD: i32 = 2;
const TARGET_VALUE: i32 = 3;
const TARGET_LEASE: i32 = 4;

/// The store's steps for a list of requests, and the plans for their responses.
#[derive(Default)]
struct Branch {
    steps: Vec<Op>,
    /// The filters and orders, by the position of their step.
    choices: BTreeMap<u64, Choice>,
    op_plans: Vec<OpPlan>,
}

/// Translates a range, a put, a deletion or a transaction.
pub(super) fn translate(request: RequestKind) -> Result<(Query, ResponsePlan), Status> {
    let is_txn = matches!(request, RequestKind::Txn(_));
    let (compares, then, otherwise) = match request {
        RequestKind::Txn(request) => translate_txn(request)?,
        request => {
            let mut then = Branch::default();
            then.add(request)?;
            (Vec::new(), then, Branch::default())
        }
    };

    let txn = Txn { compares, then: then.steps, otherwise: otherwise.steps };
    let choices = Choices { then: then.choices, otherwise: otherwise.choices };
    let plan = ResponsePlan { then: then.op_plans, otherwise: otherwise.op_plans, is_txn };

    // The revision is checked only after execution, which is too late to stop a write.
    let has_revision = |op_plan: &OpPlan| matches!(op_plan, OpPlan::Range { revision: 1.., .. });
    let writes_with_revision =
        plan.then.iter().chain(&plan.otherwise).any(has_revision) && !txn.is_read();
    if writes_with_revision {
        return Err(unsupported("revision", "range in a txn that writes"));
    }
    Ok((Query { txn, choices }, plan))
}

/// An error that etcd also has, with etcd's prefix.
pub(super) fn invalid(text: &str) -> Status {
    Status::invalid_argument(format!("etcdserver: {text}"))
}

/// The error for a field that etcd has, but kvd lacks.
fn unsupported(field: &str, call: &str) -> Status {
    Status::unimplemented(format!("kvd does not support the field {field} of {call}"))
}

/// An empty key is an error. Otherwise a script whose variable is empty could delete everything.
fn non_empty_key(key: Vec<u8>) -> Result<Bytes, Status> {
    if key.is_empty() { Err(invalid("key is not provided")) } else { Ok(key.into()) }
}

/// Converts a range from etcd's form. An empty `end` means the single key `from`, and a zero byte
/// means all keys from `from` on.
fn translate_keys(from: Vec<u8>, end: Vec<u8>) -> Result<Keys, Status> {
    let from = non_empty_key(from)?;
    Ok(match (from.as_slice(), end.as_slice()) {
        (_, []) => Keys::One(from),
        ([0], [0]) => Keys::From(Bytes::default()),
        (_, [0]) => Keys::From(from),
        _ => Keys::Span(from, end.into()),
    })
}

// ---- Ranges, puts and deletions ----

impl Branch {
    fn add(&mut self, request: RequestKind) -> Result<(), Status> {
        match request {
            RequestKind::Range(request) => self.add_range(request),
            RequestKind::Put(request) => self.add_put(request),
            RequestKind::DeleteRange(request) => self.add_delete(request),
            RequestKind::Txn(_) => {
                Err(Status::unimplemented("kvd does not support request_txn in txn"))
            }
        }
    }

    /// All reads are linearizable, which also satisfies a request for a serializable read.
    fn add_range(&mut self, request: RangeRequest) -> Result<(), Status> {
        let choice = translate_choice(&request)?;
        let needs_values = choice.as_ref().is_some_and(|choice| choice.order == Order::Value);
        let range = Range {
            keys: translate_keys(request.key, request.range_end)?,
            // A choice applies the limit itself, after it has filtered and sorted.
            limit: if choice.is_some() { 0 } else { request.limit.max(0) as u64 },
            keys_only: request.keys_only && !needs_values,
            count_only: request.count_only,
        };

        if let Some(choice) = choice {
            self.choices.insert(self.steps.len() as u64, choice);
        }
        self.steps.push(Op::Range(range));
        self.op_plans
            .push(OpPlan::Range { is_limited: request.limit > 0, revision: request.revision });
        Ok(())
    }

    fn add_put(&mut self, request: PutRequest) -> Result<(), Status> {
        if request.lease != 0 {
            return Err(unsupported("lease", "put"));
        }
        if request.ignore_value {
            return Err(unsupported("ignore_value", "put"));
        }
        if request.ignore_lease {
            return Err(unsupported("ignore_lease", "put"));
        }

        let key = non_empty_key(request.key)?;
        self.op_plans.push(OpPlan::Put { prev_key: request.prev_kv.then(|| key.clone()) });
        self.steps.push(Op::Put { key, value: request.value.into() });
        Ok(())
    }

    fn add_delete(&mut self, request: DeleteRangeRequest) -> Result<(), Status> {
        let keys = translate_keys(request.key, request.range_end)?;
        if request.prev_kv {
            self.steps.push(Op::Range(Range::all(keys.clone())));
        }
        self.steps.push(Op::Delete(keys));
        self.op_plans.push(OpPlan::Delete { reads_first: request.prev_kv });
        Ok(())
    }
}

/// The filters and the order of a range. `None`: all its entries, in the order of their keys.
fn translate_choice(request: &RangeRequest) -> Result<Option<Choice>, Status> {
    let target =
        usize::try_from(request.sort_target).ok().and_then(|index| SORT_TARGETS.get(index));
    let is_valid_direction = (SORT_NONE..=SORT_DESCENDING).contains(&request.sort_order);
    let Some(&order) = target.filter(|_| is_valid_direction) else {
        return Err(invalid("invalid sort option"));
    };

    // A maximum of 0 means that there is none.
    let span = |min, max| (min, if max == 0 { i64::MAX } else { max });
    let choice = Choice {
        modified: span(request.min_mod_revision, request.max_mod_revision),
        created: span(request.min_create_revision, request.max_create_revision),
        order,
        is_descending: request.sort_order == SORT_DESCENDING,
        limit: request.limit.max(0) as u64,
        keys_only: request.keys_only,
    };

    let any_revision = (0, i64::MAX);
    let is_filtered = choice.modified != any_revision || choice.created != any_revision;
    let is_needed = is_filtered || choice.is_descending || order != Order::Key;
    Ok((is_needed && !request.count_only).then_some(choice))
}

// ---- Transactions ----

/// Returns the comparisons, the branch for their success, and the branch for their failure.
fn translate_txn(request: TxnRequest) -> Result<(Vec<Compare>, Branch, Branch), Status> {
    if request.compare.len().max(request.success.len()).max(request.failure.len()) > MAX_STEPS {
        return Err(invalid("too many operations in txn request"));
    }
    let compares = request.compare.into_iter().map(translate_compare).collect::<Result<_, _>>()?;
    Ok((compares, translate_branch(request.success)?, translate_branch(request.failure)?))
}

fn translate_branch(requests: Vec<RequestOp>) -> Result<Branch, Status> {
    let mut branch = Branch::default();
    for RequestOp { request } in requests {
        let request =
            request.ok_or_else(|| Status::invalid_argument("a request of txn is empty"))?;
        branch.add(request)?;
    }
    reject_duplicate_keys(&branch)?;
    Ok(branch)
}

/// etcd does not let one branch put a key twice, or both put and delete it.
fn reject_duplicate_keys(branch: &Branch) -> Result<(), Status> {
    let mut written = BTreeSet::new();
    for step in &branch.steps {
        let Op::Put { key, .. } = step else { continue };
        // As in etcd, the deletion of an open-ended range does not conflict with any put.
        let deletes = |step: &Op| match step {
            Op::Delete(Keys::From(_)) => false,
            Op::Delete(keys) => keys.contains(key.as_slice()),
            _ => false,
        };
        if !written.insert(key) || branch.steps.iter().any(deletes) {
            return Err(invalid("duplicate key given in txn request"));
        }
    }
    Ok(())
}

fn translate_compare(message: CompareMessage) -> Result<Compare, Status> {
    if !message.range_end.is_empty() {
        return Err(unsupported("range_end", "compare"));
    }
    let relation = match CompareResult::try_from(message.result) {
        Ok(CompareResult::Equal) => Relation::Equal,
        Ok(CompareResult::Greater) => Relation::Greater,
        Ok(CompareResult::Less) => Relation::Less,
        Ok(CompareResult::NotEqual) => Relation::NotEqual,
        Err(_) => return Err(Status::invalid_argument("compare has an unknown result")),
    };

    let (relation, operand) = translate_operand(relation, message.target, message.operand)?;
    Ok(Compare { key: non_empty_key(message.key)?, is: relation, to: operand })
}

/// Translates what a key is compared with. If the store cannot express the operand, as in
/// `version > -1`, the result is the same for every key, so a constant comparison takes its place.
fn translate_operand(
    relation: Relation,
    target: i32,
    operand: Option<CompareOperand>,
) -> Result<(Relation, Operand), Status> {
    // A key's numbers are unsigned, so they are greater than any negative operand.
    let numeric = |operand: fn(u64) -> Operand, number: i64| match u64::try_from(number) {
        Ok(number) => (relation, operand(number)),
        Err(_) => constant_comparison(matches!(relation, Relation::Greater | Relation::NotEqual)),
    };
    // An absent operand is 0 or empty, depending on the target.
    Ok(match (target, operand) {
        (TARGET_VERSION, None) => (relation, Operand::Version(0)),
        (TARGET_CREATE, None) => (relation, Operand::CreateRevision(0)),
        (TARGET_MOD, None) => (relation, Operand::ModRevision(0)),
        (TARGET_VALUE, None) => (relation, Operand::Value(Bytes::default())),
        (TARGET_VERSION, Some(CompareOperand::Version(version))) => {
            numeric(Operand::Version, version)
        }
        (TARGET_CREATE, Some(CompareOperand::CreateRevision(revision))) => {
            numeric(Operand::CreateRevision, revision)
        }
        (TARGET_MOD, Some(CompareOperand::ModRevision(revision))) => {
            numeric(Operand::ModRevision, revision)
        }
        (TARGET_VALUE, Some(CompareOperand::Value(value))) => {
            (relation, Operand::Value(value.into()))
        }
        // No key has a lease.
        (TARGET_LEASE, None | Some(CompareOperand::Lease(0))) => {
            constant_comparison(relation == Relation::Equal)
        }
        (TARGET_LEASE, _) => {
            return Err(Status::unimplemented("kvd does not support leases in compare"));
        }
        _ => return Err(Status::invalid_argument("target and operand of compare do not match")),
    })
}

/// A comparison that is always true or always false, because it uses a version that no key reaches.
fn constant_comparison(holds: bool) -> (Relation, Operand) {
    let relation = if holds { Relation::Less } else { Relation::Greater };
    (relation, Operand::Version(u64::MAX))
}
