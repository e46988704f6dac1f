//! Refuses requests that are too large, before they are decoded.
//!
//! A decoded request can be a hundred times as large as its bytes: an empty operation of a
//! transaction has two bytes in protobuf. So the parts of a long request are counted first.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

/// The maximum number of fields in a transaction, including those of nested transactions. etcd
/// allows 128 comparisons, and 128 operations in each branch.
const MAX_FIELDS: usize = 1024;

/// The maximum number of values in the JSON of a request. The largest valid transaction has about
/// 4,000.
const MAX_VALUES: usize = 16 << 10;

/// The maximum size of a request that contains no keys, in bytes.
pub(crate) const OTHER_BYTES: usize = 256 << 10;

/// The maximum size of a request with this gRPC path, in bytes, unless the server has a lower
/// limit.
pub(crate) fn max_bytes(path: &str) -> usize {
    if path.starts_with("/etcdserverpb.KV/") { usize::MAX } else { OTHER_BYTES }
}

pub(crate) fn too_long(max_bytes: usize) -> Status {
    Status::resource_exhausted(format!("kvd: the request has more than {max_bytes} bytes"))
}

fn too_many() -> Status {
    Status::invalid_argument("etcdserver: too many operations in txn request")
}

/// Estimates the number of values in a JSON request from its punctuation, and checks it. Keys and
/// values cannot distort the count, because they are in base64.
pub(crate) fn check_json(text: &[u8]) -> Result<(), Status> {
    let values = || text.iter().filter(|sign| matches!(sign, b',' | b'[' | b'{')).count();
    if text.len() > MAX_VALUES && values() > MAX_VALUES { Err(too_many()) } else { Ok(()) }
}

/// Checks the message of a call with this path. A malformed message is left for the decoder to
/// reject.
pub(crate) fn check_protobuf(path: &str, message: &[u8]) -> Result<(), Status> {
    if path != crate::TXN || message.len() <= MAX_FIELDS {
        return Ok(());
    }
    let (mut txns, mut count) = (vec![message], 0);
    while let Some(txn) = txns.pop() {
        for (tag, operation) in fields(txn) {
            // Fields 2 and 3 are operations. Field 4 of an operation is a transaction.
            let inner = fields(operation).filter(|(inner, _)| matches!(tag, 2 | 3) && *inner == 4);
            let before = txns.len();
            txns.extend(inner.take(MAX_FIELDS).map(|(_, txn)| txn));
            count += 1 + txns.len() - before;
            if count > MAX_FIELDS {
                return Err(too_many());
            }
        }
    }
    Ok(())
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
            assert_eq!(check_protobuf(crate::TXN, &request.encode_to_vec()).is_ok(), is_valid);
            assert_eq!(check_json(request.to_json().to_string().as_bytes()).is_ok(), is_valid);
        }
    }
}
