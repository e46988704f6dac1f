//! Mistakes that end the whole process. labrt cannot survive them, so it must either name the task
//! that is to blame, or refuse to be built.
//!
//! Simulated tasks are coroutines with stacks of a fixed size, and are killed by unwinding.

use std::process::Command;

use labrt::Node;
use labrt::sim::{self, Config};

use crate::{assert_contains, in_child, is_child, ms, on_drop, simulate};

/// Simulates `body` in a child process, which must die of it, and returns the child's error output.
/// The child runs the calling test, `name`, again, and never returns from this function.
fn stderr_of_fatal_run(name: &str, config: Config, body: fn()) -> String {
    if is_child() {
        let _ = sim::run(config, body);
        std::process::exit(0);
    }

    let child = in_child(&format!("aborts::{name}"));
    assert!(!child.status.success(), "the child has survived");
    String::from_utf8_lossy_owned(child.stderr)
}

/// If a destructor panics while its task is killed, Rust aborts the process. labrt cannot prevent
/// that, but it first reports the task, node, seed and line.
#[test]
fn a_destructor_that_panics_during_a_kill_is_named_before_the_process_ends() {
    let name = "a_destructor_that_panics_during_a_kill_is_named_before_the_process_ends";
    let stderr = stderr_of_fatal_run(name, Config::new(88), || {
        let node = Node::new("server-8");
        node.spawn_detached("fragile", || {
            let _guard = on_drop(|| panic!("no answer"));
            labrt::sleep(ms(9000)); // until the crash
        });
        labrt::sleep(ms(2));
        let _ = node.crash();
    });

    assert_contains(&stderr, "(seed 88) in task #1 server-8/fragile");
    assert_contains(&stderr, "no answer at labrt/tests/simulator/aborts.rs");
}

/// The guard page alone would cause a SIGSEGV without a message. labrt reports task,
/// node, seed and stack size before the process ends.
#[test]
fn a_stack_overflow_names_task_and_node() {
    #[expect(unconditional_recursion, reason = "the overflow is the point")]
    fn recurse(depth: u64) -> u64 {
        // The frame is used after the call, so the compiler cannot turn this into a loop.
        let frame = std::hint::black_box([depth; 64]);
        recurse(depth + 1) + frame[depth as usize % 64]
    }

    let name = "a_stack_overflow_names_task_and_node";
    let stderr = stderr_of_fatal_run(name, Config::new(77), || {
        labrt::sleep(ms(4));
        let task = Node::new("server-6").spawn("recursive", || recurse(0));
        let _ = task.join();
    });

    let problem = "stack overflow: task recursive of node server-6 overflowed its 1024 KiB";
    assert_contains(&stderr, problem);
    assert_contains(&stderr, "(seed 77, virtual time 4000000 ns)");
}

/// The stacks are large enough for ordinary work: formatting, a panic with its report, and some
/// hundred levels of recursion.
#[test]
fn the_default_stack_is_deep_enough_for_ordinary_work() {
    fn sum(depth: u64) -> u64 {
        let text = std::hint::black_box(format!("{depth:>100}"));
        if depth == 0 { text.len() as u64 } else { text.len() as u64 + sum(depth - 1) }
    }

    // Each level from 500 down to 0 formats 100 characters.
    assert_eq!(simulate(|| sum(500)), 501 * 100);
}

/// If panics abort, killing a task would end the process. labrt rejects such a build.
#[test]
fn a_build_that_aborts_on_panic_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let out = temporary.path();
    let source = out.join("unwind_check.rs");
    std::fs::write(&source, include_str!("../../src/sim/unwind_check.rs")).unwrap();

    let compile = |panic: &str| {
        let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".into());
        Command::new(rustc)
            .args(["--crate-type", "lib", "--emit=metadata", "--edition=2024"])
            .arg(&source)
            .args(["-C", &format!("panic={panic}"), "--out-dir"])
            .arg(out)
            .output()
            .unwrap()
    };

    let refused = compile("abort");
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && text.contains("build with panic = \"unwind\""), "{text}");

    let accepted = compile("unwind");
    assert!(accepted.status.success(), "{}", String::from_utf8_lossy(&accepted.stderr));
}
