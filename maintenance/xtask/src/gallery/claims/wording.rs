//! Checks that the code still writes every phrase that the audit looks for.
//!
//! Provoking all phrases would take the whole gallery. So this test reads the string literals of
//! the code that writes reports instead, and demands one for each phrase:
//!
//! ```text
//! phrase    restarts without entry $index of T$lacks
//! literal  "restarts without entry {index} of T{term}, which it had before"
//! ```
//!
//! If several literals have the same phrase, the test notices only when the last one is reworded.

use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};
use walkdir::WalkDir;

use super::{PHRASES, ROLES};

/// The folders with the code that writes the sentences of reports.
const SOURCES: [&str; 7] = [
    "tester/view/src",
    "tester/src/checks",
    "labrt/src/sim",
    "labrt/events/src",
    "raft/tests/lab",
    "rsm/tests/lab",
    "kvraft/tests/lab",
];

/// Stands for a placeholder of a format string, whatever its name is.
const PLACEHOLDER: char = '$';

/// The string literals of the Rust files at or below `path`. Unit tests are left out, because they
/// only quote sentences.
fn literals_below(path: &Path) -> Vec<String> {
    let walk = WalkDir::new(path).into_iter();
    walk.filter_entry(|entry| entry.path().file_stem() != Some("tests".as_ref()))
        .map(|entry| entry.unwrap().into_path())
        .filter(|path| path.extension() == Some("rs".as_ref()))
        .flat_map(|path| literals_in_file(&path))
        .collect()
}

fn literals_in_file(path: &Path) -> Vec<String> {
    let source = std::fs::read_to_string(path).unwrap();
    let code = source.lines().take_while(|line| *line != "mod tests {");
    // Doc comments would become literals too.
    let code: Vec<&str> = code.filter(|line| !line.trim_start().starts_with("//")).collect();
    literals_in(code.join("\n").parse().unwrap())
}

fn literals_in(tokens: TokenStream) -> Vec<String> {
    let mut literals = Vec::new();
    for token in tokens {
        match token {
            TokenTree::Group(group) => literals.extend(literals_in(group.stream())),
            TokenTree::Literal(literal) => {
                if let syn::Lit::Str(string) = syn::Lit::new(literal) {
                    literals.push(string.value());
                }
            }
            TokenTree::Ident(_) | TokenTree::Punct(_) => {}
        }
    }
    literals
}

/// The words of a format string: `"leads T{term}, but"` has `leads`, `T$` and `but`. A semicolon is
/// a word too, because no phrase spans one.
fn words_of(literal: &str) -> Vec<String> {
    let mut text = String::new();
    let mut rest = literal;
    while let Some((before, placeholder)) = rest.split_once('{') {
        text += &format!("{before}{PLACEHOLDER} ");
        rest = placeholder.split_once('}').map_or("", |(_, after)| after);
    }
    let text = (text + rest).replace(';', " ; ");

    let is_gap = |letter: char| !letter.is_alphanumeric() && !matches!(letter, PLACEHOLDER | ';');
    text.split(is_gap).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Whether a format string with these `words` writes `phrase`.
fn writes(words: &[String], phrase: &str) -> bool {
    let phrase = phrase.split_once(" | ").map_or(phrase, |(visible, _implied)| visible);
    // A position in a log, such as `7@T2`, is one value.
    let phrase = phrase.replace("$last T$last_term", "$last");
    let parts: Vec<&str> = phrase.split(' ').collect();

    // A story puts the name of the server before the text of a step.
    let continues_name = parts[0] == "$server" && begins_with(words, &parts[1..]);
    continues_name || (0..words.len()).any(|start| begins_with(&words[start..], &parts))
}

/// Whether the first words of a format string yield these parts of a phrase.
fn begins_with(words: &[String], parts: &[&str]) -> bool {
    words.len() >= parts.len() && words.iter().zip(parts).all(|(word, part)| can_print(word, part))
}

/// Whether a word of a format string can print a part of a phrase, as `T$` can print `T$term`.
fn can_print(word: &str, part: &str) -> bool {
    match part.split_once('$') {
        None => word == part,
        Some((_, "server")) => matches!(word.strip_suffix(PLACEHOLDER), Some("" | "S")),
        Some((_, "role")) if ROLES.contains(&word) => true,
        Some((prefix, _)) => word.strip_suffix(PLACEHOLDER) == Some(prefix),
    }
}

#[test]
fn every_phrase_of_the_audit_is_still_written() {
    let root = handout::root().unwrap();
    let literals = SOURCES.iter().flat_map(|folder| literals_below(&root.join(folder)));
    let literals: Vec<Vec<String>> = literals.map(|literal| words_of(&literal)).collect();

    let phrases = PHRASES.iter().map(|(_, phrase)| *phrase);
    let unwritten: Vec<&str> =
        phrases.filter(|phrase| !literals.iter().any(|words| writes(words, phrase))).collect();
    assert!(
        unwritten.is_empty(),
        "no string in {SOURCES:?} has these phrases any more, so the audit would skip their \
         sentences; give them the new wording in claims.rs: {unwritten:#?}"
    );
}

#[test]
fn a_reworded_sentence_no_longer_writes_its_phrase() {
    let has_phrase =
        |literal| writes(&words_of(literal), "restarts without entry $index of T$lacks");

    assert!(has_phrase("restarts without entry {} of T{term}, which it had before"));
    assert!(!has_phrase("restarts, but lacks entry {} of T{term}"));
    assert!(!has_phrase("restarts without entry {} of term {term}"));
    assert!(!has_phrase("restarts; without entry {} of T{term}"));
    assert!(!has_phrase("restarts without entry 2 of T1"));
}
