//! Emits the entries of Raft logs, from which the report and the HTML page of a run draw the logs.
//! Only a run that is being traced does this.
//!
//! To Raft, a command is only bytes. If the test has [declared](describe_commands) their type, they
//! are decoded with labgob, the labs' encoding. Otherwise the strings in them are guessed.

use labrt::events::raft::{Entry, What};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The longest description of a command, in characters.
const MAX_DESCRIPTION_CHARS: usize = 80;

/// The number of bytes that labgob writes before a short value, for its fingerprint and length.
const FRAME_HEADER_BYTES: usize = 5;

/// Describes an encoded command, or returns `None` if it is of another type.
type Describe = fn(&[u8]) -> Option<String>;

/// The function that describes the commands of this run.
#[derive(Default)]
struct Describer {
    describe: Mutex<Option<Describe>>,
}

/// Declares that the commands in this run's Raft logs are labgob-encoded values of type `C`, so
/// that the picture of the logs shows each as its `Debug` text. Call it before the servers start.
///
/// For any other command, the picture shows the strings in it and its size. Has no effect on
/// threads.
pub fn describe_commands<C: Serialize + DeserializeOwned + std::fmt::Debug + 'static>() {
    if let Some(describer) = labrt::sim::local::<Describer>() {
        *describer.describe.lock() =
            Some(|bytes| Some(format!("{:?}", labgob::decode::<C>(bytes).ok()?)));
    }
}

/// Builds the event saying that a log now holds these terms and commands, from index `first` on.
pub(crate) fn log_event<'a>(first: u64, entries: impl Iterator<Item = (u64, &'a [u8])>) -> What {
    let describe =
        labrt::sim::local::<Describer>().and_then(|describer| *describer.describe.lock());
    let entries = entries.map(|(term, command)| describe_entry(term, command, describe));
    What::Entries { first, entries: entries.collect() }
}

/// An entry as the trace stores it: a short text for the reader, and a short hash that tells
/// commands with the same text apart.
fn describe_entry(term: u64, command: &[u8], describe: Option<Describe>) -> Entry {
    let decoded = describe.and_then(|describe| describe(command));
    let mut text = decoded.unwrap_or_else(|| outline(command));
    if let Some((cut_at, _)) = text.char_indices().nth(MAX_DESCRIPTION_CHARS) {
        text.replace_range(cut_at.., "…");
    }
    Entry::new(term, raftcheck::hash(command) as u32, text)
}

/// Describes a command of an unknown type. labgob does not name types or fields, but it writes a
/// short string as its length and its bytes, so keys and values can be recognised.
fn outline(command: &[u8]) -> String {
    let mut strings = Vec::new();
    let mut rest = command.get(FRAME_HEADER_BYTES..).unwrap_or_default();
    while let Some((&length, after_length)) = rest.split_first() {
        rest = after_length;
        if let Some((bytes, after_string)) = rest.split_at_checked(usize::from(length))
            && looks_like_text(bytes)
        {
            strings.push(format!("{:?}", String::from_utf8_lossy(bytes)));
            rest = after_string;
        }
    }

    if strings.is_empty() {
        format!("a command of {} bytes", command.len())
    } else {
        format!("a command of {} bytes with {}", command.len(), strings.join(", "))
    }
}

/// Whether `bytes` are one or more printable ASCII characters.
fn looks_like_text(bytes: &[u8]) -> bool {
    !bytes.is_empty() && bytes.iter().all(|byte| (b' '..=b'~').contains(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_described_by_its_type_or_by_its_strings() {
        let run = labrt::sim::run(labrt::sim::Config::new(1), || {
            describe_commands::<u64>();
            let put = (7_u64, "key".to_owned(), "a value".to_owned(), 3_u64);
            let commands = [labgob::encode(&20_u64), labgob::encode(&put), Ok(Vec::new())];
            let commands = commands.map(Result::unwrap);
            log_event(4, commands.iter().map(|command| (2, &command[..])))
        });

        let Ok(What::Entries { first: 4, entries }) = run.result else { panic!("no entries") };
        let texts: Vec<&str> = entries.iter().map(|entry| entry.command.as_str()).collect();
        let put = r#"a command of 19 bytes with "key", "a value""#;
        assert_eq!(texts, ["20", put, "a command of 0 bytes"]);
    }
}
