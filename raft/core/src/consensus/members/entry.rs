//! The list of members as a log entry.
//!
//! ```text
//!   MARK (16 bytes), then for each member: id (4), kind (1), length (4), address
//! ```
//! Numbers are little-endian. Entries have no field for their type, because the log's format is
//! older than changes of the members. So the mark tells this entry from a command of the service.

use crate::types::{Command, ServerId};

/// The first bytes of an entry with members. The last byte is the version of the format.
pub(super) const MARK: [u8; 16] = *b"\0raft members\xf5\x9e\x01";

/// A server in the list that a log entry contains.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    pub id: ServerId,
    pub kind: MemberKind,
    /// For the driver, which finds the server by it. The core does not read it.
    pub address: String,
}

/// The part that a server has in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberKind {
    Voter,
    Learner,
    /// A former member. It stays in the list, so that nobody uses its id for another server.
    Removed,
}

impl Member {
    /// The log entry that makes these the members.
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

    /// The members in a log entry. `None` if it is a command of the service.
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
