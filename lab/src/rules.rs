//! Which names a submission may use. The learner's commands and the grader share this list.
//!
//! ```text
//!   cargo lab test, cargo lab check ──▶ of_tree ──▶ search ◀── lab grade
//! ```
//!
//! | a name that | is |
//! |---|---|
//! | could cheat or do harm: `unsafe`, files, processes, real threads, statics that change | rejected |
//! | can only harm the submission itself: real clocks and locks, hash maps, `process::exit` | mentioned |
//! | does neither: tables in a `static`, `env::var("VERBOSE")` | allowed |
//!
//! The search works on tokens and not on names that the compiler has resolved, so no attribute,
//! macro or alias of the submission can switch it off. Of the standard library and of labrt, only
//! listed names are allowed. A name that hides the rest of its path (`use std as s`,
//! `std::$module`) is not on the list.

mod declarations;
mod scanner;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::TokenStream;
use serde::{Deserialize, Serialize};

use declarations::Declarations;
use tokens::{RENAMED, UNKNOWN};

/// The list of the learner's files, at the root of a handout.
pub const EDITABLE: &str = "editable.txt";

/// The kinds of forbidden or discouraged names. The order matters: those from `Clocks` on are
/// [mild](Rule::is_mild).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    Unsafe,
    BuildScript,
    Include,
    Path,
    Processes,
    Environment,
    Files,
    Network,
    Threads,
    Statics,
    Hooks,
    Hidden,
    Unreadable,
    Clocks,
    Randomness,
    HashOrder,
    Locks,
    Exit,
    Once,
    Async,
}

impl Rule {
    /// The reason and the replacement, for the student.
    pub fn reason(self) -> &'static str {
        match self {
            Rule::Unsafe => "can change the memory of the tests",
            Rule::BuildScript => "runs while the code is built",
            Rule::Include => "includes other files",
            Rule::Path => "loads a module from another directory",
            Rule::Processes => "starts processes",
            Rule::Environment => "reads more of the environment than env::var(\"NAME\")",
            Rule::Files => "reads or writes files: use labrt::Persister",
            Rule::Network => "uses the real network: use labrpc",
            Rule::Threads => "escapes the simulation: use labrt::spawn",
            Rule::Statics => "is shared by all servers and all runs: use a field or a const",
            Rule::Hooks => "changes how failures are reported",
            Rule::Hidden => "is not on the list of names that submissions may use",
            Rule::Unreadable => "cannot be read as Rust",
            Rule::Clocks => "reads the real clock: use labrt::now",
            Rule::Randomness => "differs from run to run: use labrt::random_range",
            Rule::HashOrder => {
                "iterates in a different order in each run: use BTreeMap and BTreeSet"
            }
            Rule::Locks => "blocks the simulation: use labrt's equivalent",
            Rule::Exit => "ends the test, which then fails: use panic!",
            Rule::Once => "is set once for all servers and runs: use it for settings only",
            Rule::Async => "is never executed: write ordinary blocking functions",
        }
    }

    /// Whether breaking this rule only earns a remark, because it gives no unfair advantage.
    /// `grade.toml` can still set a penalty.
    pub fn is_mild(self) -> bool {
        self >= Rule::Clocks
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A place where a submission breaks a rule.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Finding {
    pub file: String,
    /// The line number, starting at 1, or 0 for the file as a whole.
    pub line: usize,
    pub rule: Rule,
    pub name: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { file, line, rule, name } = self;
        write!(f, "{file}:{line}: {name} {} ({rule})", rule.reason())
    }
}

/// The learner's files in a handout, by path; `None` outside of handouts.
pub fn files(root: &Path) -> Option<BTreeMap<String, String>> {
    let editable = fs::read_to_string(root.join(EDITABLE)).ok()?;
    let mut files = BTreeMap::new();
    let mut pending: Vec<PathBuf> = editable.lines().map(|path| root.join(path)).collect();
    while let Some(path) = pending.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.flatten().map(|entry| entry.path()));
        } else if is_rust_source(&path)
            && let Ok(source) = fs::read(&path)
        {
            let name = path.strip_prefix(root).unwrap_or(&path).display().to_string();
            files.insert(name.replace('\\', "/"), String::from_utf8_lossy(&source).into_owned());
        }
    }
    Some(files)
}

/// What the grader will say about the learner's files in the handout at `root`. Empty outside of
/// handouts.
pub fn of_tree(root: &Path) -> Vec<Finding> {
    files(root).map(|files| search(&files)).unwrap_or_default()
}

/// All rule violations in the files of a submission, at most one per line and rule.
pub fn search(files: &BTreeMap<String, String>) -> Vec<Finding> {
    let mut findings = Vec::new();

    // A file may use what another one declares, so all are read before any is checked.
    let mut declarations = Declarations::default();
    let mut parsed = Vec::new();
    for (file, source) in files {
        let without_byte_order_mark = source.trim_start_matches('\u{feff}');
        match without_byte_order_mark.parse::<TokenStream>().map(Vec::from_iter) {
            Ok(tokens) => {
                declarations.add_file(&tokens);
                parsed.push((file, tokens));
            }
            Err(error) => findings.push(Finding {
                file: file.clone(),
                line: error.span().start().line,
                rule: Rule::Unreadable,
                name: "the text".to_owned(),
            }),
        }
    }
    for (file, tokens) in parsed {
        findings.extend(scanner::scan_file(file, &tokens, &declarations));
    }

    findings.sort();
    findings.dedup_by(|a, b| (&a.file, a.line, a.rule) == (&b.file, b.line, b.rule));
    findings
}

/// Whether this is a Rust file, and not the `._name.rs` in which macOS keeps the metadata of one.
fn is_rust_source(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "rs")
        && !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("._"))
}

/// The modules of the standard library that submissions may use without restriction, and the
/// allowed macros.
const ALLOWED_IN_STD: &str = "\
    any array ascii backtrace borrow boxed cell char clone cmp convert default \
    error f32 f64 ffi fmt future hint i8 i16 i32 i64 i128 isize iter marker mem num ops option pin \
    prelude primitive ptr rc result slice str string task u8 u16 u32 u64 u128 usize vec assert \
    assert_eq assert_ne cfg column concat dbg debug_assert debug_assert_eq debug_assert_ne eprint \
    eprintln file format format_args line matches module_path print println stringify todo \
    unimplemented unreachable write writeln";

/// Modules of which submissions may use only these names. They may import the module itself.
const RESTRICTED_MODULES: &[(&str, &str)] = &[
    (
        "collections",
        "BTreeMap BTreeSet BinaryHeap Bound LinkedList TryReserveError VecDeque binary_heap \
         btree_map btree_set linked_list vec_deque",
    ),
    ("env", "VarError var var_os"),
    ("hash", "BuildHasher BuildHasherDefault DefaultHasher Hash Hasher"),
    (
        "io",
        "BufRead BufReader BufWriter Cursor Error ErrorKind IsTerminal Read Result Seek Stderr \
         Stdout Write prelude stderr stdout",
    ),
    (
        "panic",
        "AssertUnwindSafe Location RefUnwindSafe UnwindSafe catch_unwind panic_any resume_unwind",
    ),
    ("process", "ExitCode"),
    ("sync", "Arc LazyLock OnceLock PoisonError Weak atomic"),
    ("thread", ""),
    ("time", "Duration TryFromFloatSecsError"),
];

/// Modules that contain forbidden names. A macro must not disguise a path into one of them.
const DANGEROUS_MODULES: [&str; 5] = ["env", "io", "panic", "process", "thread"];

/// The parts of labrt that submissions may use.
const ALLOWED_IN_LABRT: &str = "\
    Condvar CrashError Instant JoinError JoinHandle Mutex MutexGuard Node \
    Persister Record Rng StoredSnapshot Write WriteError after channel is_simulated marks now \
    oneshot random_bool random_range random_u64 rng sleep sleep_until spawn spawn_named yield_now";

/// Immutable types, which servers may share, and the keywords that can occur in their declarations.
const IMMUTABLE_TYPES: &str = "\
    bool char str i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize f32 f64 \
    Duration Option Ordering PhantomData RangeInclusive Range Result String Vec cmp collections \
    const core crate fn marker ops option pub result self static std string super time vec";

/// Crates that a package of the labs may depend on, and the learner's code must not use.
const FORBIDDEN_CRATES: &[(&str, Rule)] = &[
    ("crossbeam_channel", Rule::Locks),
    ("libc", Rule::Unsafe),
    ("parking_lot", Rule::Locks),
    ("rand", Rule::Randomness),
    ("runner", Rule::Hooks),
    ("tester", Rule::Hooks),
    ("tokio", Rule::Threads),
];

/// Names that are forbidden in any context.
const FORBIDDEN_NAMES: &[(&str, Rule)] = &[
    ("asm", Rule::Unsafe),
    ("async", Rule::Async),
    ("extern", Rule::Hidden),
    ("global_asm", Rule::Unsafe),
    ("include_bytes", Rule::Include),
    ("include_str", Rule::Include),
    ("option_env", Rule::Environment),
    ("set_boxed_logger", Rule::Hooks),
    ("set_logger", Rule::Hooks),
    ("set_max_level", Rule::Hooks),
    ("thread_local", Rule::Statics),
    ("unsafe", Rule::Unsafe),
];

/// Macros with common names: forbidden only as macros and in imports.
const FORBIDDEN_MACROS: &[(&str, Rule)] = &[("env", Rule::Environment), ("include", Rule::Include)];

/// Whether `name` is among the words of `list`.
fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

/// The rule that a path into the standard library breaks, such as `[io, stdin]`.
fn rule_for_std_path(path: &[String]) -> Option<Rule> {
    let module = path.first().map_or("", String::as_str);
    if is_listed(ALLOWED_IN_STD, module) {
        return None;
    }

    // `use std::io::{self}` imports the module, and `use std::io as i` hides its name.
    let item = path.get(1).map_or("", String::as_str);
    let item = if item == "self" { path.get(2).map_or("", String::as_str) } else { item };
    if RESTRICTED_MODULES
        .iter()
        .any(|(name, items)| *name == module && (item.is_empty() || is_listed(items, item)))
    {
        return None;
    }

    Some(match (module, item) {
        ("process", "exit" | "abort") => Rule::Exit,
        ("process", "id") => Rule::Randomness,
        ("process", _) => Rule::Processes,
        ("env", _) => Rule::Environment,
        ("fs" | "io" | "path" | "os", _) => Rule::Files,
        ("net", _) => Rule::Network,
        ("thread", "spawn" | "scope" | "Builder" | UNKNOWN | RENAMED) => Rule::Threads,
        ("thread" | "sync", _) => Rule::Locks,
        ("time", _) => Rule::Clocks,
        ("panic", _) => Rule::Hooks,
        ("collections", _) => Rule::HashOrder,
        ("hash", _) => Rule::Randomness,
        ("alloc" | "arch" | "intrinsics", _) => Rule::Unsafe,
        ("include" | "include_str" | "include_bytes", _) => Rule::Include,
        ("thread_local", _) => Rule::Statics,
        _ => Rule::Hidden,
    })
}

/// The rule that a path into labrt breaks.
fn rule_for_labrt_path(path: &[String]) -> Option<Rule> {
    let name = path.first().map_or("", String::as_str);
    if is_listed(ALLOWED_IN_LABRT, name) {
        return None;
    }
    Some(match name {
        "files" => Rule::Files,
        "sim" | "hang" => Rule::Threads,
        "mark" => Rule::Statics,
        "events" => Rule::Hooks,
        _ => Rule::Hidden,
    })
}
