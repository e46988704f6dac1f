//! The messages of etcd's API, version 3. Names and numbers are those of its `rpc.proto`.
//!
//! Unsupported fields are declared too, so that a server can name them when it rejects them. A
//! *revision* is the version of the whole store, which grows with every change.
//!
//! Three macros give each type both its protobuf and its JSON encoding: `messages!` declares
//! structs, `identical_messages!` several structs with the same fields, and `oneofs!` the enums for
//! protobuf's `oneof`. A field is written as:
//!
//! ```text
//! pub name: Type = (arguments of #[prost]) => "name in JSON, if it differs",
//! ```
//! An `i32` is an enumeration, whose names are in `json::variant_names`.

use prost::Enumeration;
use prost::bytes::Bytes;

use crate::Payload;
use crate::json::{
    Field, Fields, Json, begin_field, identical_messages, json_name, messages, oneofs,
};

messages! {
    /// Says which server has answered, and at which revision of the store.
    pub struct ResponseHeader {
        pub cluster_id: u64 = (uint64, tag = 1),
        pub member_id: u64 = (uint64, tag = 2),
        pub revision: i64 = (int64, tag = 3),
        pub raft_term: u64 = (uint64, tag = 4),
    }

    /// A key with its value. `version` counts its writes since it was created.
    pub struct KeyValue {
        pub key: Vec<u8> = (bytes = "vec", tag = 1),
        pub create_revision: i64 = (int64, tag = 2),
        pub mod_revision: i64 = (int64, tag = 3),
        pub version: i64 = (int64, tag = 4),
        pub value: Bytes = (bytes = "bytes", tag = 5),
        pub lease: i64 = (int64, tag = 6),
    }

    /// Reads `key`, or all keys from `key` up to but excluding `range_end`.
    pub struct RangeRequest {
        pub key: Vec<u8> = (bytes = "vec", tag = 1),
        pub range_end: Vec<u8> = (bytes = "vec", tag = 2),
        pub limit: i64 = (int64, tag = 3),
        pub revision: i64 = (int64, tag = 4),
        pub sort_order: i32 = (int32, tag = 5),
        pub sort_target: i32 = (int32, tag = 6),
        pub serializable: bool = (bool, tag = 7),
        pub keys_only: bool = (bool, tag = 8),
        pub count_only: bool = (bool, tag = 9),
        pub min_mod_revision: i64 = (int64, tag = 10),
        pub max_mod_revision: i64 = (int64, tag = 11),
        pub min_create_revision: i64 = (int64, tag = 12),
        pub max_create_revision: i64 = (int64, tag = 13),
    }

    /// `count` is the number of keys in the range. `more` says that `limit` has cut `kvs` short.
    pub struct RangeResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub kvs: Vec<KeyValue> = (message, repeated, tag = 2),
        pub more: bool = (bool, tag = 3),
        pub count: i64 = (int64, tag = 4),
    }

    /// Writes one key. `prev_kv` asks for its previous state in the response.
    pub struct PutRequest {
        pub key: Vec<u8> = (bytes = "vec", tag = 1),
        pub value: Bytes = (bytes = "bytes", tag = 2),
        pub lease: i64 = (int64, tag = 3),
        pub prev_kv: bool = (bool, tag = 4),
        pub ignore_value: bool = (bool, tag = 5),
        pub ignore_lease: bool = (bool, tag = 6),
    }

    /// Has the previous state of the key, if it existed and the request asked for it.
    pub struct PutResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub prev_kv: Option<KeyValue> = (message, optional, tag = 2),
    }

    /// Deletes the keys that a [`RangeRequest`] with the same `key` and `range_end` would read.
    pub struct DeleteRangeRequest {
        pub key: Vec<u8> = (bytes = "vec", tag = 1),
        pub range_end: Vec<u8> = (bytes = "vec", tag = 2),
        pub prev_kv: bool = (bool, tag = 3),
    }

    /// Counts the deleted keys, and lists them if the request has set `prev_kv`.
    pub struct DeleteRangeResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub deleted: i64 = (int64, tag = 2),
        pub prev_kvs: Vec<KeyValue> = (message, repeated, tag = 3),
    }

    /// One operation of a transaction.
    pub struct RequestOp {
        pub request: Option<RequestKind> = (oneof = "RequestKind", tags = "1, 2, 3, 4"),
    }

    /// The result of one [`RequestOp`].
    pub struct ResponseOp {
        pub response: Option<ResponseKind> = (oneof = "ResponseKind", tags = "1, 2, 3"),
    }

    /// One condition of a transaction.
    pub struct Compare {
        pub result: i32 = (enumeration = "CompareResult", tag = 1),
        pub target: i32 = (int32, tag = 2),
        pub key: Vec<u8> = (bytes = "vec", tag = 3),
        pub operand: Option<CompareOperand> = (oneof = "CompareOperand", tags = "4, 5, 6, 7, 8"),
        pub range_end: Vec<u8> = (bytes = "vec", tag = 64),
    }

    /// Executes `success` if all conditions hold, and `failure` otherwise, in one atomic step.
    pub struct TxnRequest {
        pub compare: Vec<Compare> = (message, repeated, tag = 1),
        pub success: Vec<RequestOp> = (message, repeated, tag = 2),
        pub failure: Vec<RequestOp> = (message, repeated, tag = 3),
    }

    /// Says whether all conditions held, with a result for each operation that was executed.
    pub struct TxnResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub succeeded: bool = (bool, tag = 2),
        pub responses: Vec<ResponseOp> = (message, repeated, tag = 3),
    }

    /// The state of the server that was asked. `leader` is a member id, and sizes are in bytes.
    pub struct StatusResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub version: String = (string, tag = 2),
        pub db_size: i64 = (int64, tag = 3) => "dbSize",
        pub leader: u64 = (uint64, tag = 4),
        pub raft_index: u64 = (uint64, tag = 5) => "raftIndex",
        pub raft_term: u64 = (uint64, tag = 6) => "raftTerm",
        pub raft_applied_index: u64 = (uint64, tag = 7) => "raftAppliedIndex",
        pub db_size_in_use: i64 = (int64, tag = 9) => "dbSizeInUse",
        /// The server receives the log without voting.
        pub is_learner: bool = (bool, tag = 10) => "isLearner",
    }

    /// Asks for the members of the cluster.
    pub struct MemberListRequest {
        /// Ignored: a server always lists the members that it knows, without asking the leader.
        pub linearizable: bool = (bool, tag = 1),
    }

    /// A server of the cluster. A learner receives the log, but does not vote.
    pub struct Member {
        pub id: u64 = (uint64, tag = 1) => "ID",
        pub name: String = (string, tag = 2),
        pub peer_urls: Vec<String> = (string, repeated, tag = 3) => "peerURLs",
        pub client_urls: Vec<String> = (string, repeated, tag = 4) => "clientURLs",
        pub is_learner: bool = (bool, tag = 5) => "isLearner",
    }

    /// Adds a server, which the other servers reach at `peer_urls`.
    pub struct MemberAddRequest {
        pub peer_urls: Vec<String> = (string, repeated, tag = 1) => "peerURLs",
        pub is_learner: bool = (bool, tag = 2) => "isLearner",
    }

    /// The new member with its id, and all members after the change.
    pub struct MemberAddResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub member: Option<Member> = (message, optional, tag = 2),
        pub members: Vec<Member> = (message, repeated, tag = 3),
    }

    /// Gives a member another address.
    pub struct MemberUpdateRequest {
        pub id: u64 = (uint64, tag = 1) => "ID",
        pub peer_urls: Vec<String> = (string, repeated, tag = 2) => "peerURLs",
    }

    /// Exchanges a password for a token, which the client sends with its later calls.
    pub struct AuthenticateRequest {
        pub name: String = (string, tag = 1),
        pub password: String = (string, tag = 2),
    }

    /// Has the token, if the password was correct.
    pub struct AuthenticateResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub token: String = (string, tag = 2),
    }

    /// A part of a backup.
    pub struct SnapshotResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        /// Bytes that follow in later parts.
        pub remaining_bytes: u64 = (uint64, tag = 2),
        pub blob: Vec<u8> = (bytes = "vec", tag = 3),
    }

    /// A request for the active alarms. kvd never has any: it rejects a write for which it has no
    /// space, and exits if its data is damaged.
    pub struct AlarmRequest {
        pub action: i32 = (int32, tag = 1),
        pub member_id: u64 = (uint64, tag = 2) => "memberID",
        pub alarm: i32 = (int32, tag = 3),
    }

    /// Lists the active alarms, so it is always empty.
    pub struct AlarmResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
        pub alarms: Vec<AlarmRequest> = (message, repeated, tag = 2),
    }

    /// Reports success, because kvd has nothing to defragment.
    pub struct DefragmentResponse {
        pub header: Option<ResponseHeader> = (message, optional, tag = 1),
    }
}

// Requests without arguments.
identical_messages! { [StatusRequest, SnapshotRequest, DefragmentRequest] {} }

// Requests that only name a member.
identical_messages! { [MemberRemoveRequest, MemberPromoteRequest] {
    pub id: u64 = (uint64, tag = 1) => "ID",
} }

// Responses that list all members.
identical_messages! { [
    MemberListResponse, MemberRemoveResponse, MemberUpdateResponse, MemberPromoteResponse
] {
    pub header: Option<ResponseHeader> = (message, optional, tag = 1),
    pub members: Vec<Member> = (message, repeated, tag = 2),
} }

oneofs! {
    /// The operation in a [`RequestOp`].
    pub enum RequestKind {
        Range(RangeRequest) = (message, tag = 1) => "request_range",
        Put(PutRequest) = (message, tag = 2) => "request_put",
        DeleteRange(DeleteRangeRequest) = (message, tag = 3) => "request_delete_range",
        Txn(TxnRequest) = (message, tag = 4) => "request_txn",
    }

    /// The result in a [`ResponseOp`].
    pub enum ResponseKind {
        Range(RangeResponse) = (message, tag = 1) => "response_range",
        Put(PutResponse) = (message, tag = 2) => "response_put",
        DeleteRange(DeleteRangeResponse) = (message, tag = 3) => "response_delete_range",
    }

    /// The value with which a [`Compare`] compares a property of its key.
    pub enum CompareOperand {
        Version(i64) = (int64, tag = 4) => "version",
        CreateRevision(i64) = (int64, tag = 5) => "create_revision",
        ModRevision(i64) = (int64, tag = 6) => "mod_revision",
        Value(Vec<u8>) = (bytes = "vec", tag = 7) => "value",
        Lease(i64) = (int64, tag = 8) => "lease",
    }
}

/// The fields of etcd's `WatchResponse` with which a server refuses a watch.
#[derive(prost::Message)]
pub(crate) struct WatchRefusal {
    #[prost(message, optional, tag = 1)]
    header: Option<ResponseHeader>,
    #[prost(int64, tag = 2)]
    watch_id: i64,
    #[prost(bool, tag = 3)]
    created: bool,
    #[prost(bool, tag = 4)]
    canceled: bool,
    #[prost(string, tag = 6)]
    cancel_reason: String,
}

impl WatchRefusal {
    pub(crate) fn new(reason: &str) -> WatchRefusal {
        WatchRefusal {
            header: Some(ResponseHeader::default()),
            watch_id: -1, // no watch exists
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
        }
    }
}

/// The operator of a [`Compare`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    Equal = 0,
    Greater = 1,
    Less = 2,
    NotEqual = 3,
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::json::read;

    /// The bytes that etcd's own client sends for `etcdctl put foo bar`.
    #[test]
    fn messages_have_etcds_bytes() {
        let put = PutRequest { key: b"foo".into(), value: "bar".into(), ..Default::default() };
        assert_eq!(put.encode_to_vec(), b"\x0a\x03foo\x12\x03bar");
        assert_eq!(PutRequest::decode(&b"\x0a\x03foo\x12\x03bar"[..]), Ok(put));
    }

    #[test]
    fn the_status_of_a_learner_has_etcds_field() {
        let status = StatusResponse { is_learner: true, ..Default::default() };
        assert_eq!(status.encode_to_vec(), [10 << 3, 1]);
        assert_eq!(status.to_json(), serde_json::json!({ "isLearner": true }));
    }

    /// The names and forms of protobuf's JSON, in both directions.
    #[test]
    fn messages_have_etcds_json() {
        let text = br#"{"compare": [{"target": "MOD", "key": "Zm9v", "modRevision": "2"}],
            "success": [{"requestPut": {"key": "Zm9v", "value": "YmFy"}}],
            "failure": [{"request_delete_range": {"key": "Zm9v"}}]}"#;
        let txn: TxnRequest = read(text).unwrap();
        assert_eq!(txn.compare[0].operand, Some(CompareOperand::ModRevision(2)));
        let put = PutRequest { key: b"foo".into(), value: "bar".into(), ..Default::default() };
        assert_eq!(txn.success[0].request, Some(RequestKind::Put(put)));
        assert_eq!(read::<TxnRequest>(txn.to_json().to_string().as_bytes()).unwrap(), txn);

        let header = Some(ResponseHeader { revision: 5, ..Default::default() });
        let deleted = DeleteRangeResponse { header, deleted: 1, prev_kvs: Vec::new() };
        let response = Some(ResponseKind::DeleteRange(deleted));
        let answer = TxnResponse { responses: vec![ResponseOp { response }], ..Default::default() };
        let deleted = serde_json::json!({ "header": { "revision": "5" }, "deleted": "1" });
        let responses = serde_json::json!([{ "response_delete_range": deleted }]);
        assert_eq!(answer.to_json(), serde_json::json!({ "responses": responses }));

        // `write_json` produces the same JSON as `to_json`.
        let mut request = Payload::default();
        let mut response = Payload::default();
        txn.write_json(&mut request);
        answer.write_json(&mut response);
        let parse =
            |text: Payload| serde_json::from_slice::<serde_json::Value>(&text.into_vec()).unwrap();
        assert_eq!((parse(request), parse(response)), (txn.to_json(), answer.to_json()));
    }

    #[test]
    fn names_with_acronyms_are_read() {
        let text = br#"{"ID": "3", "peerURLs": ["http://host:1"]}"#;
        let update = MemberUpdateRequest { id: 3, peer_urls: vec!["http://host:1".to_owned()] };
        assert_eq!(read::<MemberUpdateRequest>(text).unwrap(), update);
    }

    #[test]
    fn base64_may_use_either_alphabet_and_omit_its_padding() {
        for key in ["+/8=", "+/8", "-_8=", "-_8"] {
            let put: PutRequest = read(format!(r#"{{"key": "{key}"}}"#).as_bytes()).unwrap();
            assert_eq!(put.key, [0xfb, 0xff], "{key}");
        }
    }

    /// An error names the field and its form.
    #[test]
    fn json_with_an_error_is_refused() {
        for (text, problem) in [
            (r#"{"key": 5}"#, "key: must be a string in base64"),
            (r#"{"key": "Zm9v", "limit": "x"}"#, "limit: must be a number"),
            (r#"{"sort_order": "UP"}"#, "sort_order: must be one of NONE, ASCEND, DESCEND"),
            (r#"{"keys": "Zm9v"}"#, "there is no field keys"),
            ("[]", "must be an object"),
            ("{", "not JSON: "),
        ] {
            let refused = read::<RangeRequest>(text.as_bytes()).unwrap_err();
            assert!(refused.message().starts_with(problem), "{text}: {refused}");
        }
        assert!(read::<RangeRequest>(br#"{"newer_field": "0"}"#).is_ok());
    }
}
