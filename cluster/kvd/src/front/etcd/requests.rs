//! Translates etcd's requests into transactions of the store.
//!
//! An unsupported field is rejected by name. Otherwise a client might believe, for example, that
//! its lease is in force.

use std::collections::{BTreeMap, BTreeSet};

use grpc::Status;
use grpc::messages::{
    Compare as CompareMessage, CompareOperand, CompareResult, DeleteRangeRequest, PutRequest,
    RangeRequest, RequestKind, RequestOp, TxnRequest,
};

use super::answers::{Form, Shape};
use crate::store::{
    Bytes, Choice, Choices, Compare, Keys, MAX_STEPS, Op, Operand, Order, Query, Range, Relation,
    Txn,
};

/// The store's steps for a list of requests, and the shapes of their responses.
#[derive(Default)]
struct Branch {
    steps: Vec<Op>,
    choices: BTreeMap<u64, Choice>,
    shapes: Vec<Shape>,
}

/// Translates a range, a put, a deletion or a transaction.
pub(super) fn translate(request: RequestKind) -> Result<(Query, Form), Status> {
    let is_txn = matches!(request, RequestKind::Txn(_));
    let (compares, then, otherwise) = match request {
        RequestKind::Txn(request) => txn(request)?,
        request => {
            let mut then = Branch::default();
            then.add(request)?;
            (Vec::new(), then, Branch::default())
        }
    };
    let txn = Txn { compares, then: then.steps, otherwise: otherwise.steps };
    let choices = Choices { then: then.choices, otherwise: otherwise.choices };
    let form = Form { then: then.shapes, otherwise: otherwise.shapes, is_txn };
    // The revision is checked only after execution, which is too late to stop a write.
    let has_revision = |shape: &Shape| matches!(shape, Shape::Range { revision: 1.., .. });
    let is_late = form.then.iter().chain(&form.otherwise).any(has_revision) && !txn.is_read();
    only("range in a txn that writes", &[("revision", is_late)])?;
    Ok((Query { txn, choices }, form))
}

pub(super) fn invalid(text: &str) -> Status {
    Status::invalid_argument(format!("etcdserver: {text}"))
}

/// Rejects the first unsupported field that has a value.
fn only(call: &str, fields: &[(&str, bool)]) -> Result<(), Status> {
    match fields.iter().find(|(_, is_used)| *is_used) {
        None => Ok(()),
        Some((name, _)) => {
            let text = format!("kvd does not support the field {name} of {call}");
            Err(Status::unimplemented(text))
        }
    }
}

/// An empty key is an error. Otherwise a script whose variable is empty could delete everything.
fn key(key: Vec<u8>) -> Result<Bytes, Status> {
    if key.is_empty() { Err(invalid("key is not provided")) } else { Ok(key.into()) }
}

/// Converts a range from etcd's form. An empty `end` means the single key `from`, and a zero byte
/// means all keys from `from` on.
fn keys(from: Vec<u8>, end: Vec<u8>) -> Result<Keys, Status> {
    let from = key(from)?;
    Ok(match (from.as_slice(), end.as_slice()) {
        (_, []) => Keys::One(from),
        ([0], [0]) => Keys::From(Bytes::default()),
        (_, [0]) => Keys::From(from),
        _ => Keys::Span(from, end.into()),
    })
}

impl Branch {
    fn add(&mut self, request: RequestKind) -> Result<(), Status> {
        match request {
            RequestKind::Range(request) => self.range(request),
            RequestKind::Put(request) => self.put(request),
            RequestKind::DeleteRange(request) => self.delete(request),
            RequestKind::Txn(_) => {
                Err(Status::unimplemented("kvd does not support request_txn in txn"))
            }
        }
    }

    /// All reads are linearizable, which also satisfies a request for a serializable read.
    fn range(&mut self, request: RangeRequest) -> Result<(), Status> {
        let choice = choice(&request)?;
        let needs_values = choice.as_ref().is_some_and(|choice| choice.order == Order::Value);
        let range = Range {
            keys: keys(request.key, request.range_end)?,
            limit: if choice.is_some() { 0 } else { request.limit.max(0) as u64 },
            keys_only: request.keys_only && !needs_values,
            count_only: request.count_only,
        };
        self.choices.extend(choice.map(|choice| (self.steps.len() as u64, choice)));
        self.steps.push(Op::Range(range));
        self.shapes
            .push(Shape::Range { is_limited: request.limit > 0, revision: request.revision });
        Ok(())
    }

    fn put(&mut self, request: PutRequest) -> Result<(), Status> {
        only(
            "put",
            &[
                ("lease", request.lease != 0),
                ("ignore_value", request.ignore_value),
                ("ignore_lease", request.ignore_lease),
            ],
        )?;
        let key = key(request.key)?;
        self.shapes.push(Shape::Put(request.prev_kv.then(|| key.clone())));
        self.steps.push(Op::Put { key, value: request.value.into() });
        Ok(())
    }

    fn delete(&mut self, request: DeleteRangeRequest) -> Result<(), Status> {
        let keys = keys(request.key, request.range_end)?;
        self.steps.extend(request.prev_kv.then(|| Op::Range(Range::all(keys.clone()))));
        self.steps.push(Op::Delete(keys));
        self.shapes.push(Shape::Delete(request.prev_kv));
        Ok(())
    }
}

/// The filters and the order of a range. `None`: all its entries, in the order of their keys.
fn choice(request: &RangeRequest) -> Result<Option<Choice>, Status> {
    let order = match (request.sort_order, request.sort_target) {
        (0..=2, 0) => Order::Key,
        (0..=2, 1) => Order::Version,
        (0..=2, 2) => Order::CreateRevision,
        (0..=2, 3) => Order::ModRevision,
        (0..=2, 4) => Order::Value,
        _ => return Err(invalid("invalid sort option")),
    };
    let span = |min, max| (min, if max == 0 { i64::MAX } else { max });
    let choice = Choice {
        modified: span(request.min_mod_revision, request.max_mod_revision),
        created: span(request.min_create_revision, request.max_create_revision),
        order,
        is_descending: request.sort_order == 2,
        limit: request.limit.max(0) as u64,
        keys_only: request.keys_only,
    };
    let is_filtered = [choice.modified, choice.created] != [span(0, 0); 2];
    let is_needed = is_filtered || choice.is_descending || order != Order::Key;
    Ok((is_needed && !request.count_only).then_some(choice))
}

fn txn(request: TxnRequest) -> Result<(Vec<Compare>, Branch, Branch), Status> {
    if request.compare.len().max(request.success.len()).max(request.failure.len()) > MAX_STEPS {
        return Err(invalid("too many operations in txn request"));
    }
    let compares = request.compare.into_iter().map(compare).collect::<Result<_, _>>()?;
    Ok((compares, branch(request.success)?, branch(request.failure)?))
}

fn branch(requests: Vec<RequestOp>) -> Result<Branch, Status> {
    let mut branch = Branch::default();
    for RequestOp { request } in requests {
        branch
            .add(request.ok_or_else(|| Status::invalid_argument("a request of txn is empty"))?)?;
    }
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
    Ok(branch)
}

fn compare(message: CompareMessage) -> Result<Compare, Status> {
    only("compare", &[("range_end", !message.range_end.is_empty())])?;
    let is = match CompareResult::try_from(message.result) {
        Ok(CompareResult::Equal) => Relation::Equal,
        Ok(CompareResult::Greater) => Relation::Greater,
        Ok(CompareResult::Less) => Relation::Less,
        Ok(CompareResult::NotEqual) => Relation::NotEqual,
        Err(_) => return Err(Status::invalid_argument("compare has an unknown result")),
    };
    // Builds a comparison that is always true or always false, by using a version that no key
    // reaches.
    let always = |holds| {
        (if holds { Relation::Less } else { Relation::Greater }, Operand::Version(u64::MAX))
    };
    let number = |of: fn(u64) -> Operand, number: i64| match u64::try_from(number) {
        Ok(number) => (is, of(number)),
        Err(_) => always(matches!(is, Relation::Greater | Relation::NotEqual)),
    };
    // An absent operand is 0 or empty, depending on the target.
    let (is, to) = match (message.target, message.operand) {
        (0, None) => (is, Operand::Version(0)),
        (1, None) => (is, Operand::CreateRevision(0)),
        (2, None) => (is, Operand::ModRevision(0)),
        (3, None) => (is, Operand::Value(Bytes::default())),
        (0, Some(CompareOperand::Version(n))) => number(Operand::Version, n),
        (1, Some(CompareOperand::CreateRevision(n))) => number(Operand::CreateRevision, n),
        (2, Some(CompareOperand::ModRevision(n))) => number(Operand::ModRevision, n),
        (3, Some(CompareOperand::Value(value))) => (is, Operand::Value(value.into())),
        // No key has a lease.
        (4, None | Some(CompareOperand::Lease(0))) => always(is == Relation::Equal),
        (4, _) => return Err(Status::unimplemented("kvd does not support leases in compare")),
        _ => return Err(Status::invalid_argument("target and operand of compare do not match")),
    };
    Ok(Compare { key: key(message.key)?, is, to })
}
