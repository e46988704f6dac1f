//! The body of a request.
//!
//! ```text
//!   │ arguments │ service │ method │ length of service (u8) │ length of method (u8) │
//! ```
//! The names are at the end, so that neither side has to copy the arguments.

/// The parts of a request that has been received.
pub(crate) struct Decoded {
    pub(crate) service: String,
    pub(crate) method: String,
    pub(crate) args: Vec<u8>,
}

/// Turns encoded arguments into the body of a request.
///
/// # Panics
/// If a name is longer than 255 bytes.
pub(crate) fn encode(mut args: Vec<u8>, service: &str, method: &str) -> Vec<u8> {
    let length = |name: &str| u8::try_from(name.len()).expect("names of methods are short");
    let lengths = [length(service), length(method)];

    args.extend_from_slice(service.as_bytes());
    args.extend_from_slice(method.as_bytes());
    args.extend_from_slice(&lengths);
    args
}

/// Splits the body of a request. Returns `None` if it is too short, or if a name is not UTF-8.
pub(crate) fn decode(mut body: Vec<u8>) -> Option<Decoded> {
    let method_len = usize::from(body.pop()?);
    let service_len = usize::from(body.pop()?);
    let method = body.split_off(body.len().checked_sub(method_len)?);
    let service = body.split_off(body.len().checked_sub(service_len)?);

    Some(Decoded {
        service: String::from_utf8(service).ok()?,
        method: String::from_utf8(method).ok()?,
        args: body,
    })
}
