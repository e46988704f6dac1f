//! A *receipt* sums up a leader's replies to a range of entries. It follows a request in the log,
//! or the no-op that a leader writes before it hands over:
//!
//! ```text
//!   │ Operation, a labgob value │ format: 1 │ range: 16 │ outline: 12 │ build: 4 │ type: 4 │
//!   └─────────────────────────── one command, with sizes in bytes ──────────────────────────┘
//! ```
//! Every release ignores what it does not know after the operation. So receipts need no activation,
//! and a server can go back to an earlier release. They have a fixed layout, because as labgob
//! values they would cost more than all other steps of the comparison.
//!
//! Receipts are stored data. If you change what one means, or how an [`Outline`] is computed,
//! change [`FORMAT`] too, so that earlier releases ignore the new ones.

use labgob::{Coverage, Decoder, Fingerprint, NO_LIMIT};

use super::build::BuildId;
use super::outline::{Outline, View, may_be_json, mix, signs_of_zeros};
use crate::entry::Entry;
use crate::exactly_once::Saved;

/// The first byte of a receipt. Those of format 1, in the logs of release 0.2.0, are ignored.
const FORMAT: u8 = 2;

/// The view of a reply. It leaves out floats, because processors round differently, and JSON, which
/// may hold them. Other text counts only within one build, because libraries and compilers reword
/// their errors.
#[derive(Clone, Copy)]
pub(super) struct ReplyView;

impl View for ReplyView {
    /// Sums up the squares of the bytes. Their order must not count, because a message may list the
    /// keys of a hash table. The sum has 16 bits, so that one instruction handles several bytes.
    #[inline]
    fn text(self, text: &str) -> Outline {
        let counted = if may_be_json(text) { "" } else { text };
        let square = |byte: u8| u16::from(byte).pow(2);
        let sum = counted.bytes().map(square).fold(0, u16::wrapping_add);
        let sum = signs_of_zeros(counted).map(|_| square(b'-')).fold(sum, u16::wrapping_sub);

        // Even an empty text adds 1, so that a receipt shows whether its replies have any.
        Outline { text: 1 + u32::from(sum), ..Outline::default() }
    }
}

/// Identifies the definition of a type of replies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplyType(u32);

impl ReplyType {
    /// Stands for any type that could grow without getting another fingerprint.
    pub(crate) const UNKNOWN: ReplyType = ReplyType(0);

    pub(crate) fn of<R: Saved + 'static>() -> ReplyType {
        if labgob::check_type::<R>() != Ok(Coverage::Complete) {
            return ReplyType::UNKNOWN;
        }
        let outline =
            Outline::of(&Fingerprint::of::<R>(), ReplyView).expect("a fingerprint is a number");
        ReplyType(outline.contents as u32)
    }
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Receipt {
    /// The index of the first entry that it covers.
    pub(super) first: u64,
    /// The index of the last one.
    pub(super) last: u64,
    /// How many of these entries had a [new reply](super::NewReply).
    replies: u32,
    // These three are those of an `Outline` of all the replies, in 32 bits each.
    contents: u32,
    text: u32,
    fields: u32,
    /// The build of the leader.
    build: BuildId,
    reply_type: ReplyType,
}

impl Receipt {
    /// The number of bytes that a receipt adds to a command.
    pub(super) const BYTES: usize = 37;

    /// A receipt for the entries `first..=last`, which has none of their replies yet.
    pub(super) fn new(first: u64, last: u64, build: BuildId, reply_type: ReplyType) -> Receipt {
        Receipt { first, last, replies: 0, contents: 0, text: 0, fields: 0, build, reply_type }
    }

    /// Adds the next reply, in the order of the log.
    pub(super) fn add(&mut self, reply: &Outline) {
        self.replies += 1;
        self.contents = mix(self.contents as u64, reply.contents) as u32;
        self.text = self.text.wrapping_add(reply.text);
        self.fields = self.fields.wrapping_add(reply.fields);
    }

    /// Writes the fields in their order and in little endian, but `last` as its distance from
    /// `first`, in 32 bits.
    pub(super) fn append_to(&self, command: &mut Vec<u8>) {
        let distance = (self.last - self.first) as u32;
        let range = self.first as u128 | (distance as u128) << 64 | (self.replies as u128) << 96;
        let outline = self.contents as u128
            | (self.text as u128) << 32
            | (self.fields as u128) << 64
            | (self.build.0 as u128) << 96;

        let mut bytes = [FORMAT; Receipt::BYTES];
        bytes[1..17].copy_from_slice(&range.to_le_bytes());
        bytes[17..33].copy_from_slice(&outline.to_le_bytes());
        bytes[33..].copy_from_slice(&self.reply_type.0.to_le_bytes());
        command.reserve_exact(Receipt::BYTES);
        command.extend_from_slice(&bytes);
    }

    /// The receipt at the end of `entry`, if there is one that this build knows.
    #[inline]
    pub(super) fn find_in(entry: Entry) -> Option<Receipt> {
        let ending = match entry {
            Entry::Request(encoded) => {
                let mut values = Decoder::with_limit(encoded, NO_LIMIT);
                values.skip().ok()?;
                &encoded[values.position()..]
            }
            Entry::NoOp(ending) => ending,
            Entry::Announcement(_) => return None,
        };

        let rest = ending.strip_prefix(&[FORMAT])?;
        let (range, rest) = rest.split_first_chunk()?;
        let (outline, rest) = rest.split_first_chunk()?;
        let reply_type = rest.first_chunk()?;

        let range = u128::from_le_bytes(*range);
        let outline = u128::from_le_bytes(*outline);
        let first = range as u64;
        let distance = (range >> 64) as u32;
        Some(Receipt {
            first,
            last: first.saturating_add(distance as u64),
            replies: (range >> 96) as u32,
            contents: outline as u32,
            text: (outline >> 32) as u32,
            fields: (outline >> 64) as u32,
            build: BuildId((outline >> 96) as u32),
            reply_type: ReplyType(u32::from_le_bytes(*reply_type)),
        })
    }

    /// Whether a server's `own` receipt for the same entries proves that its replies were others.
    pub(super) fn is_contradicted_by(&self, own: &Receipt) -> bool {
        let has_other_text = own.text != self.text && own.build == self.build;
        if own.contents == self.contents && !has_other_text {
            return false;
        }

        // The server lacks some of the replies, for example because its snapshot covers them.
        if own.replies != self.replies {
            return false;
        }

        // A struct that has grown changes the hash, but it also raises the number of fields.
        let has_same_type =
            self.reply_type != ReplyType::UNKNOWN && own.reply_type == self.reply_type;
        has_same_type || own.fields == self.fields
    }
}
