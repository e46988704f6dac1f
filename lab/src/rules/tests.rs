//! Examples of code that the rules allow and reject, including attempts to disguise a name.

use std::collections::BTreeMap;

use super::limits::{MAX_CHAIN_TOKENS, MAX_NESTED_BRACKETS};
use super::{Finding, Rule, search};

/// Searches a submission that consists of one file.
fn findings(source: &str) -> Vec<Finding> {
    search(&BTreeMap::from([("f.rs".to_owned(), source.to_owned())]))
}

fn broken_rules(source: &str) -> Vec<Rule> {
    findings(source).into_iter().map(|finding| finding.rule).collect()
}

#[test]
fn a_byte_order_mark_hides_nothing() {
    assert_eq!(broken_rules("\u{feff}use std::fs;"), broken_rules("use std::fs;"));
}

/// Each line resembles a violation without being one. There are forbidden words in comments and
/// strings, harmless items of restricted modules, variables named like modules, a `#[path]` within
/// the submission, environment variables for debugging, and macros that build no forbidden name.
#[test]
fn ordinary_code_is_allowed() {
    let source = r#"
        //! use std::fs; "unsafe"
        use std::collections::{BTreeMap, VecDeque};
        use std::io::{self, Write as _};
        use std::sync::{Arc, OnceLock, atomic::{AtomicU64, Ordering}};
        use std::{env, fmt, time::{self, Duration}};
        use labrt::{Mutex, channel::{self, Sender}};
        #[derive(Debug, thiserror::Error)]
        #[error("the process of {0} is unsafe: static, std and all")]
        struct E(&'static str);
        fn f<T: 'static>(path: &str, env: u32) -> std::fmt::Result {
            let path = "x"; std::mem::take(&mut vec![1]); log.include(env);
            labrt::spawn(move || labrt::sleep(Duration::from_millis(1)));
            labrt::later(Duration::ZERO, || {});
            disk.write(labrt::Write { append: vec![labrt::Record::from(bytes)], ..empty });
            let time = 3; let größe = time as f64;
            println!("see std::process::exit"); io::stderr().flush(); Ok(())
        }
        #[path = "raft/log.rs"]
        mod log;
        fn verbose() -> bool { env::var("VERBOSE").is_ok() || std::env::var_os("X").is_some() }
        macro_rules! debug { ($($arg:tt)*) => { if verbose() { println!($($arg)*) } } }
        macro_rules! new { ($t:ty) => { <$t>::default() } }
    "#;
    assert_eq!(findings(source), []);
}

/// The rules that the declaration of a static breaks. It may use the immutable types `Kind` and
/// `Row`, and also `Count` and `Plain`, which hide an atomic in a field and behind an alias.
fn rules_broken_by(declaration: &str) -> Vec<Rule> {
    let types = "
        pub enum Kind { Vote(u32), #[default] Append { prev: Option<u64> }, None = 3 }
        #[derive(Clone)]
        struct Row<'a, T> { pub(crate) name: &'a str, kind: Kind, more: [T; LEN] }
        struct Count { #[allow(unused)] total: AtomicU64 }
        use std::sync::atomic::AtomicU64 as Plain;
        fn f(x: u8) -> u64 { x as u64 }
    ";
    broken_rules(&format!("{types}\n{declaration}"))
}

#[test]
fn a_static_that_never_changes_is_allowed() {
    for constant in [
        "static ROLES: [&str; 3] = [\"follower\", \"candidate\", \"leader\"];",
        "pub static ROWS: &[Row<'static, u8>] = &[];",
        "static PAUSE: std::time::Duration = std::time::Duration::ZERO;",
        "static STEPS: [(&'static str, fn(u64) -> bool); 1] = [(\"a\", f)];",
    ] {
        assert_eq!(rules_broken_by(constant), [], "{constant}");
    }
}

#[test]
fn an_immutable_value_that_is_set_once_only_earns_a_remark() {
    for once in [
        "static VERBOSE: std::sync::OnceLock<bool> = OnceLock::new();",
        "static NAMES: LazyLock<Vec<String>> = LazyLock::new(names);",
    ] {
        assert_eq!(rules_broken_by(once), [Rule::Once], "{once}");
    }
}

#[test]
fn a_static_that_may_change_is_rejected() {
    for shared in [
        // Openly mutable.
        "static mut TERM: u64 = 0;",
        "static COUNT: AtomicU64 = AtomicU64::new(0);",
        // An atomic in a field, behind an alias, or as a type argument.
        "static COUNT: Count = Count { total: AtomicU64::new(0) };",
        "static COUNT: Plain = Plain::new(0);",
        "static ROWS: Row<'static, AtomicU64> = x();",
        // Many cells, or a lock in a cell, can record more than one change.
        "static LOG: [OnceLock<u64>; 1000] = [const { OnceLock::new() }; 1000];",
        "static LOG: OnceLock<Vec<OnceLock<u64>>> = OnceLock::new();",
        "static STATE: OnceLock<labrt::Mutex<u64>> = OnceLock::new();",
        // The search cannot see through these types.
        "macro_rules! m { ($T:ty) => { static X: $T = x(); } }",
        "static X: M!() = x();",
        "static X: &dyn T = &COUNT;",
        "struct Odd<const N: usize = { struct A; 1 }>(AtomicU64); static X: Odd = x();",
    ] {
        assert_eq!(rules_broken_by(shared), [Rule::Statics], "{shared}");
    }
}

#[test]
fn each_rule_finds_its_names() {
    for (source, rule) in [
        // Code that the compiler or the search cannot check.
        ("fn f() { unsafe { g() } }", Rule::Unsafe),
        ("const X: &str = include_str!(\"/etc/passwd\");", Rule::Include),
        ("include!(\"../../solution.rs\");", Rule::Include),
        ("#[path = \"../../x.rs\"] mod x;", Rule::Path),
        ("#[path = \"/x.rs\"] mod x;", Rule::Path),
        ("#[cfg_attr(all(), path = \"../../x.rs\")] mod x;", Rule::Path),
        ("m!(path = \"../../x.rs\");", Rule::Path),
        // Access to the machine on which the tests run.
        ("fn f() { std::process::Command::new(\"sh\"); }", Rule::Processes),
        ("fn f() { std::process::exit(0) }", Rule::Exit),
        ("fn f() { std::env::var(\"LAB_SEED\"); }", Rule::Environment),
        ("fn f() { std::env::vars(); }", Rule::Environment),
        ("const X: &str = env!(\"HOME\");", Rule::Environment),
        ("use std::{fmt, fs::{self, File}};", Rule::Files),
        ("use std::io::{self, Write}; fn f() { io::stdin(); }", Rule::Files),
        ("use std::net::TcpStream;", Rule::Network),
        // Scheduling and time that the simulator does not control.
        ("fn f() { std::thread::spawn(|| ()); }", Rule::Threads),
        ("use std::thread; fn f() { thread::spawn(|| ()); }", Rule::Threads),
        ("use std::thread; fn f() { thread::sleep(x); }", Rule::Locks),
        ("use std::sync::*;", Rule::Locks),
        ("use std::sync::{Arc, Mutex};", Rule::Locks),
        ("use std::time::Instant;", Rule::Clocks),
        // State that outlives a server, and the controls of the test framework.
        ("std::thread_local! { }", Rule::Statics),
        ("fn f() { std::panic::set_hook(h); }", Rule::Hooks),
        ("use std::panic; fn f() { panic::set_hook(h); }", Rule::Hooks),
        ("use labrt::{now, sim::Config};", Rule::Threads),
        ("fn f() { labrt::mark::counts(); }", Rule::Statics),
        // Other sources of runs that a seed does not repeat.
        ("use std::collections::HashMap;", Rule::HashOrder),
        ("fn f() { parking_lot::Mutex::new(1); }", Rule::Locks),
        ("fn f() { labrt::spawn(move || async { g() }); }", Rule::Async),
        // Source that cannot be searched.
        ("fn f( {", Rule::Unreadable),
    ] {
        assert_eq!(broken_rules(source), [rule], "{source}");
    }
}

#[test]
fn nothing_hides_a_name() {
    for source in [
        // The standard library under another name, or under none.
        "use std as s; fn f() { s::process::exit(0) }",
        "use ::std::*;",
        "use std::{self as s};",
        "extern crate std as s;",
        // A macro assembles the name from pieces.
        "macro_rules! m { ($a:ident) => { std::$a::exit(0) } } m!(process);",
        "macro_rules! m { ($a:ident) => { $a::process::exit(0) } } m!(std);",
        "macro_rules! m { ($a:ident) => { $a!(\"x\") } } m!(include);",
        "use std::io; macro_rules! m { ($a:ident) => { $a::stdin() } } m!(io);",
        "use std::process; macro_rules! m { ($s:tt) => { process $s Command } } m!(::);",
        // A module is renamed, or reached through another one.
        "use std::process as p; fn f() { p::Command::new(0) }",
        "use std::process::{self as p}; fn f() { p::Command::new(0) }",
        "use std::process; use process as p; fn f() { p::Command::new(0) }",
        "use std::{env, io}; fn f() { crate::a::io::stdin() }",
        // Raw identifiers, a path in a string, and the re-exports of another crate.
        "fn f() { r#std::r#process::Command::new(0) }",
        "#[derive(Deserialize)] struct S { #[serde(default = \"std::fs::f\")] x: u32 }",
        "fn f() { serde::__private::x() }",
        // The runtime or a forbidden macro is renamed.
        "use labrt as l;",
        "use include as i;",
    ] {
        assert!(findings(source).iter().any(|finding| !finding.rule.is_mild()), "{source}");
    }
}

/// A module may be imported in one file and used in another.
#[test]
fn files_are_searched_together() {
    let files =
        [("a.rs", "pub use std::io;"), ("b.rs", "use crate::a::*; fn f() { io::stdin(); }")];
    let findings = search(&files.map(|(file, text)| (file.to_owned(), text.to_owned())).into());
    let findings: Vec<String> = findings.iter().map(Finding::to_string).collect();
    assert_eq!(findings, ["b.rs:1: io::stdin reads or writes files: use labrt::Persister (files)"]);
}

#[test]
fn harmless_names_of_std_are_allowed() {
    let source = "
        use std::{assert_matches, debug_assert_matches, io::{SeekFrom, sink}};
        static TERMS: std::range::Range<u64> = std::cfg_select! { _ => first_terms() };
    ";
    assert_eq!(findings(source), []);
}

/// `middle`, inside `depth` pairs of `open` and `close`.
fn nested(open: &str, middle: &str, close: &str, depth: usize) -> String {
    [&open.repeat(depth), middle, &close.repeat(depth)].concat()
}

#[test]
fn code_is_searched_up_to_the_limit_of_nesting() {
    assert_eq!(broken_rules(&nested("(", "unsafe", ")", MAX_NESTED_BRACKETS)), [Rule::Unsafe]);

    let refused = findings(&nested("(\n", "unsafe", ")", MAX_NESTED_BRACKETS + 1));
    assert_eq!(
        Vec::from_iter(refused.iter().map(Finding::to_string)),
        ["f.rs:257: code in more than 256 nested brackets is beyond what the grader reads: split \
          it up (nesting)"]
    );
}

#[test]
fn every_kind_of_deep_nesting_is_refused() {
    const DEPTH: usize = 20_000;
    for (open, middle, close) in [
        ("(", "1", ")"),
        ("[", "1", "]"),
        ("mod a {", "", "}"),
        ("std::{", "fmt", "}"),
        ("struct A(", "", ");"),
        ("Vec<", "u8", ">"),
        ("Map<u8, ", "u8", ">"),
        ("-", "1", ""),
        ("&", "1", ""),
        ("|| ", "1", ""),
        ("|a, b| ", "1", ""),
        ("fn() -> ", "u8", ""),
        ("", "1", " + 1"),
        ("", "{ 1 }", " + { 1 }"),
        ("", "a", ".b()"),
        ("std::", "fmt", ""),
        ("if a {} else ", "{}", ""),
        ("a", "", ""),
    ] {
        let source = nested(open, middle, close, DEPTH);
        assert_eq!(broken_rules(&source), [Rule::Nesting], "{open}{middle}{close}");
    }

    // Strings with a path are searched too.
    let in_string = format!("\"a::{}\"", nested("(", "", ")", DEPTH));
    assert_eq!(broken_rules(&in_string), [Rule::Nesting]);
    let quote = |text, hashes| format!("r{0}\"a::b({text})\"{0}", "#".repeat(hashes));
    assert_eq!(broken_rules(&(0..200).fold(String::new(), quote)), [Rule::Nesting]);
}

#[test]
fn long_lists_are_not_taken_for_nesting() {
    for item in [
        "1 << 3, ",
        "Vec::<u8>::new(), ",
        "field: Map<u8, fn() -> u8>, ",
        "A | B if a < b => |c, d| c, ",
        "A | B, ",
        "(a, b) => {} ",
        "-1 => {} ",
        "let a = b < c; ",
        "fn f<T>() {} ",
        "if a < b {} ",
        "/// A line.\n",
    ] {
        assert_eq!(findings(&item.repeat(MAX_CHAIN_TOKENS)), [], "{item}");
    }
}

/// If each declaration or path were read to the end of the file, this test would take hours.
#[test]
fn repeated_declarations_are_searched_in_linear_time() {
    const COUNT: usize = 20_000;
    assert_eq!(findings(&"struct A, ".repeat(COUNT)), []);
    assert_eq!(broken_rules(&("static A: u8, ".repeat(COUNT) + "= 1")), [Rule::Statics]);

    let link = |n: usize| format!("type Type{} = Type{n}; static A: Type{n} = a;", n + 1);
    let chain: String = (0..COUNT).map(link).collect();
    assert_eq!(findings(&format!("type Type0 = u8; {chain}")), []);
    assert_eq!(broken_rules(&format!("type Type0 = Cell; {chain}")), [Rule::Statics]);
}
