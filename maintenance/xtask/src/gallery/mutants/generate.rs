//! Finds the *mutants* of a source file: small changes that the tests should catch. Each is put
//! behind a numbered run-time [switch](super::switch), so that one build contains them all.
//!
//! | code | its mutants |
//! |---|---|
//! | `a < b`, and the other comparisons | three other comparisons |
//! | the condition of an `if` or a guard | always true; always false |
//! | an operand of `&&` or `\|\|` | it is dropped |
//! | `a.min(b)`, `a.max(b)` | the other one |
//! | `0`, `1`, `false`, `true` | the other one |
//! | a call or an assignment whose value is not used | it is deleted |
//!
//! The switches are inserted into the text, so every line keeps its number in reports. A forced or
//! dropped condition is still evaluated, and only its value is replaced. Arguments of macros,
//! constants and inline modules, which hold the tests, are left alone.
//!
//! With `N` for a mutant's number, and without the prefix `crate::mutant::`, the edits are:
//!
//! ```text
//! save();     ──▶  if !on(N) { save(); };
//! if ready    ──▶  if force(N + 1, true, force(N, false, ready))
//! a && b      ──▶  force(N, true, a) && force(N + 1, true, b)
//! 0           ──▶  (if on(N) { 1 } else { 0 })
//! ```

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::{Context as _, Result};
use syn::spanned::Spanned;
use syn::visit_mut::{self, VisitMut};
use syn::{BinOp, Block, Expr, Lit, Pat, Signature, Stmt};

use super::switch::{EQUAL, GREATER, LESS};

/// A comparison operator, with the three that are closest to it.
struct Comparison {
    operator: &'static str,
    /// The relations between the operands for which it is true, as a set of bits.
    true_for: u8,
    replacements: [&'static str; 3],
}

const COMPARISONS: [Comparison; 6] = [
    Comparison { operator: "==", true_for: EQUAL, replacements: [">=", "<=", "!="] },
    Comparison { operator: "!=", true_for: LESS | GREATER, replacements: [">", "<", "=="] },
    Comparison { operator: "<", true_for: LESS, replacements: ["<=", "!=", ">"] },
    Comparison { operator: ">", true_for: GREATER, replacements: [">=", "!=", "<"] },
    Comparison { operator: "<=", true_for: LESS | EQUAL, replacements: ["<", "==", ">="] },
    Comparison { operator: ">=", true_for: GREATER | EQUAL, replacements: [">", "==", "<="] },
];

impl Comparison {
    fn find(operator: &str) -> Option<Comparison> {
        COMPARISONS.into_iter().find(|comparison| comparison.operator == operator)
    }
}

/// The beginnings of statements that the borrow checker does not let a switch skip.
pub const UNSKIPPABLE: [&str; 2] = ["state = self.state.lock()", "due.extend(expired."];

/// A mutant's name quotes at most this many characters.
const MAX_QUOTED_CHARS: usize = 60;

/// One small change to the code.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The number of its switch.
    pub number: usize,
    pub file: String,
    pub line: usize,
    /// The file, the function, the change and the changed code. Unlike a number or a line, this
    /// survives an edit elsewhere. The second of two equal names ends in `#2`.
    pub name: String,
}

/// Adds the mutants of `file` to `mutants`, and returns its text with their switches.
pub fn mutate(file: &str, source: &str, mutants: &mut Vec<Mutant>) -> Result<String> {
    let mut syntax = syn::parse_file(source).with_context(|| format!("cannot parse {file}"))?;
    let mut mutator = Mutator {
        file,
        source,
        mutants,
        function: String::new(),
        edits: Vec::new(),
        unused: BTreeSet::new(),
    };
    mutator.visit_file_mut(&mut syntax);

    let mut text = apply_edits(source, mutator.edits);
    text += "\nuse crate::mutant::{Extremes as _, Ordered as _, Unordered as _};";
    Ok(text)
}

/// Replaces a range of bytes in the source. An empty range makes it an insertion.
struct Edit {
    span: Range<usize>,
    text: String,
}

fn apply_edits(source: &str, mut edits: Vec<Edit>) -> String {
    // The sort is stable, so at one position the edits stay in the order of their nesting.
    edits.sort_by_key(|edit| edit.span.start);

    let mut edited = String::new();
    let mut copied_up_to = 0;
    for Edit { span, text } in edits {
        edited += &source[copied_up_to..span.start];
        edited += &text;
        copied_up_to = span.end;
    }
    edited + &source[copied_up_to..]
}

/// Walks the syntax tree of one file, and collects the edits that insert the switches.
struct Mutator<'a> {
    file: &'a str,
    source: &'a str,
    mutants: &'a mut Vec<Mutant>,
    /// The function that is being visited.
    function: String,
    edits: Vec<Edit>,
    /// The start and the end of each expression whose value is not used.
    unused: BTreeSet<(usize, usize)>,
}

fn range(code: &impl Spanned) -> Range<usize> {
    code.span().byte_range()
}

/// The line that contains the byte at `position`, without a comment at its end.
fn line_around(source: &str, position: usize) -> Range<usize> {
    let start = source[..position].rfind('\n').map_or(0, |newline| newline + 1);
    let line = source[start..].split('\n').next().unwrap_or_default();
    start..start + line.find(" //").unwrap_or(line.len())
}

/// Whether a condition binds names, so that it cannot be forced to be true.
fn binds_names(condition: &Expr) -> bool {
    match condition {
        Expr::Binary(chain) => binds_names(&chain.left) || binds_names(&chain.right),
        other => matches!(other, Expr::Let(_)),
    }
}

impl Mutator<'_> {
    /// Registers a mutant of the code in `span`, and returns its number.
    fn add_mutant(&mut self, change: &str, span: &Range<usize>) -> usize {
        let words: Vec<&str> = self.source[span.clone()].split_whitespace().collect();
        let code: String = words.join(" ").chars().take(MAX_QUOTED_CHARS).collect();
        let plain = format!("{} {}: {change}: {}", self.file, self.function, code.trim_end());
        let mut name = plain.clone();
        let mut count = 1;
        while self.mutants.iter().any(|other| other.name == name) {
            count += 1;
            name = format!("{plain} #{count}");
        }

        let line = self.source[..span.start].matches('\n').count() + 1;
        let number = self.mutants.len();
        self.mutants.push(Mutant { number, file: self.file.to_owned(), line, name });
        number
    }

    fn replace(&mut self, span: Range<usize>, text: String) {
        self.edits.push(Edit { span, text });
    }

    /// Puts text around the code in `span`, outside the edits that `inside` makes.
    fn wrap(
        &mut self,
        span: Range<usize>,
        [before, after]: [&str; 2],
        inside: impl FnOnce(&mut Self),
    ) {
        self.replace(span.start..span.start, before.to_owned());
        inside(self);
        self.replace(span.end..span.end, after.to_owned());
    }

    /// Mutates a function, unless it is `const` and so cannot read a switch.
    fn mutate_function(&mut self, signature: &Signature, body: &mut Block) {
        if signature.constness.is_none() {
            let outer = std::mem::replace(&mut self.function, signature.ident.to_string());
            if signature.output == syn::ReturnType::Default {
                self.mark_tail_unused(body);
            }
            self.visit_block_mut(body);
            self.function = outer;
        }
    }

    fn mark_tail_unused(&mut self, block: &Block) {
        if let Some(Stmt::Expr(tail, None)) = block.stmts.last() {
            self.mark_unused(tail);
        }
    }

    /// Notes that the value of `code` is not used, so that the calls in it can be deleted.
    fn mark_unused(&mut self, code: &Expr) {
        match code {
            Expr::Block(code) => self.mark_tail_unused(&code.block),
            Expr::If(code) => {
                self.mark_tail_unused(&code.then_branch);
                if let Some((_, branch)) = &code.else_branch {
                    self.mark_unused(branch);
                }
            }
            Expr::Match(code) => {
                for arm in &code.arms {
                    self.mark_unused(&arm.body);
                }
            }
            Expr::Assign(_)
            | Expr::Binary(_)
            | Expr::Call(_)
            | Expr::MethodCall(_)
            | Expr::Try(_) => {
                self.unused.insert((range(code).start, range(code).end));
            }
            _ => {}
        }
    }

    /// Adds the mutants that force a condition to be false and, if possible, true.
    fn mutate_condition(&mut self, condition: &mut Expr) {
        let span = range(condition);
        let never = self.add_mutant("if false", &span);
        let [before, after] = if binds_names(condition) {
            [String::new(), format!(" && !crate::mutant::on({never})")]
        } else {
            let always = self.add_mutant("if true", &span);
            let force = "crate::mutant::force";
            [format!("{force}({always}, true, {force}({never}, false, "), "))".to_owned()]
        };
        self.wrap(span, [&before, &after], |this| this.visit_expr_mut(condition));
    }

    /// Mutates an operand of `operator`, which is `&&` or `||`.
    fn mutate_operand(&mut self, operator: BinOp, operand: &mut Expr) {
        if binds_names(operand) || matches!(operand, Expr::Binary(chain) if chain.op == operator) {
            return self.visit_expr_mut(operand);
        }

        // An operand is dropped by forcing it to the value that leaves the result to the others.
        let neutral = matches!(operator, BinOp::And(_));
        let span = range(operand);
        let before =
            format!("crate::mutant::force({}, {neutral}, ", self.add_mutant("drop", &span));
        self.wrap(span, [&before, ")"], |this| this.visit_expr_mut(operand));
    }

    /// Turns `a < b` into `compare(…, (&Operands(&(a), &(b))).relation())`.
    fn mutate_comparison(&mut self, code: &mut syn::ExprBinary, comparison: &Comparison) {
        let Comparison { operator, true_for, replacements } = comparison;
        let span = range(code);
        // The three mutants get consecutive numbers, so `compare` needs only the first.
        let [first, ..] =
            replacements.map(|other| self.add_mutant(&format!("{operator} to {other}"), &span));
        let others = replacements
            .map(|other| Comparison::find(other).expect("the table is complete").true_for);

        let operands = "(&crate::mutant::Operands(&(";
        let before = format!("crate::mutant::compare({first}, {true_for}, {others:?}, {operands}");
        self.wrap(span, [&before, "))).relation())"], |this| {
            this.visit_expr_mut(&mut code.left);
            this.replace(range(&code.op), "), &(".to_owned());
            this.visit_expr_mut(&mut code.right);
        });
    }

    fn mutate_binary(&mut self, code: &mut syn::ExprBinary) {
        if let Some(comparison) = Comparison::find(&self.source[range(&code.op)]) {
            self.mutate_comparison(code, &comparison);
        } else if let BinOp::And(_) | BinOp::Or(_) = code.op {
            self.mutate_operand(code.op, &mut code.left);
            self.mutate_operand(code.op, &mut code.right);
        } else {
            visit_mut::visit_expr_binary_mut(self, code);
        }
    }

    /// Turns `a.min(b)` into `a.mutant_min(NUMBER, b)`, and likewise for `max`.
    fn mutate_min_or_max(&mut self, call: &mut syn::ExprMethodCall) {
        let old = &call.method;
        let new = if old == "min" { "max" } else { "min" };
        let name = range(old).start..range(&call.paren_token.span.open()).end;
        let mutant = self.add_mutant(&format!("{old} to {new}"), &(name.start..range(call).end));
        self.replace(name, format!("mutant_{old}({mutant}, "));
        visit_mut::visit_expr_method_call_mut(self, call);
    }

    fn mutate_literal(&mut self, literal: &Lit) {
        let span = range(literal);
        let old = &self.source[span.clone()];
        let new = match old {
            "0" => "1",
            "1" => "0",
            "false" => "true",
            "true" => "false",
            _ => return,
        };

        // A literal says too little for a name, so the name quotes its line.
        let line = line_around(self.source, span.start);
        let mutant = self.add_mutant(&format!("{old} to {new}"), &line);
        self.replace(
            span,
            format!("(if crate::mutant::on({mutant}) {{ {new} }} else {{ {old} }})"),
        );
    }
}

// Nothing here changes the tree, but syn's read-only visitor is a feature that nothing else needs.
impl VisitMut for Mutator<'_> {
    fn visit_item_mut(&mut self, item: &mut syn::Item) {
        match item {
            syn::Item::Fn(item) => self.mutate_function(&item.sig, &mut item.block),
            syn::Item::Impl(block) => {
                for item in &mut block.items {
                    if let syn::ImplItem::Fn(item) = item {
                        self.mutate_function(&item.sig, &mut item.block);
                    }
                }
            }
            _ => {}
        }
    }

    fn visit_block_mut(&mut self, block: &mut Block) {
        for (position, statement) in block.stmts.iter().enumerate() {
            match statement {
                Stmt::Expr(code, end) if end.is_some() || position + 1 < block.stmts.len() => {
                    self.mark_unused(code);
                }
                Stmt::Local(syn::Local { pat: Pat::Wild(_), init: Some(init), .. }) => {
                    self.mark_unused(&init.expr);
                }
                _ => {}
            }
        }
        visit_mut::visit_block_mut(self, block);
    }

    fn visit_expr_mut(&mut self, code: &mut Expr) {
        let span = range(code);
        let text = &self.source[span.clone()];
        let is_skippable = !UNSKIPPABLE.iter().any(|start| text.starts_with(start));
        if is_skippable && self.unused.contains(&(span.start, span.end)) {
            // The expression is visited once more for the mutants inside it, but deleted only once.
            self.unused.remove(&(span.start, span.end));
            let before = format!("if !crate::mutant::on({}) {{ ", self.add_mutant("delete", &span));
            return self.wrap(span, [&before, "; }"], |this| this.visit_expr_mut(code));
        }

        match code {
            Expr::Binary(code) => self.mutate_binary(code),
            Expr::Lit(code) => self.mutate_literal(&code.lit),
            Expr::If(code) => {
                self.mutate_condition(&mut code.cond);
                self.visit_block_mut(&mut code.then_branch);
                if let Some((_, branch)) = &mut code.else_branch {
                    self.visit_expr_mut(branch);
                }
            }
            Expr::MethodCall(call)
                if call.args.len() == 1 && (call.method == "min" || call.method == "max") =>
            {
                self.mutate_min_or_max(call);
            }
            Expr::ForLoop(syn::ExprForLoop { body, .. })
            | Expr::Loop(syn::ExprLoop { body, .. })
            | Expr::While(syn::ExprWhile { body, .. }) => {
                self.mark_tail_unused(body);
                visit_mut::visit_expr_mut(self, code);
            }
            // The length in `[value; length]` is a constant, which cannot read a switch.
            Expr::Repeat(array) => self.visit_expr_mut(&mut array.expr),
            Expr::Const(_) => {}
            _ => visit_mut::visit_expr_mut(self, code),
        }
    }

    /// Of a pattern, only the guard is evaluated at run time.
    fn visit_pat_mut(&mut self, pattern: &mut Pat) {
        if let Pat::Guard(guarded) = pattern {
            self.mutate_condition(&mut guarded.guard);
        }
    }

    /// Types are skipped, because an expression in one is a constant.
    fn visit_type_mut(&mut self, _: &mut syn::Type) {}
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::switch;
    use super::*;

    const SAMPLE: &str = r#"
#[derive(PartialEq)]
struct Unordered(u8);
fn sample(a: u32, b: u32, out: &mut Vec<u32>) {
    if a < b && Unordered(2) == Unordered(2) {
        out.push(a.max(b) + 1);
    }
}
fn main() {
    let mut out = Vec::new();
    [(2, 3), (3, 3), (4, 3)].map(|(a, b)| { sample(a, b, &mut out) });
    print!("{out:?}");
}
mod mutant;"#;

    #[test]
    fn each_switch_makes_the_change_that_its_name_describes() {
        let folder = tempfile::tempdir().unwrap();
        let mut mutants = Vec::new();
        let text = mutate("a.rs", SAMPLE, &mut mutants).unwrap();
        assert_eq!(text.lines().position(|line| line.starts_with("fn main")), Some(8));
        let files = [("a.rs", &*text), ("mutant.rs", include_str!("switch.rs")), ("notes", "")];
        handout::write(files, folder.path()).unwrap();

        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "-Awarnings", "a.rs"]).current_dir(&folder);
        assert!(rustc.status().unwrap().success(), "{text}");
        let run = |variable, value: &str| {
            let mut sample = Command::new(folder.path().join("a"));
            let output = sample.env(variable, value).current_dir(&folder).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };

        // In this sample, a mutant is noted exactly if it changes the output.
        assert_eq!(run(switch::NOTES, "notes"), "[4]");
        let notes = std::fs::read_to_string(folder.path().join("notes")).unwrap();
        let results = mutants.iter().enumerate().filter_map(|(number, mutant)| {
            let is_noted = notes.lines().any(|line| line == number.to_string());
            let result = run(switch::ACTIVE, &number.to_string());
            assert_eq!(is_noted, result != "[4]", "{}", mutant.name);
            is_noted.then_some(format!("{} {result}", mutant.name.strip_prefix("a.rs sample: ")?))
        });
        let expected = [
            "if false: a < b && Unordered(2) == Unordered(2) []",
            "if true: a < b && Unordered(2) == Unordered(2) [4, 4, 5]",
            "drop: a < b [4, 4, 5]",
            "< to <=: a < b [4, 4]",
            "< to !=: a < b [4, 5]",
            "< to >: a < b [5]",
            "== to !=: Unordered(2) == Unordered(2) []",
            "delete: out.push(a.max(b) + 1) []",
            "max to min: max(b) [3]",
            "1 to 0: out.push(a.max(b) + 1); [3]",
        ];
        assert_eq!(results.collect::<Vec<_>>(), expected);
        assert_eq!(notes.matches(switch::INVALID).count(), 2, "{notes}");
    }
}
