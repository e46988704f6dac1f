//! Calls between this build and builds up to release 0.1.4.
//!
//! Those builds know a type such as `BTreeMap<Uuid, Item>` only by its *shallow* fingerprint, which
//! leaves `Item` out ([`Fingerprint::shallow_of`]). Release 0.1.5 writes the full fingerprint and
//! reads both. Neither release tells its peers which one it is, so each direction needs a rule that
//! suits both:
//!
//! * Arguments are sent with the full fingerprint. An early server refuses them before it runs a
//!   handler and names the fingerprint that it expects, so the caller sends them again with that.
//! * A reply cannot be sent twice, so a caller of unknown release gets the shallow fingerprint. The
//!   exception is the rare value that 0.1.5 would refuse in this form.
//!
//! Most types have only one fingerprint, and none of this applies to them.

use labgob::{Fingerprint, NewFields};

use crate::{CallError, MESSAGE_LIMIT, Method};

/// The shallow fingerprint of the arguments, if `error` says that the server expects it.
#[cold]
pub(crate) fn expected_by_server<M: Method>(error: &CallError) -> Option<Fingerprint> {
    error.known_arguments().filter(|known| Some(*known) == Fingerprint::shallow_of::<M::Args>())
}

/// Converts encoded arguments for a server that has refused them with `error`. Returns `None` if
/// the error has another cause.
#[cold]
pub(crate) fn convert_arguments<M: Method>(args: &[u8], error: &CallError) -> Option<Vec<u8>> {
    let shallow = expected_by_server::<M>(error)?;
    let args: M::Args = labgob::decode_with_limit(args, MESSAGE_LIMIT).ok()?;
    labgob::encode_as(&args, shallow, NewFields::Refuse, MESSAGE_LIMIT).ok()
}

/// Encodes a reply for a caller of unknown release. Returns `None` if the usual encoding is best.
#[cold]
pub(crate) fn encode_reply<M: Method>(reply: &M::Reply) -> Option<Vec<u8>> {
    let shallow = Fingerprint::shallow_of::<M::Reply>()?;
    let encoded = labgob::encode_as(reply, shallow, NewFields::Refuse, MESSAGE_LIMIT).ok()?;
    if labgob::is_ambiguous::<M::Reply>(&encoded) {
        log::warn!(
            target: "rpc",
            "no encoding of this reply to {}.{} suits both release 0.1.4 and 0.1.5, because of a \
             last field with `#[serde(default)]`; if the caller runs 0.1.4 or older, it reports \
             \"a value of another type\": rebuild it with this release",
            M::SERVICE,
            M::METHOD
        );
        return None;
    }
    Some(encoded)
}
