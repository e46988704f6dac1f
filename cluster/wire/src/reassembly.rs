//! Puts the chunks of long messages together again.
//!
//! A message that does not fit into one [frame](crate::frame) arrives as several with the same call
//! id. Both the number and the size of incomplete messages are limited, because a peer could
//! otherwise use up the memory by never sending their last chunks.

use std::collections::BTreeMap;

use crate::connection::CloseReason;
use crate::frame::Frame;
use crate::outbox::{Message, Outbox};

/// The maximum number of partly received messages on one connection.
const MAX_INCOMPLETE: usize = 256;

/// Messages whose last chunk has not arrived yet.
pub(crate) struct IncompleteMessages {
    /// The bytes received so far, by call id.
    messages: BTreeMap<u64, Vec<u8>>,
    /// Their total size, which must not exceed `limit`.
    bytes: usize,
    limit: usize,
}

impl IncompleteMessages {
    pub(crate) fn new(limit: usize) -> IncompleteMessages {
        IncompleteMessages { messages: BTreeMap::new(), bytes: 0, limit }
    }

    /// Adds a frame, and returns the message if this completes it. Chunks are acknowledged, but a
    /// message that has only one frame is not.
    pub(crate) fn add(
        &mut self,
        frame: Frame,
        outbox: &Outbox,
    ) -> Result<Option<Message>, CloseReason> {
        let Frame { kind, more, call, body } = frame;
        let earlier_chunks = self.messages.remove(&call);
        if !more && earlier_chunks.is_none() {
            return Ok(Some(Message { kind, call, body }));
        }

        outbox.queue_acknowledgement(body.len());
        self.bytes += body.len();
        if self.bytes > self.limit {
            return Err(CloseReason::LimitExceeded("bytes of incomplete messages"));
        }

        let mut message = earlier_chunks.unwrap_or_default();
        message.extend_from_slice(&body);
        if more {
            if self.messages.len() >= MAX_INCOMPLETE {
                return Err(CloseReason::LimitExceeded("incomplete messages"));
            }
            self.messages.insert(call, message);
            return Ok(None);
        }
        self.bytes -= message.len();
        Ok(Some(Message { kind, call, body: message }))
    }
}
