//! The encoding of a membership entry.
//!
//! ```text
//!   MARK (16 bytes), then for each member: id (4), kind (1), length (4), address
//! ```
//! Numbers are little-endian. Log entries have no type field, because the log's format predates
//! membership changes, so a magic prefix distinguishes this entry from a command of the service.

use crate::types::{Command, ServerId};

/// The magic prefix of a membership entry. Its last byte is the version of the format.
pub(super) const MARK: [u8; 16] = *b"\0raft members\xf5\x9e\x01";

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

impl Member {
    /// Encodes a membership as the command of a log entry.
    pub fn encode(list: &[Member]) -> Command {
        let mut bytes = MARK.to_vec();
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
        let mut rest = command.strip_prefix(&MARK)?;
        let mut list = Vec::new();
        while let Some((id, tail)) = rest.split_first_chunk() {
            let (kind, tail) = tail.split_first()?;
            let (length, tail) = tail.split_first_chunk()?;
            let (address, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            let kinds = [MemberKind::Voter, MemberKind::Learner, MemberKind::Removed];
            list.push(Member {
                id: ServerId::new(u32::from_le_bytes(*id)),
                kind: *kinds.get(usize::from(*kind))?,
                address: String::from_utf8(address.to_vec()).ok()?,
            });
            rest = tail;
        }
        rest.is_empty().then_some(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_contains_the_list() {
        let member = |id, kind, address: &str| Member {
            id: ServerId::new(id),
            kind,
            address: address.to_owned(),
        };
        let list = [
            member(0, MemberKind::Voter, "a:1"),
            member(300, MemberKind::Removed, ""),
            member(7, MemberKind::Learner, "b c\nd"),
        ];
        let entry = Member::encode(&list);
        assert_eq!(Member::decode(&entry), Some(list.to_vec()));
        for length in MARK.len() + 1..entry.len() {
            let cut = Member::decode(&entry[..length]);
            assert!(cut.is_none_or(|cut| cut.len() < list.len()), "{length}");
        }
        assert_eq!(Member::decode(b"x := 1"), None);
    }
}
