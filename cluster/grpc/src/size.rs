//! Refuses requests that are too large, before they are decoded.
//!
//! A decoded request can be a hundred times as large as its bytes: an empty operation of a
//! transaction has two bytes in protobuf. So the parts of a long request are counted first.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

use crate::routes;

/// The maximum number of fields in a transaction, including those of nested transactions. etcd
/// allows 128 comparisons, and 128 operations in each branch.
const MAX_FIELDS: usize = 1024;

/// The maximum number of values in the JSON of a request. The largest valid transaction has about
/// 4,000.
const MAX_VALUES: usize = 16 << 10;

/// The maximum size of a request that contains no keys, in bytes.
pub(crate) const MAX_KEYLESS_BYTES: usize = 256 << 10;

/// The protobuf tags of a transaction's two lists of operations, `success` and `failure`.
const BRANCH_TAGS: [u32; 2] = [2, 3];

/// The protobuf tag with which an operation holds a nested transaction.
const NESTED_TXN_TAG: u32 = 4;

/// The maximum size of a request with this gRPC path, in bytes, unless the server has a lower
/// limit.
pub(crate) fn max_bytes(path: &str) -> usize {
    if path.starts_with("/etcdserverpb.KV/") { usize::MAX } else { MAX_KEYLESS_BYTES }
}

/// The error for a request with too many bytes.
pub(crate) fn too_long(max_bytes: usize) -> Status {
    Status::resource_exhausted(format!("kvd: the request has more than {max_bytes} bytes"))
}

/// The error for a request with too many parts, in etcd's own words.
fn too_many() -> Status {
    Status::invalid_argument("etcdserver: too many operations in txn request")
}

/// Estimates the number of values in a JSON request from its punctuation, and checks it. Keys and
/// values cannot distort the count, because they are in base64.
pub(crate) fn check_json(text: &[u8]) -> Result<(), Status> {
    // Each value takes at least one byte, so a short request needs no counting.
    if text.len() <= MAX_VALUES {
        return Ok(());
    }
    let values = text.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count();
    if values > MAX_VALUES { Err(too_many()) } else { Ok(()) }
}

/// Checks the message of a call with this path. A malformed message is left for the decoder to
/// reject.
pub(crate) fn check_protobuf(path: &str, message: &[u8]) -> Result<(), Status> {
    if path != routes::TXN || message.len() <= MAX_FIELDS {
        return Ok(());
    }

    // A stack instead of recursion, because the client chooses the depth of the nesting.
    let mut unvisited = vec![message];
    let mut count = 0;
    while let Some(txn) = unvisited.pop() {
        for (tag, content) in fields(txn) {
            count += 1;
            if BRANCH_TAGS.contains(&tag) {
                for nested in nested_txns(content).take(MAX_FIELDS) {
                    unvisited.push(nested);
                    count += 1;
                }
            }
            if count > MAX_FIELDS {
                return Err(too_many());
            }
        }
    }
    Ok(())
}

/// The transactions in an encoded operation. Protobuf allows the field to be repeated.
fn nested_txns(operation: &[u8]) -> impl Iterator<Item = &[u8]> {
    fields(operation).filter(|(tag, _)| *tag == NESTED_TXN_TAG).map(|(_, txn)| txn)
}

/// The tag of each field, with its content if it is length-delimited. Stops at the first malformed
/// field.
fn fields(mut bytes: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, kind) = decode_key(&mut bytes).ok()?;
        if kind != WireType::LengthDelimited {
            skip_field(kind, tag, &mut bytes, DecodeContext::default()).ok()?;
            return Some((tag, &[][..]));
        }
        let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        Some((tag, bytes.split_off(..length)?))
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::json::Json as _;
    use crate::messages::{Compare, RangeRequest, RequestKind, RequestOp, TxnRequest};

    /// A transaction with `count` comparisons, and `count` such requests in each branch.
    fn txn(count: usize, request: RequestKind) -> TxnRequest {
        let branch = vec![RequestOp { request: Some(request) }; count];
        let compare = vec![Compare::default(); count];
        TxnRequest { compare, success: branch.clone(), failure: branch }
    }

    #[test]
    fn only_transactions_beyond_etcds_limit_are_refused() {
        let range = RangeRequest { key: vec![b','; 100], limit: 1, ..Default::default() };
        let largest = txn(128, RequestKind::Range(range.clone()));
        let long = txn(5000, RequestKind::Range(range));
        let nested = txn(1, RequestKind::Txn(txn(1, RequestKind::Txn(long.clone()))));
        for (request, is_valid) in [(largest, true), (long, false), (nested, false)] {
            assert_eq!(check_protobuf(routes::TXN, &request.encode_to_vec()).is_ok(), is_valid);
            assert_eq!(check_json(request.to_json().to_string().as_bytes()).is_ok(), is_valid);
        }
    }
}
