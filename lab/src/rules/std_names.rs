//! Shows the names that a new release of Rust has added to `std`.
//!
//! Submissions may use only listed names, so a new one is rejected until somebody has judged it,
//! although the compiler may suggest it to students. The names come from rustdoc, which every
//! toolchain has, and which needs neither the sources nor the documentation of `std`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use super::lists::{RESTRICTED_MODULES, rule_for_std_path};

/// The stable names that have been judged and are not allowed, by their modules.
const REFUSED: [(&str, &str); 10] = [
    (
        "",
        "alloc arch fs include include_bytes include_str intrinsics is_x86_feature_detected net \
         option_env os path thread_local try",
    ),
    ("collections", "HashMap HashSet hash_map hash_set"),
    (
        "env",
        "Args ArgsOs JoinPathsError SplitPaths Vars VarsOs args args_os consts current_dir \
         current_exe home_dir join_paths remove_var set_current_dir set_var split_paths temp_dir \
         vars vars_os",
    ),
    ("hash", "RandomState"),
    ("io", "PipeReader PipeWriter Stdin StdinLock pipe stdin"),
    ("panic", "PanicHookInfo PanicInfo set_hook take_hook"),
    (
        "process",
        "Child ChildStderr ChildStdin ChildStdout Command CommandArgs CommandEnvs ExitStatus \
         Output Stdio abort exit id",
    ),
    (
        "sync",
        "Barrier BarrierWaitResult Condvar Mutex MutexGuard ONCE_INIT Once OnceState RwLock \
         RwLockReadGuard RwLockWriteGuard WaitTimeoutResult mpsc",
    ),
    (
        "thread",
        "AccessError Builder JoinHandle LocalKey Scope ScopedJoinHandle Thread ThreadId \
         available_parallelism current panicking park park_timeout park_timeout_ms scope sleep \
         sleep_ms spawn yield_now",
    ),
    ("time", "Instant SystemTime SystemTimeError UNIX_EPOCH"),
];

/// A path below `std`, such as `["io", "stdin"]`.
type Name = Vec<String>;

/// A newer compiler than `rust-version` only prints the names, because its user is not at fault.
#[test]
fn every_stable_name_of_std_has_been_judged() {
    let folder = tempfile::tempdir().unwrap();
    let mut not_allowed = documented_names(folder.path());
    not_allowed.retain(|name| rule_for_std_path(name).is_some());

    let mut new = stable_names(&not_allowed, folder.path());
    for known in ["fs", "io::stdin"] {
        assert!(new.contains(known), "the output of rustdoc or rustc is misread: {new:?}");
    }
    for (module, names) in REFUSED {
        for name in names.split(' ') {
            new.remove(format!("{module}::{name}").trim_prefix("::"));
        }
    }

    let advice = format!("allow these names of std in lists.rs, or add them to REFUSED: {new:?}");
    let version = String::from_utf8(run("rustc", "--version", folder.path()).stdout).unwrap();
    if version.starts_with(concat!("rustc ", env!("CARGO_PKG_RUST_VERSION"), ".")) {
        assert!(new.is_empty(), "{advice}");
    } else if !new.is_empty() {
        println!("when you raise rust-version, {advice}");
    }
}

/// The names at the top of `std` and in its restricted modules, including the unstable ones.
fn documented_names(folder: &Path) -> Vec<Name> {
    fs::write(folder.join("copy.rs"), "pub use std::*;").unwrap();
    let output = run("rustdoc", "--edition=2024 --cap-lints=allow copy.rs", folder);
    assert!(output.status.success(), "{output:?}");

    let mut names = Vec::new();
    for module in RESTRICTED_MODULES.iter().map(|(module, _)| *module).chain([""]) {
        for entry in fs::read_dir(folder.join("doc/copy").join(module)).unwrap() {
            // A module has a folder, and any other item a page such as `fn.stdin.html`.
            let file = entry.unwrap().file_name().into_string().unwrap();
            if let [name] | [_, name, "html"] = file.split('.').collect::<Vec<_>>()[..] {
                let segments = [module, name.trim_suffix('!')].into_iter();
                names.push(segments.filter(|part| !part.is_empty()).map(str::to_owned).collect());
            }
        }
    }
    names
}

/// Those of the `names` that can be imported without an error.
fn stable_names(names: &[Name], folder: &Path) -> BTreeSet<String> {
    let import = |name: &Name| format!("const _: () = {{ use std::r#{}; }};\n", name.join("::r#"));
    fs::write(folder.join("uses.rs"), names.iter().map(import).collect::<String>()).unwrap();
    let options = "--edition=2024 --crate-type=lib --emit=metadata --error-format=short -Awarnings";
    let errors = String::from_utf8(run("rustc", &format!("{options} uses.rs"), folder).stderr);
    let errors = errors.unwrap();

    let numbered = names.iter().zip(1..);
    let stable = numbered.filter(|(_, line)| !errors.contains(&format!("uses.rs:{line}:")));
    stable.map(|(name, _)| name.join("::")).collect()
}

/// Runs a program of the toolchain that runs this test.
fn run(program: &str, arguments: &str, folder: &Path) -> Output {
    let beside_cargo = Path::new(env!("CARGO")).with_file_name(program);
    let program = if beside_cargo.exists() { beside_cargo } else { program.into() };
    Command::new(program).args(arguments.split(' ')).current_dir(folder).output().unwrap()
}
