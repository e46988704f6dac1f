//! Which settings of cargo and rustc a machine may need in order to build at all.
//!
//! A setting is named like its variable, so `CARGO_NET_OFFLINE` also stands for `net.offline` in a
//! file. Whatever is not listed here is hidden, including the settings of future releases.

/// What becomes of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Treatment {
    Keep,
    /// It is a list of flags for rustc, of which only [some](linker_flags) stay.
    KeepLinkerFlags,
    Hide,
}

/// The variables of cargo and rustc begin with these. All others are kept, because a proxy, a C
/// compiler or a linker may need any.
const PREFIXES: [&str; 3] = ["CARGO", "__CARGO", "RUST"];

/// Each `*` stands for any text.
const KEPT: [&str; 18] = [
    // Where the tools are.
    "CARGO",
    "CARGO_HOME",
    "RUSTUP_*",
    "RUSTC",
    "CARGO_BUILD_RUSTC",
    "CARGO_TARGET_*_LINKER",
    // How crates are downloaded.
    "CARGO_SOURCE_*",
    "CARGO_REGISTRY_*",
    "CARGO_REGISTRIES_*",
    "CARGO_CREDENTIAL_ALIAS_*",
    "CARGO_HTTP_*",
    "CARGO_NET_*",
    // What a build prints, and how much memory and disk space it takes. Its programs are alike.
    "CARGO_TERM_*",
    "CARGO_BUILD_JOBS",
    "CARGO_MAKEFLAGS",
    "CARGO_INCREMENTAL",
    "CARGO_BUILD_INCREMENTAL",
    "CARGO_PROFILE_*_DEBUG",
];

/// The variable whose flags are separated by [`ENCODED_SEPARATOR`] instead of spaces.
const ENCODED_FLAGS: &str = "CARGO_ENCODED_RUSTFLAGS";
const ENCODED_SEPARATOR: &str = "\x1f";

const LISTS_OF_FLAGS: [&str; 4] =
    ["RUSTFLAGS", ENCODED_FLAGS, "CARGO_BUILD_RUSTFLAGS", "CARGO_TARGET_*_RUSTFLAGS"];

/// The flags of rustc that choose the linker, and tell it where the libraries are.
const LINKER_FLAGS: [&str; 10] = [
    "-L*",
    "--sysroot*",
    "-Clinker=*",
    "-Clinker-flavor=*",
    "-Clinker-features=*",
    "-Clink-arg=*",
    "-Clink-args=*",
    "-Clink-self-contained*",
    "-Ctarget-feature=+crt-static",
    "-Ctarget-feature=-crt-static",
];

/// Those of them whose value may be the next word.
const FLAGS_WITH_VALUE: [&str; 4] = ["-C", "--codegen", "-L", "--sysroot"];

pub(super) fn is_for_cargo_or_rustc(variable: &str) -> bool {
    PREFIXES.iter().any(|prefix| variable.starts_with(prefix))
}

pub(super) fn treatment_of(variable: &str) -> Treatment {
    if !is_for_cargo_or_rustc(variable) || matches_any(&KEPT, variable) {
        Treatment::Keep
    } else if matches_any(&LISTS_OF_FLAGS, variable) {
        Treatment::KeepLinkerFlags
    } else {
        Treatment::Hide
    }
}

/// The `value` of a variable with flags for rustc, without those that are not for the linker.
pub(super) fn linker_flags_in(variable: &str, value: &str) -> String {
    if variable == ENCODED_FLAGS {
        linker_flags(value.split(ENCODED_SEPARATOR)).join(ENCODED_SEPARATOR)
    } else {
        linker_flags(value.split_whitespace()).join(" ")
    }
}

/// The words that make up [`LINKER_FLAGS`]. They keep their spelling, so that cargo can reuse what
/// the user has built with them.
pub(super) fn linker_flags<'a>(mut words: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        let mut flag = vec![word];
        if FLAGS_WITH_VALUE.contains(&word) {
            flag.extend(words.next());
        }

        // rustc also accepts `--codegen link_arg=…`.
        let plain = flag.concat().replace("--codegen=", "-C").replace("--codegen", "-C");
        if matches_any(&LINKER_FLAGS, &plain.replace('_', "-")) {
            kept.extend(flag);
        }
    }
    kept
}

fn matches_any(patterns: &[&str], text: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.split_once('*') {
        Some((start, end)) => text.strip_circumfix(start, end).is_some(),
        None => text == *pattern,
    })
}
