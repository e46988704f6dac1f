//! The second pass over a student's submission, which checks each token against the lists of
//! allowed and forbidden names. The first pass has collected its imports and types in
//! [`Declarations`].
//!
//! Macros are not expanded. Instead, the scanner rejects the constructs with which a macro could
//! assemble a forbidden name from harmless pieces.

use std::collections::BTreeMap;

use proc_macro2::{Delimiter, Literal, Span, TokenStream, TokenTree};

use super::declarations::Declarations;
use super::limits::{self, Excess, MAX_NESTED_STRINGS};
use super::lists::{
    DANGEROUS_MODULES, FORBIDDEN_CRATES, FORBIDDEN_MACROS, FORBIDDEN_NAMES, RESTRICTED_MODULES,
    rule_for_labrt_path, rule_for_std_path,
};
use super::tokens::{
    begins_declaration, find_punct, follows_punct, is_path_separator, is_punct, is_word,
    paths_after, plain_name, tokens_in,
};
use super::{Finding, Rule};

/// The compiler normalises this character to a `K`, so it could disguise a name.
const KELVIN_SIGN: char = '\u{212a}';

/// The violations in the tokens of `file`. The `declarations` are those of the whole submission.
pub(super) fn scan_file(
    file: &str,
    tokens: &[TokenTree],
    declarations: &Declarations,
) -> Vec<Finding> {
    let mut scanner = Scanner { declarations, string_lines: Vec::new(), names: BTreeMap::new() };
    scanner.scan(tokens, Context::Code);

    let finding = |((line, rule), name)| Finding { file: file.to_owned(), line, rule, name };
    scanner.names.into_iter().map(finding).collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Code,
    /// The inside of `#[doc = "…"]`, whose text may mention any name.
    DocComment,
}

/// An identifier or keyword, together with its surroundings.
struct Word<'a> {
    name: &'a str,
    span: Span,
    /// The list in which the word stands at `position`.
    tokens: &'a [TokenTree],
    position: usize,
    /// Whether it is part of a `use` item.
    in_use: bool,
}

impl Word<'_> {
    fn following(&self) -> &[TokenTree] {
        &self.tokens[self.position + 1..]
    }

    /// The paths that begin with this word, without the word itself.
    fn paths(&self) -> Vec<Vec<String>> {
        paths_after(self.tokens, self.position)
    }

    /// The rule under which a list forbids this word. Macros and crates have ordinary words as
    /// names, which a variable may have too, so those count only where the syntax fits.
    fn listed_rule(&self) -> Option<Rule> {
        let may_be_macro = self.in_use || is_punct(self.following(), 0, '!');
        let may_be_crate = self.in_use || is_path_separator(self.following(), 0);

        let as_macro = look_up(FORBIDDEN_MACROS, self.name).filter(|_| may_be_macro);
        let as_crate = look_up(FORBIDDEN_CRATES, self.name).filter(|_| may_be_crate);
        look_up(FORBIDDEN_NAMES, self.name).or(as_macro).or(as_crate)
    }
}

/// Walks through the tokens of one file, and collects its violations.
struct Scanner<'a> {
    declarations: &'a Declarations,
    /// The lines of the string literals that are being scanned, the outermost first. Their own
    /// tokens count from line 1.
    string_lines: Vec<usize>,
    /// For each line and each rule that it breaks, the name that comes first in the alphabet.
    names: BTreeMap<(usize, Rule), String>,
}

impl Scanner<'_> {
    fn report(&mut self, span: Span, rule: Rule, name: &str) {
        let line = self.string_lines.first().copied().unwrap_or_else(|| span.start().line);
        let first = self.names.entry((line, rule)).or_insert_with(|| name.to_owned());
        if name < first.as_str() {
            name.clone_into(first);
        }
    }

    fn scan(&mut self, tokens: &[TokenTree], context: Context) {
        let mut in_use = false;
        for (position, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Group(group) => {
                    let inner = tokens_in(group);
                    let is_doc =
                        group.delimiter() == Delimiter::Bracket && is_word(&inner, 0, "doc");
                    self.scan(&inner, if is_doc { Context::DocComment } else { Context::Code });
                }
                TokenTree::Ident(ident) => {
                    in_use |= ident == "use";
                    let name = &plain_name(ident);
                    self.check_word(&Word { name, span: ident.span(), tokens, position, in_use });
                }
                TokenTree::Punct(sign) => match sign.as_char() {
                    ';' => in_use = false,
                    '$' => self.check_macro_parameter(sign.span(), &tokens[position + 1..]),
                    _ => {}
                },
                TokenTree::Literal(literal) if context == Context::Code => {
                    self.check_string(literal)
                }
                TokenTree::Literal(_) => {}
            }
        }
    }

    /// Rejects `$name!(…)`, which could be `include!`, and `$name::…` where it could be
    /// `io::stdin`.
    fn check_macro_parameter(&mut self, span: Span, after_dollar: &[TokenTree]) {
        let [TokenTree::Ident(_) | TokenTree::Group(_), rest @ ..] = after_dollar else { return };
        // `$name != …` is only a comparison.
        if is_punct(rest, 0, '!') && !is_punct(rest, 1, '=') {
            self.report(span, Rule::Hidden, "a macro with a variable name");
        }

        let is_imported = |module: &&str| self.declarations.imports_std_module(module);
        if is_path_separator(rest, 0) && DANGEROUS_MODULES.iter().any(is_imported) {
            self.report(span, Rule::Hidden, "a path with a variable name");
        }
    }

    /// Checks a string for an environment variable of the labs, or for a path. Derive macros call
    /// the paths that attributes contain, as in `#[serde(default = "std::fs::f")]`.
    fn check_string(&mut self, literal: &Literal) {
        let text = literal.to_string();
        let text = text.trim_start_matches(['r', '#']).trim_matches(['"', '#']);
        if text.starts_with("LAB_") {
            self.report(literal.span(), Rule::Environment, text);
        }
        if !text.contains("::") {
            return;
        }

        let Ok(stream) = text.parse::<TokenStream>() else { return };
        let tokens = Vec::from_iter(stream.clone());
        // Two words in a row are taken for a sentence that only mentions a path.
        let is_prose = tokens
            .array_windows()
            .any(|pair| matches!(pair, [TokenTree::Ident(_), TokenTree::Ident(_)]));
        if is_prose {
            return;
        }

        if self.string_lines.len() == MAX_NESTED_STRINGS {
            let what = format!("a path in more than {MAX_NESTED_STRINGS} nested strings");
            self.report(literal.span(), Rule::Nesting, &what);
        } else if let Some(Excess { what, .. }) = limits::find_excess(&stream) {
            self.report(literal.span(), Rule::Nesting, &what);
        } else {
            self.string_lines.push(literal.span().start().line);
            self.scan(&tokens, Context::Code);
            self.string_lines.pop();
        }
    }

    /// Checks the word itself and, if that is allowed, the paths that begin with it.
    fn check_word(&mut self, word: &Word<'_>) {
        if let Some(rule) = self.rule_for_word(word) {
            self.report(word.span, rule, word.name);
        } else if matches!(word.name, "std" | "labrt") {
            self.check_crate_paths(word.span, word.name, &word.paths());
        } else if self.is_imported_restricted_module(word.name) {
            self.check_restricted_module(word);
        }
    }

    /// The rule that the word breaks by itself.
    fn rule_for_word(&self, word: &Word<'_>) -> Option<Rule> {
        let is_lifetime = follows_punct(word.tokens, word.position, '\'');
        match word.name {
            "static" if !is_lifetime => self.rule_for_static(word.following()),
            "path" => {
                let file_name = attribute_value(word.tokens, word.position)?;
                may_leave_directory(file_name).then_some(Rule::Path)
            }
            // Crates export their internals under names such as `serde::__private`.
            name if name.starts_with("__") || name.contains(KELVIN_SIGN) => Some(Rule::Hidden),
            _ => word.listed_rule(),
        }
    }

    /// Checks the name of an imported module of `std` that is partly forbidden. On its own the name
    /// may be a variable, so it counts only if it begins a path or is renamed.
    fn check_restricted_module(&mut self, module: &Word<'_>) {
        let Word { name, span, in_use, .. } = *module;
        let rest = module.following();

        let is_renamed = in_use && is_word(rest, 0, "as");
        if is_path_separator(rest, 0) || is_renamed {
            self.check_module_paths(span, name, module.paths());
        }

        // In `process $separator Command`, a macro supplies the `::`.
        if is_punct(rest, 0, '$') && DANGEROUS_MODULES.contains(&name) {
            self.report(span, Rule::Hidden, name);
        }
    }

    fn is_imported_restricted_module(&self, name: &str) -> bool {
        self.declarations.imports_std_module(name)
            && RESTRICTED_MODULES.iter().any(|(module, _)| *module == name)
    }

    /// Checks paths into `std` or `labrt`.
    fn check_crate_paths(&mut self, span: Span, crate_name: &str, paths: &[Vec<String>]) {
        let rule_for = if crate_name == "std" { rule_for_std_path } else { rule_for_labrt_path };
        for path in paths {
            if let Some(rule) = rule_for(path) {
                self.report(span, rule, &format!("{crate_name}::{}", path.join("::")));
            }
        }
    }

    /// Checks paths into an imported module, such as `io::stdin` after `use std::io`.
    fn check_module_paths(&mut self, span: Span, module: &str, paths: Vec<Vec<String>>) {
        for mut path in paths {
            path.insert(0, module.to_owned());
            if let Some(rule) = rule_for_std_path(&path) {
                self.report(span, rule, &path.join("::"));
            }
        }
    }

    /// The rule that the declaration after `static` breaks. Only `NAME: Type = …` with an immutable
    /// type breaks none.
    fn rule_for_static(&self, declaration: &[TokenTree]) -> Option<Rule> {
        let type_tokens = match declaration {
            [TokenTree::Ident(name), TokenTree::Punct(sign), rest @ ..]
                if name != "mut" && sign.as_char() == ':' =>
            {
                let ends_type =
                    |at: &usize| is_punct(rest, *at, '=') || begins_declaration(rest, *at);
                let end = (0..rest.len()).find(ends_type)?;
                if begins_declaration(rest, end) {
                    return Some(Rule::Statics);
                }
                &rest[..end]
            }
            _ => return Some(Rule::Statics),
        };
        match type_in_once_cell(type_tokens) {
            Some(inner) if self.declarations.is_immutable(inner) => Some(Rule::Once),
            None if self.declarations.is_immutable(type_tokens) => None,
            _ => Some(Rule::Statics),
        }
    }
}

fn look_up(list: &[(&str, Rule)], name: &str) -> Option<Rule> {
    list.iter().find(|(listed, _)| *listed == name).map(|(_, rule)| *rule)
}

/// The `<T>` of `LazyLock<T>` or `OnceLock<T>`; `None` for any other type.
fn type_in_once_cell(type_tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    let (path, arguments) = type_tokens.split_at(find_punct(type_tokens, '<')?);
    let last = path.len().checked_sub(1)?;
    (is_word(path, last, "LazyLock") || is_word(path, last, "OnceLock")).then_some(arguments)
}

/// The value of `name = "value"` at `position`, unless a word such as `let` precedes the name.
fn attribute_value(tokens: &[TokenTree], position: usize) -> Option<&Literal> {
    let TokenTree::Literal(value) = tokens.get(position + 2)? else { return None };
    let follows_word = matches!(tokens[..position].last(), Some(TokenTree::Ident(_)));
    (is_punct(tokens, position + 1, '=') && !follows_word).then_some(value)
}

/// Whether a file name goes upwards, is absolute, or has an escape that could hide either.
fn may_leave_directory(file_name: &Literal) -> bool {
    let quoted = file_name.to_string();
    quoted.contains("..") || quoted.contains(['\\', ':']) || quoted.contains("\"/")
}
