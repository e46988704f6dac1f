//! Shrinks the model checker's search by merging states that differ only in their messages.
//!
//! A message is *quiet* if it leaves its receiver unchanged, and at most causes replies. For
//! example, a server in term 3 just rejects a vote request of term 1. Without merging, each such
//! message would double the number of states: one in which it has been answered, and one in which
//! it has not. So after each step, the search *settles* the server that took it with every other:
//!
//! 1. Quiet messages are delivered immediately. That only adds replies to the network, which a run
//!    may ignore, so every run from the old state is still possible from the new one.
//! 2. A message that will stay quiet for ever is replaced by a canonical substitute
//!    ([`Server::rest_of`]), because no later event depends on the difference.
//!
//! A [`CoreId`] stands for a server's own state, and a [`LocalId`] for that state together with the
//! set of messages that the server has sent to each peer.

use std::rc::Rc;

use super::{
    CoreId, EMPTY_SET, Envelope, Input, LocalId, Locals, Member, MessageId, MessageOrigin, SetId,
};
use crate::server::Server;

/// One direction of the connection between two servers.
#[derive(Clone, Copy)]
struct Link {
    /// The number of the sending server, to which replies are addressed.
    sender: usize,
    /// The state of the receiving server.
    receiver: CoreId,
    /// The messages that have been sent in this direction.
    messages: SetId,
}

impl<S: Server, const N: usize> Locals<S, N> {
    /// Merges states that differ only in messages between two servers. Returns the local states
    /// that replace those of `a` and `b`.
    pub(crate) fn settle(&mut self, a: Member, b: Member) -> (LocalId, LocalId) {
        let pair = (a.local, b.local);
        if let Some(&settled) = self.settled.get(&pair) {
            return settled;
        }
        let mut local_a = self.local(a.local);
        let mut local_b = self.local(b.local);

        let mut a_to_b =
            Link { sender: a.number, receiver: local_b.core, messages: local_a.sent[b.number] };
        let mut b_to_a =
            Link { sender: b.number, receiver: local_a.core, messages: local_b.sent[a.number] };

        // A reply may cause a further one, so repeat until neither set grows.
        loop {
            let before = (a_to_b.messages, b_to_a.messages);
            b_to_a.messages = self.with_quiet_replies(b_to_a.messages, a_to_b);
            a_to_b.messages = self.with_quiet_replies(a_to_b.messages, b_to_a);
            if (a_to_b.messages, b_to_a.messages) == before {
                break;
            }
        }

        local_a.sent[b.number] = self.with_substitutes(a_to_b);
        local_b.sent[a.number] = self.with_substitutes(b_to_a);
        let settled = (self.intern_local(local_a), self.intern_local(local_b));
        self.settled.insert(pair, settled);
        settled
    }

    /// The replies to a message from `sender`, if the message does not change its receiver.
    pub(crate) fn quiet_replies(
        &mut self,
        receiver: CoreId,
        message: MessageId,
        sender: usize,
    ) -> Option<Rc<[Envelope]>> {
        // If the message causes a violation, leave it as a step for the search to report.
        let effect = self.effect(receiver, Input::Received(message)).ok()?;
        // `torn` has the states that a crash in the middle of saving could leave behind.
        let is_unchanged = effect.core == receiver && effect.torn.is_empty();
        let only_replies = effect.sent.iter().all(|sent| usize::from(sent.to) == sender);
        (is_unchanged && only_replies).then_some(effect.sent)
    }

    /// Returns `sent` plus the replies to the quiet messages of `incoming`.
    fn with_quiet_replies(&mut self, mut sent: SetId, incoming: Link) -> SetId {
        let Link { sender, receiver, messages } = incoming;
        for &id in Rc::clone(self.sets.shared(messages)).iter() {
            let Some(replies) = self.quiet_replies(receiver, id, sender) else { continue };
            for reply in replies.iter() {
                sent = self.with_message(sent, reply.message);
            }
        }
        sent
    }

    /// Keeps the messages of a link that can still change their receiver, and replaces the others
    /// with their substitutes.
    fn with_substitutes(&mut self, Link { sender, receiver, messages }: Link) -> SetId {
        let mut reduced = EMPTY_SET;
        for &id in Rc::clone(self.sets.shared(messages)).iter() {
            let stays_quiet = self.cores.get(receiver).is_done_with(self.messages.get(id))
                && self.quiet_replies(receiver, id, sender).is_some();
            let kept = if stays_quiet { self.substitute_for(receiver, id) } else { Some(id) };
            if let Some(kept) = kept {
                reduced = self.with_message(reduced, kept);
            }
        }
        reduced
    }

    /// The canonical message that replaces one which will stay quiet: for example, a request of
    /// term 0 for any stale request. `None` means that the message can be dropped, because even
    /// the replies to it no longer matter.
    pub(crate) fn substitute_for(
        &mut self,
        receiver: CoreId,
        message: MessageId,
    ) -> Option<MessageId> {
        let substitute = self.cores.get(receiver).rest_of(self.messages.get(message))?;
        let origin = MessageOrigin::Substitute { receiver, original: message };
        Some(self.intern_message(substitute, origin))
    }
}
