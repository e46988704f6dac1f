//! The message that [releases](crate::sessions#releasing-a-reply) the last reply of a session.
//!
//! A destructor must be able to send it, and can neither wait nor search for the leader. So every
//! server gets one copy.

use std::sync::{Arc, Weak};

use labgob::Fingerprint;
use labrpc::waiting::Sender;
use labrpc::{ClientEnd, Encoded};
use parking_lot::Mutex;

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
    ends: &Arc<[ClientEnd]>,
    confirm: Option<Sender<()>>,
) {
    let args = Numbered { id: last.id.release(), ..last };
    let Ok(encoded) = Encoded::<Call<M>>::new(&args) else { return };

    let copies = Arc::new(Copies::<M> {
        args: Mutex::new(args),
        confirm: Mutex::new(confirm),
        ends: Arc::downgrade(ends),
    });
    for (server, end) in ends.iter().enumerate() {
        let copies = Arc::clone(&copies);
        end.call_encoded_then(&encoded, move |answer| {
            match answer.as_ref().err().and_then(labrpc::CallError::known_arguments) {
                Some(definition) => copies.resend_as(server, definition),
                None => copies.on_answer(answer),
            }
        });
    }
}

/// What the copies of one release share. The locks are never held across a switch point.
struct Copies<M: Service> {
    args: Mutex<Numbered<M::Request>>,
    confirm: Mutex<Option<Sender<()>>>,
    /// Weak, so that a clerk that is dropped closes its connections.
    ends: Weak<[ClientEnd]>,
}

impl<M: Service> Copies<M> {
    /// Sends a server with an older build another copy, in the `definition` that it knows.
    fn resend_as(self: Arc<Self>, server: usize, definition: Fingerprint) {
        let Some(ends) = self.ends.upgrade() else { return };
        let encode = || Encoded::<Call<M>>::older(&self.args.lock(), definition);
        let Ok(encoded) = labrpc::user_codec::encode(encode) else { return };
        ends[server].call_encoded_then(&encoded, move |answer| self.on_answer(answer));
    }

    /// `SessionEnded` is the answer to an executed release. Only the first one confirms it.
    fn on_answer(&self, answer: Result<Answer<M::Reply>, labrpc::CallError>) {
        if matches!(answer, Ok(Answer::SessionEnded)) {
            let Some(confirm) = self.confirm.lock().take() else { return };
            confirm.send(());
        }
    }
}
