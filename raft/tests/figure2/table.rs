//! Checks that `maintenance/figure-2.md` matches the code.
//!
//! That document has a table row for each rule of the paper. A row names a source file followed by
//! functions in it, and then the tests of the rule:
//!
//! ```text
//!   | the rule | `mod.rs` `restore`, `finish` | `restart::entries_survive_a_restart` |
//! ```

use std::fs;
use std::path::Path;

const DOCUMENT: &str = include_str!("../../../maintenance/figure-2.md");

/// The folders with the source files that the document names, relative to this crate. Like the test
/// folders, they are searched recursively.
const SOURCE_FOLDERS: &[&str] = &["core/src"];

/// The folders with the test modules that the document names.
const TEST_FOLDERS: &[&str] = &["tests/figure2", "tests/safety"];

/// The rows about Figure 3 name functions without a file. They are in this test module.
const FIGURE_3_MODULE: &str = "figure3_properties";

/// The test modules of which every test must be in the document.
const LISTED_MODULES: &[&str] = &[
    "all_servers",
    "followers",
    "candidates",
    "leaders",
    "replies",
    "request_vote",
    "append_entries",
    "install_snapshot",
    "members",
    "restart",
    "figure_8",
    "reads",
];

/// The document names more tests than this. Finding fewer means that its format has changed, and
/// that the parser misses some.
const MIN_NAMED_TESTS: usize = 100;

/// Something in the code that the document names.
enum Reference<'a> {
    Test {
        module: &'a str,
        name: &'a str,
    },
    /// A function, with the file that its row has named last, if any.
    Function {
        file: Option<&'a str>,
        name: &'a str,
    },
}

#[test]
fn every_rule_names_code_and_tests_that_exist() {
    let mut named_tests = 0;
    for line in DOCUMENT.lines() {
        for reference in references_in(line) {
            match reference {
                Reference::Test { module, name } => {
                    let source = read_test_module(module);
                    assert!(defines_function(&source, name), "no test {module}::{name}");
                    named_tests += 1;
                }
                Reference::Function { file, name } => {
                    let source = match file {
                        Some(file) => read_source(SOURCE_FOLDERS, file),
                        None => read_test_module(FIGURE_3_MODULE),
                    };
                    assert!(
                        defines_function(&source, name),
                        "no function {name} for the row {line}"
                    );
                }
            }
        }
    }
    assert!(named_tests > MIN_NAMED_TESTS, "only {named_tests} tests are named");
}

#[test]
fn every_test_is_named_in_the_table() {
    let mut missing = Vec::new();
    for module in LISTED_MODULES {
        for test in test_names(&read_test_module(module)) {
            let path = format!("{module}::{test}");
            if !DOCUMENT.contains(&format!("`{path}`")) {
                missing.push(path);
            }
        }
    }
    assert!(missing.is_empty(), "not in maintenance/figure-2.md: {missing:#?}");
}

/// Parses one line of the document. Tests count anywhere, and functions only in a table.
fn references_in(line: &str) -> Vec<Reference<'_>> {
    let is_table_row = line.starts_with("| ");
    let mut file = None;
    let mut references = Vec::new();
    for span in code_spans(line) {
        let is_file_name = span.ends_with(".rs") && !span.contains('/');
        let is_type_name = span.starts_with(char::is_uppercase);
        if let Some((module, name)) = span.split_once("::") {
            references.push(Reference::Test { module, name });
        } else if is_file_name {
            file = Some(span);
        } else if is_table_row && !is_type_name {
            references.push(Reference::Function { file, name: span });
        }
    }
    references
}

/// The texts between backquotes, which are every second piece of the line.
fn code_spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// The names of the functions that follow a `#[test]` attribute.
fn test_names(source: &str) -> impl Iterator<Item = &str> {
    source.split("#[test]").skip(1).map(|item| {
        let (_, signature) = item.split_once("fn ").expect("a test is a function");
        let (name, _) = signature.split_once('(').expect("a function has parentheses");
        name
    })
}

fn defines_function(source: &str, name: &str) -> bool {
    source.contains(&format!("fn {name}(")) || source.contains(&format!("fn {name}<"))
}

fn read_test_module(module: &str) -> String {
    read_source(TEST_FOLDERS, &format!("{module}.rs"))
}

/// The text of the file with this name. The document gives no paths, so if several files below the
/// `folders` share the name, their texts are joined.
fn read_source(folders: &[&str], name: &str) -> String {
    let texts: Vec<String> =
        folders.iter().flat_map(|folder| read_files_named(Path::new(folder), name)).collect();
    assert!(!texts.is_empty(), "maintenance/figure-2.md names {name}, which does not exist");
    texts.concat()
}

/// Reads each file with this name in a folder and its subfolders.
fn read_files_named(folder: &Path, name: &str) -> Vec<String> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("the folder can be listed").path();
        if path.is_dir() {
            texts.extend(read_files_named(&path, name));
        } else if path.ends_with(name) {
            texts.push(fs::read_to_string(path).expect("a source file is text"));
        }
    }
    texts
}
