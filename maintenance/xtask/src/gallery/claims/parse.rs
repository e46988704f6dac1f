//! Finds the claims about Raft servers in a sentence of a failure report.
//!
//! The sentence is matched word by word against the patterns in [`PHRASES`]. For example, the
//! pattern `$server leads T$term | role=leader` matches "S0 leads T2". That yields three
//! [`Field`]s: the server and the term from the words, and the role that the pattern implies.

use view::audit::Statements;

use super::{At, PHRASES, ROLES, find_server};

/// A phrase that occurs in a sentence.
pub(super) struct Claim<'a> {
    /// The moment at which all its fields must be true.
    pub at: At,
    /// The words of the sentence that it covers.
    pub words: &'a [&'a str],
    pub fields: Vec<Field<'a>>,
}

/// A `$field` of a phrase, with its value in a sentence.
#[derive(Clone, Copy)]
pub(super) enum Field<'a> {
    /// `$server`: the server that the other fields are about.
    Server(&'a str),
    /// `$role`: one of [`ROLES`].
    Role(&'a str),
    /// `$term`: the server's current term.
    Term(u64),
    /// `$last`: the index of its last log entry.
    LastIndex(u64),
    /// `$last_term`: the term of that entry.
    LastTerm(u64),
    /// `$commit`: its commit index.
    CommitIndex(u64),
    /// `$base`: the last index of its snapshot.
    SnapshotIndex(u64),
    /// `$index`: the index of the entry that the following fields are about.
    EntryIndex(u64),
    /// `$committed`: like `$index`, but the server must also have committed that index.
    CommittedEntryIndex(u64),
    /// `$entry`: the server has an entry of this term at that index.
    HasEntryOfTerm(u64),
    /// `$lacks`: it has no such entry.
    LacksEntryOfTerm(u64),
    /// `$copies`: how many servers of its group have that entry.
    Copies(u64),
    /// `snapshot=0` or `snapshot=1`: whether the server has a snapshot.
    HasSnapshot(bool),
    /// `$other`: a number that is not checked.
    Unchecked,
}

impl<'a> Field<'a> {
    /// Reads the field `name`. Returns `None` if `value` is not of the kind that it needs.
    fn parse(name: &str, value: &'a str, run: &Statements) -> Option<Field<'a>> {
        let number = value.parse::<u64>().ok();
        match name {
            "server" => find_server(run, value).map(|_| Field::Server(value)),
            "role" => ROLES.contains(&value).then_some(Field::Role(value)),
            "term" => number.map(Field::Term),
            "last" => number.map(Field::LastIndex),
            "last_term" => number.map(Field::LastTerm),
            "commit" => number.map(Field::CommitIndex),
            "base" => number.map(Field::SnapshotIndex),
            "index" => number.map(Field::EntryIndex),
            "committed" => number.map(Field::CommittedEntryIndex),
            "entry" => number.map(Field::HasEntryOfTerm),
            "lacks" => number.map(Field::LacksEntryOfTerm),
            "copies" => number.map(Field::Copies),
            "snapshot" => number.map(|flag| Field::HasSnapshot(flag == 1)),
            _ => number.map(|_| Field::Unchecked),
        }
    }
}

/// The words of a sentence, without punctuation.
pub(super) fn split_words(text: &str) -> Vec<&str> {
    let is_gap = |letter: char| !letter.is_alphanumeric() && !matches!(letter, '-' | '.');
    let mut words = Vec::new();
    for clause in text.split(';') {
        let clause_words = clause.split(is_gap).filter(|word| !word.is_empty());
        words.extend(clause_words.map(|word| word.trim_end_matches('.')));
        // An empty word takes the place of the semicolon, so that no phrase spans one.
        words.push("");
    }
    words
}

/// The claims in the words of a sentence, from left to right. They do not overlap.
pub(super) fn find_claims<'a>(mut words: &'a [&'a str], run: &Statements) -> Vec<Claim<'a>> {
    let mut claims = Vec::new();
    while !words.is_empty() {
        match PHRASES.iter().find_map(|&(at, phrase)| match_phrase(at, phrase, words, run)) {
            Some(claim) => {
                words = &words[claim.words.len()..];
                claims.push(claim);
            }
            None => words = &words[1..],
        }
    }
    claims
}

/// The claim that `words` make, if they begin with `phrase`.
fn match_phrase<'a>(
    at: At,
    phrase: &'static str,
    words: &'a [&'a str],
    run: &Statements,
) -> Option<Claim<'a>> {
    let (pattern, implied) = phrase.split_once(" | ").unwrap_or((phrase, ""));
    let words = words.get(..pattern.split(' ').count())?;

    let mut fields = Vec::new();
    for (expected, &word) in pattern.split(' ').zip(words) {
        if let Some((prefix, name)) = expected.split_once('$') {
            fields.push(Field::parse(name, word.strip_prefix(prefix)?, run)?);
        } else if word != expected {
            return None;
        }
    }

    if let Some((name, value)) = implied.split_once('=') {
        fields.push(Field::parse(name, value, run)?);
    }
    Some(Claim { at, words, fields })
}
