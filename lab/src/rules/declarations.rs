//! The first pass over a submission, which collects its imports and its types.
//!
//! Two rules need to know more than the line at hand. `io::stdin()` is forbidden only if some file
//! says `use std::io`, and `static COUNT: Counter` only if a `Counter` can change. Paths are not
//! resolved, so two items with the same name count as one.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::TokenTree;

use super::lists::{IMMUTABLE_TYPES, is_listed};
use super::tokens::{
    begins_declaration, follows_punct, is_punct, paths_after, plain_name, tokens_in,
    tokens_in_braces,
};

/// Stands for a type that cannot be read, and is on no list.
const UNKNOWN_TYPE: &str = "unknown type";

/// What all files of a submission declare.
#[derive(Default)]
pub(super) struct Declarations {
    /// Modules of the standard library that are imported as a whole.
    std_modules: BTreeSet<String>,
    /// For each type or alias, the names of the types of which it is made.
    components: BTreeMap<String, BTreeSet<String>>,
    /// Those of these types whose values may change while they are shared.
    mutable_types: BTreeSet<String>,
}

impl Declarations {
    /// Collects the declarations in the tokens of each file.
    pub(super) fn of_files<'a>(files: impl Iterator<Item = &'a [TokenTree]>) -> Declarations {
        let mut declarations = Declarations::default();
        for tokens in files {
            let in_use = false;
            declarations.add_tokens(tokens, in_use);
        }
        declarations.mutable_types = declarations.find_mutable_types();
        declarations
    }

    /// `in_use` says whether the tokens begin inside a `use` item, where `as` is not a cast.
    fn add_tokens(&mut self, tokens: &[TokenTree], mut in_use: bool) {
        for (position, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Group(group) => self.add_tokens(&tokens_in(group), in_use),
                TokenTree::Punct(sign) if sign.as_char() == ';' => in_use = false,
                TokenTree::Ident(word) => match plain_name(word).as_str() {
                    "use" => in_use = true,
                    "std" => self.add_std_modules(&paths_after(tokens, position)),
                    keyword @ ("struct" | "enum" | "union" | "type")
                        if begins_declaration(tokens, position) =>
                    {
                        self.add_type(keyword, &tokens[position + 1..]);
                    }
                    "as" if in_use && position > 0 => self.add_alias(&tokens[position - 1..]),
                    _ => {}
                },
                _ => {}
            }
        }
    }

    /// Records the paths that name a whole module, as `std::io` and `std::io::{self}` do.
    fn add_std_modules(&mut self, paths: &[Vec<String>]) {
        for path in paths {
            if let [module, rest @ ..] = path.as_slice()
                && (rest.is_empty() || rest == ["self"])
            {
                self.std_modules.insert(module.clone());
            }
        }
    }

    /// Records the import `Original as Alias` with which `tokens` begin.
    fn add_alias(&mut self, tokens: &[TokenTree]) {
        if let [original, _as, TokenTree::Ident(alias), ..] = tokens {
            let original = match original {
                TokenTree::Ident(name) => plain_name(name),
                _ => UNKNOWN_TYPE.to_owned(),
            };
            self.components.entry(plain_name(alias)).or_default().insert(original);
        }
    }

    /// Records the type that `tokens` declare. They follow a `keyword` such as `struct`.
    fn add_type(&mut self, keyword: &str, tokens: &[TokenTree]) {
        let [TokenTree::Ident(name), rest @ ..] = tokens else { return };
        let components = self.components.entry(plain_name(name)).or_default();

        let (head, mut body) = split_head_and_body(rest);
        collect_type_names(head, components);
        if keyword == "enum" {
            // Only the fields of the variants matter, not their names.
            body.retain(|token| !matches!(token, TokenTree::Ident(_)));
        }
        collect_type_names(&body, components);
    }

    pub(super) fn imports_std_module(&self, module: &str) -> bool {
        self.std_modules.contains(module)
    }

    /// Whether shared values of this type can never change. An unknown type counts as mutable.
    pub(super) fn is_immutable(&self, type_tokens: &[TokenTree]) -> bool {
        let mut names = BTreeSet::new();
        collect_type_names(type_tokens, &mut names);
        !names.iter().any(|name| self.mutable_types.contains(name) || self.is_unknown(name))
    }

    /// Whether a type is neither declared nor known to be immutable.
    fn is_unknown(&self, name: &str) -> bool {
        // A name in capitals is the length of an array, or a type parameter.
        !self.components.contains_key(name)
            && name.contains(char::is_lowercase)
            && !is_listed(IMMUTABLE_TYPES, name)
    }

    /// The declared types that contain an unknown one, directly or through others.
    fn find_mutable_types(&self) -> BTreeSet<String> {
        let mut containers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, components) in &self.components {
            for component in components {
                containers.entry(component).or_default().push(name);
            }
        }

        let mut pending: Vec<&str> =
            containers.keys().copied().filter(|name| self.is_unknown(name)).collect();
        let mut mutable = BTreeSet::new();
        while let Some(component) = pending.pop() {
            for &container in containers.get(component).into_iter().flatten() {
                if mutable.insert(container.to_owned()) {
                    pending.push(container);
                }
            }
        }
        mutable
    }
}

/// Splits what follows the name of a type. The head has the generics, the fields of a tuple struct,
/// or the target of an alias. The body is the contents of the braces, if there are any.
fn split_head_and_body(tokens: &[TokenTree]) -> (&[TokenTree], Vec<TokenTree>) {
    for (position, token) in tokens.iter().enumerate() {
        if let Some(body) = tokens_in_braces(token) {
            return (&tokens[..position], body);
        }
        if begins_declaration(tokens, position) {
            // The head includes its keyword and its name, and so counts as an unknown type.
            return (&tokens[..position + 2], Vec::new());
        }
        if is_punct(tokens, position, ';') {
            return (&tokens[..position], Vec::new());
        }
    }
    (tokens, Vec::new())
}

/// Collects the names in a declaration, except for those of fields, lifetimes and attributes.
fn collect_type_names(tokens: &[TokenTree], names: &mut BTreeSet<String>) {
    for (position, token) in tokens.iter().enumerate() {
        let follows = |sign| follows_punct(tokens, position, sign);
        match token {
            // If declarations could contain each other, each would read all the others.
            _ if begins_declaration(tokens, position) => {
                names.insert(UNKNOWN_TYPE.to_owned());
                return;
            }
            // `$T` and `m!()` could be any type.
            TokenTree::Ident(_) if follows('$') || is_punct(tokens, position + 1, '!') => {
                names.insert(UNKNOWN_TYPE.to_owned());
            }
            TokenTree::Ident(name) => {
                let is_lifetime = follows('\'');
                let is_field =
                    is_punct(tokens, position + 1, ':') && !is_punct(tokens, position + 2, ':');
                if !is_lifetime && !is_field {
                    names.insert(plain_name(name));
                }
            }
            TokenTree::Group(group) if !follows('#') => {
                collect_type_names(&tokens_in(group), names)
            }
            _ => {}
        }
    }
}
