//! The message that [releases](crate::sessions#releasing-a-reply) the last reply of a session.
//!
//! A destructor must be able to send it, and can neither wait nor search for the leader. So every
//! server gets one copy.

use std::sync::Arc;

use labrpc::waiting::Sender;
use labrpc::{ClientEnd, Encoded};

use super::{Answer, Call, Numbered, Service};

/// A release that has not been sent yet. Most are never sent, because the session's next request
/// replaces the reply.
pub(super) struct Release {
    /// A closure hides the type of the service, so that a pool of sessions need not be generic.
    broadcast: Box<dyn FnOnce(Option<Sender<()>>) + Send>,
}

impl Release {
    /// The release of the reply to the request `last`, for the servers behind `ends`.
    pub(super) fn of<M: Service>(last: Numbered<M::Request>, ends: Arc<[ClientEnd]>) -> Release {
        Release { broadcast: Box::new(move |confirm| broadcast::<M>(last, &ends, confirm)) }
    }

    /// Sends it, without blocking. `confirm` gets a value once the group has executed it, and is
    /// dropped if all servers have failed to.
    pub(super) fn send(self, confirm: Option<Sender<()>>) {
        (self.broadcast)(confirm);
    }
}

/// Sends every server a copy of the request `last`, with the id that marks it as a release.
fn broadcast<M: Service>(
    last: Numbered<M::Request>,
    ends: &[ClientEnd],
    confirm: Option<Sender<()>>,
) {
    let args = Numbered { id: last.id.release(), ..last };
    let Ok(args) = Encoded::<Call<M>>::new(&args) else { return };

    let confirm = Arc::new(parking_lot::Mutex::new(confirm));
    for end in ends {
        let confirm = Arc::clone(&confirm);
        end.call_encoded_then(&args, move |answer| {
            // `SessionEnded` is the answer to an executed release. Only the first one confirms it.
            if matches!(answer, Ok(Answer::SessionEnded)) {
                let Some(confirm) = confirm.lock().take() else { return };
                confirm.send(());
            }
        });
    }
}
