//! The encoding of a membership entry.
//!
//! ```text
//!   MAGIC (16 bytes), then for each member: id (4), kind (1), length (4), address
//! ```
//! Numbers are little-endian. Log entries have no type field, because the log's format predates
//! membership changes, so a magic prefix distinguishes this entry from a command of the service.

use crate::types::{Command, ServerId};

/// The magic prefix of a membership entry. Its last byte is the version of the format.
pub(super) const MAGIC: [u8; 16] = *b"\0raft members\xf5\x9e\x01";

/// One server in a membership entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: ServerId,
    pub kind: MemberKind,
    /// The address at which the driver reaches the server. The core does not interpret it.
    pub address: String,
}

/// Whether a server is a voter, a learner or a former member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberKind {
    Voter,
    Learner,
    /// A former member. It stays in the list, so that callers can tell which ids have been used.
    /// Raft itself allows the id to be added again, as a learner; the `members add` command of real
    /// servers refuses that.
    Removed,
}

/// The kinds, indexed by the byte that encodes them, which is their discriminant.
const KINDS: [MemberKind; 3] = [MemberKind::Voter, MemberKind::Learner, MemberKind::Removed];

impl Member {
    /// Encodes a membership as the command of a log entry.
    pub fn encode(list: &[Member]) -> Command {
        let mut bytes = MAGIC.to_vec();
        for Member { id, kind, address } in list {
            bytes.extend_from_slice(&(id.get() as u32).to_le_bytes());
            bytes.push(*kind as u8);
            bytes.extend_from_slice(&(address.len() as u32).to_le_bytes());
            bytes.extend_from_slice(address.as_bytes());
        }
        bytes.into()
    }

    /// Decodes a membership entry. Returns `None` for anything else, such as a command of the
    /// service.
    pub fn decode(command: &[u8]) -> Option<Vec<Member>> {
        let mut rest = command.strip_prefix(&MAGIC)?;
        let mut list = Vec::new();
        while !rest.is_empty() {
            list.push(take_member(&mut rest)?);
        }
        Some(list)
    }
}

/// Decodes one member and removes it from the front of `bytes`. Returns `None` if it is incomplete
/// or invalid.
fn take_member(bytes: &mut &[u8]) -> Option<Member> {
    let (id, rest) = bytes.split_first_chunk()?;
    let (kind, rest) = rest.split_first()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (address, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;

    Some(Member {
        id: ServerId::new(u32::from_le_bytes(*id)),
        kind: *KINDS.get(usize::from(*kind))?,
        address: String::from_utf8(address.to_vec()).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members of every kind, with an id above one byte and with awkward addresses.
    fn sample_members() -> Vec<Member> {
        let member = |id, kind, address: &str| Member {
            id: ServerId::new(id),
            kind,
            address: address.to_owned(),
        };
        vec![
            member(0, MemberKind::Voter, "a:1"),
            member(300, MemberKind::Removed, ""),
            member(7, MemberKind::Learner, "b c\nd"),
        ]
    }

    #[test]
    fn an_entry_contains_the_list() {
        let members = sample_members();
        assert_eq!(Member::decode(&Member::encode(&members)), Some(members));
    }

    /// A cut between two members leaves a valid entry, but never one with all of them.
    #[test]
    fn a_truncated_entry_lacks_members_or_is_rejected() {
        let members = sample_members();
        let entry = Member::encode(&members);
        for length in MAGIC.len() + 1..entry.len() {
            let decoded = Member::decode(&entry[..length]);
            assert!(decoded.is_none_or(|decoded| decoded.len() < members.len()), "{length}");
        }
    }

    #[test]
    fn a_command_of_the_service_is_no_membership_entry() {
        assert_eq!(Member::decode(b"x := 1"), None);
    }
}
