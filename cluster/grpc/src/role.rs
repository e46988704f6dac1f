//! What a client may do, depending on how it has authenticated itself.
//!
//! Every application has the token, so it must not suffice to take a cluster apart. Over the
//! servers' own protocol, the same operations need a certificate too.

use tonic::Status;

use crate::Request;

/// The kind of an authenticated client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It has a certificate, or the server has no TLS. It may make every call.
    Operator,
    /// It has no certificate, so it may not change the members or take a backup.
    Application,
}

impl Role {
    /// Checks that a client in this role may make the call.
    pub(crate) fn authorise(self, request: &Request) -> Result<(), Status> {
        // There is no wildcard, so that whoever adds a call has to decide.
        match request {
            Request::Range(_)
            | Request::Put(_)
            | Request::DeleteRange(_)
            | Request::Txn(_)
            | Request::Status(_)
            | Request::Members(_)
            | Request::Authenticate(_) => Ok(()),
            Request::AddMember(_)
            | Request::RemoveMember(_)
            | Request::UpdateMember(_)
            | Request::PromoteMember(_) => self.require_operator("a change of the members"),
        }
    }

    /// Fails unless the client is an operator. The error names the `action`.
    pub(crate) fn require_operator(self, action: &str) -> Result<(), Status> {
        match self {
            Role::Operator => Ok(()),
            Role::Application => Err(Status::permission_denied(format!(
                "kvd: the token does not permit {action}: connect with client.pem and client.key"
            ))),
        }
    }
}
