//! Recognises bits of Rust syntax in a list of tokens.
//!
//! Each punctuation character is a token of its own, so `::` is two tokens, while everything in a
//! pair of brackets is a single one. Positions beyond the end of the list match nothing, so callers
//! can look ahead freely.

use proc_macro2::{Delimiter, Group, Ident, TokenTree};

/// The last segment of a path whose rest cannot be read, as in `std::*` or `std::$module`.
pub(super) const UNKNOWN: &str = "?";

/// The last segment of a path that is imported under another name, as in `use std::io as i`.
pub(super) const RENAMED: &str = "as";

/// The rules depend only on this many segments of a path, as in `io::self::stdin`. Reading no more
/// keeps the time for a chain of paths in proportion to its length.
const MAX_SEGMENTS: usize = 3;

pub(super) fn is_punct(tokens: &[TokenTree], position: usize, sign: char) -> bool {
    matches!(tokens.get(position), Some(TokenTree::Punct(punct)) if punct.as_char() == sign)
}

/// Whether the token before `position` is `sign`.
pub(super) fn follows_punct(tokens: &[TokenTree], position: usize, sign: char) -> bool {
    position > 0 && is_punct(tokens, position - 1, sign)
}

pub(super) fn is_word(tokens: &[TokenTree], position: usize, word: &str) -> bool {
    matches!(tokens.get(position), Some(TokenTree::Ident(ident)) if ident == word)
}

/// Whether `::` begins at `position`.
pub(super) fn is_path_separator(tokens: &[TokenTree], position: usize) -> bool {
    is_punct(tokens, position, ':') && is_punct(tokens, position + 1, ':')
}

/// Whether the declaration of a type or a static begins at `position`, as in `struct Name`.
pub(super) fn begins_declaration(tokens: &[TokenTree], position: usize) -> bool {
    let Some([TokenTree::Ident(keyword), TokenTree::Ident(_), ..]) = tokens.get(position..) else {
        return false;
    };
    let is_lifetime = follows_punct(tokens, position, '\'');
    !is_lifetime && ["struct", "enum", "union", "type", "static"].contains(&&*plain_name(keyword))
}

/// The position of the first `sign` outside of brackets.
pub(super) fn find_punct(tokens: &[TokenTree], sign: char) -> Option<usize> {
    (0..tokens.len()).find(|&position| is_punct(tokens, position, sign))
}

/// An identifier without its raw prefix: `io` for `r#io`.
pub(super) fn plain_name(ident: &Ident) -> String {
    let name = ident.to_string();
    name.trim_prefix("r#").to_owned()
}

pub(super) fn tokens_in(group: &Group) -> Vec<TokenTree> {
    group.stream().into_iter().collect()
}

/// The contents of `token`, if it is a pair of braces.
pub(super) fn tokens_in_braces(token: &TokenTree) -> Option<Vec<TokenTree>> {
    match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => Some(tokens_in(group)),
        _ => None,
    }
}

/// The paths that begin with the name at `position`, without this name. For `std::{a, b::c}`, they
/// are `[a]` and `[b, c]`. A path may end in [`UNKNOWN`] or [`RENAMED`].
pub(super) fn paths_after(tokens: &[TokenTree], position: usize) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    collect_paths(&tokens[position + 1..], Vec::new(), &mut paths);
    paths
}

/// Adds the paths that begin with `segments` and continue with the tokens `rest`.
fn collect_paths(mut rest: &[TokenTree], mut segments: Vec<String>, paths: &mut Vec<Vec<String>>) {
    while is_path_separator(rest, 0)
        && segments.len() < MAX_SEGMENTS
        && let [_, _, next, after @ ..] = rest
    {
        if let Some(list) = tokens_in_braces(next) {
            collect_import_list(&list, &segments, paths);
            return;
        }
        let TokenTree::Ident(name) = next else {
            segments.push(UNKNOWN.to_owned());
            break;
        };
        segments.push(plain_name(name));
        rest = after;
    }

    if is_word(rest, 0, "as") {
        segments.push(RENAMED.to_owned());
    }
    paths.push(segments);
}

/// Adds the paths of `prefix::{list}`.
fn collect_import_list(list: &[TokenTree], prefix: &[String], paths: &mut Vec<Vec<String>>) {
    let is_comma =
        |token: &TokenTree| matches!(token, TokenTree::Punct(sign) if sign.as_char() == ',');
    for item in list.split(is_comma) {
        match item {
            [] => {}
            [TokenTree::Ident(name), rest @ ..] => {
                collect_paths(rest, [prefix, &[plain_name(name)]].concat(), paths);
            }
            _ => paths.push([prefix, &[UNKNOWN.to_owned()]].concat()),
        }
    }
}
