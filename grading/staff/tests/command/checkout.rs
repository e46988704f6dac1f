//! A tiny checkout of the labs, which has only lab 2.
//!
//! Each command of the grader plans a handout and hashes all sources of the checkout in which it
//! runs. So tests use this one, unless they are about what our own handouts contain.

use std::path::Path;

const LAYERS: &str = "common = []\n[[layer]]\nwhen = 'all'\nkeep = ['Cargo.toml']\n\
                      editable = ['kvapi/src/store.rs', 'kvapi/src/clerk.rs', 'kvsrv/src/']\n";

const LABS: &str = r#"{"suites": [], "labs": [
    {"lab": "2", "crate": "kvsrv", "other_crates": ["kvapi"], "guide": "guide.md",
     "parts": [{"part": "2", "title": "a server"}]}
]}"#;

const MANIFEST: &str =
    "[workspace]\nmembers = []\ndependencies = {}\n[workspace.package]\nversion = \"0.1.0\"\n";

/// The lab's only test.
pub const TEST: &str = "kvsrv/tests/lab/main.rs";

/// The files that students get for lab 2.
pub const LAB_2: [(&str, &str); 7] = [
    ("kvapi/src/clerk.rs", "fn outcome() { todo!(\"2: the result of a Put\") }\n"),
    ("kvapi/src/store.rs", "fn put() { todo!(\"2: store the value\") }\n"),
    ("kvsrv/src/lib.rs", "mod clerk;\nmod lock;\nmod server;\n"),
    ("kvsrv/src/clerk.rs", include_str!("../../../../lab/handout/data/stubs/kvsrv/clerk.rs")),
    ("kvsrv/src/lock.rs", include_str!("../../../../lab/handout/data/stubs/kvsrv/lock.rs")),
    ("kvsrv/src/server.rs", include_str!("../../../../lab/handout/data/stubs/kvsrv/server.rs")),
    (TEST, "fn reliable_put_2() {}\n"),
];

/// Makes `folder` a checkout whose lab has these `sources`.
pub fn write(folder: &Path, sources: &[(&str, &str)]) {
    let frame = [
        ("lab/handout/data/handout.toml", LAYERS),
        ("lab/handout/data/files.txt", ""),
        ("lab/labs.json", LABS),
        ("guide.md", ""),
        ("Cargo.toml", MANIFEST),
        ("Cargo.lock", ""),
        ("kvapi/Cargo.toml", ""),
    ];
    handout::write(frame.iter().chain(sources).copied(), folder).unwrap();
}
