//! Checks that a machine's types can be stored, and reports a flaw in terms of the user's own type.

use std::any::type_name;

use labgob::{Coverage, Flaw, RoundTrip};

use crate::StateMachine;
use crate::exactly_once::Service;
use crate::extensions::agreement::ReplyType;

/// [`labgob::check_type`] for one type.
type TypeCheck = fn() -> Result<Coverage, Flaw>;

/// The user's own types inside a machine that may be one of our wrappers. A flaw that is found in
/// the wrapper is looked for again in these, so that the message names a type that the user knows.
pub struct UserTypes {
    /// The name of the machine's type.
    pub(super) machine_name: &'static str,
    check_request: TypeCheck,
    /// Set if the first stored value is the table of sessions, which holds replies.
    check_reply: Option<TypeCheck>,
    pub(crate) reply_type: ReplyType,
}

impl UserTypes {
    /// The user's types in the machine `M`, which may be a wrapper.
    pub(crate) fn of<M: StateMachine>() -> UserTypes {
        match M::WRAPPER {
            Some(wrapper) => (wrapper.user_types)(),
            None => UserTypes::of_plain::<M>(),
        }
    }

    /// The types of a machine without a wrapper.
    fn of_plain<M: StateMachine>() -> UserTypes {
        let check_request = labgob::check_type::<M::Request>;
        UserTypes {
            machine_name: type_name::<M>(),
            check_request,
            check_reply: None,
            reply_type: ReplyType::UNKNOWN,
        }
    }

    /// The types of a machine that is wrapped in sessions.
    pub(crate) fn of_service<M: Service>() -> UserTypes {
        UserTypes {
            check_reply: Some(labgob::check_type::<M::Reply>),
            reply_type: ReplyType::of::<M::Reply>(),
            ..UserTypes::of_plain::<M>()
        }
    }

    /// Checks the requests of `M`, which is the machine with all its wrappers.
    pub(super) fn check_requests<M: StateMachine>(&self) -> Result<Coverage, Flaw> {
        labgob::check_type::<M::Request>()
            .map_err(|flaw| prefer_inner_flaw(self.check_request, flaw))
    }

    /// Checks the types of all stored values.
    pub(super) fn check_state(&self, machine: &impl StateMachine) -> Result<Coverage, Flaw> {
        let mut is_complete = true;
        for (position, value) in machine.stored_values().into_iter().enumerate() {
            is_complete &= self.check_stored(position, value)? == Coverage::Complete;
        }
        Ok(if is_complete { Coverage::Complete } else { Coverage::Partial })
    }

    /// Checks the type of the stored value at `position`.
    pub(super) fn check_stored(
        &self,
        position: usize,
        value: &dyn RoundTrip,
    ) -> Result<Coverage, Flaw> {
        value.check_type().map_err(|flaw| match self.check_reply {
            Some(check_reply) if position == 0 => prefer_inner_flaw(check_reply, flaw),
            _ => flaw,
        })
    }
}

/// The flaw that `check_inner` finds in the user's type, or else that of the wrapper around it.
fn prefer_inner_flaw(check_inner: TypeCheck, wrapper_flaw: Flaw) -> Flaw {
    check_inner().err().unwrap_or(wrapper_flaw)
}
