//! Encodes responses as protobuf, without copying their long values.
//!
//! prost can only copy a whole message into one buffer. But an encoded message is just its fields,
//! one after the other. So here prost encodes the fields before and after those that lead to
//! values, which are passed to the [`Payload`]. The bytes are the same as prost's.

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::Payload;
use crate::messages::{
    self, DeleteRangeResponse, KeyValue, PutResponse, RangeResponse, ResponseKind, ResponseOp,
    TxnResponse,
};

/// A message that a server sends.
pub(crate) trait Protobuf: Message + Sized {
    /// Appends the encoded message. Only a message that can contain values needs its own version.
    fn write_protobuf(self, out: &mut Payload) {
        write_by_copying(&self, out);
    }
}

fn write_by_copying(message: &impl Message, out: &mut Payload) {
    let _ = message.encode(out.tail()); // encoding into a Vec cannot fail
}

/// Begins a field whose content has `length` bytes.
fn begin_field(tag: u32, length: usize, out: &mut Payload) {
    encode_key(tag, WireType::LengthDelimited, out.tail());
    encode_varint(length as u64, out.tail());
}

/// Appends each message as a field with this tag.
fn write_nested(tag: u32, messages: impl IntoIterator<Item: Protobuf>, out: &mut Payload) {
    for message in messages {
        begin_field(tag, message.encoded_len(), out);
        message.write_protobuf(out);
    }
}

impl Protobuf for KeyValue {
    fn write_protobuf(self, out: &mut Payload) {
        let KeyValue { value, lease, .. } = self;
        write_by_copying(&KeyValue { value: Default::default(), lease: 0, ..self }, out);
        if !value.is_empty() {
            begin_field(5, value.len(), out);
            out.push_value(value);
        }
        write_by_copying(&KeyValue { lease, ..Default::default() }, out);
    }
}

impl Protobuf for RangeResponse {
    fn write_protobuf(self, out: &mut Payload) {
        let RangeResponse { header, kvs, more, count } = self;
        write_by_copying(&RangeResponse { header, ..Default::default() }, out);
        write_nested(2, kvs, out);
        write_by_copying(&RangeResponse { more, count, ..Default::default() }, out);
    }
}

impl Protobuf for PutResponse {
    fn write_protobuf(self, out: &mut Payload) {
        write_by_copying(&PutResponse { prev_kv: None, ..self }, out);
        write_nested(2, self.prev_kv, out);
    }
}

impl Protobuf for DeleteRangeResponse {
    fn write_protobuf(self, out: &mut Payload) {
        write_by_copying(&DeleteRangeResponse { prev_kvs: Vec::new(), ..self }, out);
        write_nested(3, self.prev_kvs, out);
    }
}

impl Protobuf for TxnResponse {
    fn write_protobuf(self, out: &mut Payload) {
        write_by_copying(&TxnResponse { responses: Vec::new(), ..self }, out);
        write_nested(3, self.responses, out);
    }
}

impl Protobuf for ResponseOp {
    fn write_protobuf(self, out: &mut Payload) {
        match self.response {
            Some(ResponseKind::Range(response)) => write_nested(1, [response], out),
            Some(ResponseKind::Put(response)) => write_nested(2, [response], out),
            Some(ResponseKind::DeleteRange(response)) => write_nested(3, [response], out),
            None => {}
        }
    }
}

impl Protobuf for messages::AlarmResponse {}
impl Protobuf for messages::AuthenticateResponse {}
impl Protobuf for messages::DefragmentResponse {}
impl Protobuf for messages::MemberAddResponse {}
impl Protobuf for messages::MemberListResponse {}
impl Protobuf for messages::MemberPromoteResponse {}
impl Protobuf for messages::MemberRemoveResponse {}
impl Protobuf for messages::MemberUpdateResponse {}
impl Protobuf for messages::StatusResponse {}
impl Protobuf for messages::WatchRefusal {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::ResponseHeader;

    /// Every field is set, with values that are empty, copied and shared.
    #[test]
    fn responses_have_the_bytes_that_prost_gives_them() {
        let header = Some(ResponseHeader { revision: 9, ..Default::default() });
        let entry = |length| KeyValue {
            key: b"key".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 4,
            value: vec![b'v'; length].into(),
            lease: 6,
        };
        let entries = Vec::from([0, 1, 200_000].map(entry));

        let range =
            RangeResponse { header: header.clone(), kvs: entries.clone(), more: true, count: 5 };
        let put = PutResponse { header: header.clone(), prev_kv: Some(entry(100_000)) };
        let delete = DeleteRangeResponse { header: header.clone(), deleted: 3, prev_kvs: entries };
        let kinds = [
            Some(ResponseKind::Range(range)),
            Some(ResponseKind::Put(put)),
            Some(ResponseKind::Put(PutResponse::default())),
            Some(ResponseKind::DeleteRange(delete)),
            None,
        ];
        let responses = kinds.map(|response| ResponseOp { response }).into();
        let txn = TxnResponse { header, succeeded: true, responses };

        let mut payload = Payload::default();
        txn.clone().write_protobuf(&mut payload);
        assert!(payload.into_vec() == txn.encode_to_vec());
    }
}
