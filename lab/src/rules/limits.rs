//! How deeply a submission may be nested. Real code stays far below these limits.
//!
//! The search recurses into brackets, so without a limit one file could overflow its stack, and end
//! the grading of a whole class. The compiler also recurses into what needs no brackets, such as
//! `Vec<Vec<…>>`, `- - 1` or `a + b + …`, and may take minutes to fail on it. Without a parser, we
//! can only measure the length of such a *chain*: the tokens of one expression or type, in which a
//! pair of brackets counts as one.
//!
//! The lexer does not recurse, nor does dropping its tokens, and nor does this file.

use proc_macro2::{Delimiter, Spacing, Span, TokenStream, TokenTree};

use super::tokens::{follows_punct, is_punct, is_word, tokens_in};

pub(super) const MAX_NESTED_BRACKETS: usize = 256;
pub(super) const MAX_CHAIN_TOKENS: usize = 4096;
/// A name is copied for each path that it is part of.
const MAX_NAME_BYTES: usize = 256;
/// A string with a path is searched like code, and may contain another one.
pub(super) const MAX_NESTED_STRINGS: usize = 2;

/// A place where code exceeds a limit.
pub(super) struct Excess {
    pub span: Span,
    /// The subject of a sentence, which states the limit.
    pub what: String,
}

/// One of the places where `code` exceeds a limit.
pub(super) fn find_excess(code: &TokenStream) -> Option<Excess> {
    let mut pending = vec![(Vec::from_iter(code.clone()), 0)];
    while let Some((tokens, depth)) = pending.pop() {
        let mut chain = Chain::default();
        for (position, token) in tokens.iter().enumerate() {
            let excess = |what| Some(Excess { span: token.span(), what });
            match token {
                TokenTree::Group(_) if depth == MAX_NESTED_BRACKETS => {
                    return excess(format!("code in more than {depth} nested brackets"));
                }
                TokenTree::Group(group) => pending.push((tokens_in(group), depth + 1)),
                TokenTree::Ident(name) if name.to_string().len() > MAX_NAME_BYTES => {
                    return excess(format!("a name of more than {MAX_NAME_BYTES} bytes"));
                }
                _ => {}
            }

            chain.advance(&tokens, position);
            if chain.length > MAX_CHAIN_TOKENS {
                return excess(format!(
                    "an expression or type of more than {MAX_CHAIN_TOKENS} tokens"
                ));
            }
        }
    }
    None
}

/// The chain that is being read.
#[derive(Default)]
struct Chain {
    length: usize,
    /// The number of open lists of generic arguments, in which a comma does not end the chain.
    open_generics: usize,
    /// The same for the parameters of a closure.
    in_parameters: bool,
}

impl Chain {
    /// Adds the token at `position`, or begins a new chain if that token ends this one.
    fn advance(&mut self, tokens: &[TokenTree], position: usize) {
        self.length += 1;
        let follows = |sign| follows_punct(tokens, position, sign);
        let precedes = |sign| is_punct(tokens, position + 1, sign);

        let is_end = match &tokens[position] {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let is_operand = matches!(tokens.get(position + 1), Some(TokenTree::Punct(_)));
                !is_operand && !is_word(tokens, position + 1, "else")
            }
            TokenTree::Punct(sign) => match sign.as_char() {
                // Each line of a doc comment is an attribute, and begins with `#`.
                ';' | '#' => true,
                '>' if follows('=') => true,
                ',' => self.open_generics == 0 && !self.in_parameters,
                '<' if !follows('<') && !precedes('<') && !precedes('=') => {
                    self.open_generics += 1;
                    false
                }
                '>' if !follows('-') => {
                    self.open_generics = self.open_generics.saturating_sub(1);
                    false
                }
                '|' => {
                    // After an operand, this is the operator, or ends the parameters.
                    let before = position.checked_sub(1).map(|before| &tokens[before]);
                    let may_open = matches!(before, None | Some(TokenTree::Punct(_)));
                    self.in_parameters =
                        !self.in_parameters && may_open && !is_or(tokens, position);
                    false
                }
                _ => false,
            },
            _ => false,
        };
        if is_end {
            *self = Chain::default();
        }
    }
}

/// Whether the `|` at `position` is one half of `||`.
fn is_or(tokens: &[TokenTree], position: usize) -> bool {
    let begins_or = |position: usize| {
        matches!(&tokens[position], TokenTree::Punct(sign) if sign.spacing() == Spacing::Joint)
            && is_punct(tokens, position, '|')
            && is_punct(tokens, position + 1, '|')
    };
    begins_or(position) || (position > 0 && begins_or(position - 1))
}
