//! Lab tests in each shape that a user may give them. They fail only if `MISBEHAVE` is set.
//!
//! `repeat.rs` checks the commands that their reports print. `.ci/round-trip` runs these commands,
//! also in a handout, where the ending of the names makes them tests of lab 2.

use runner::lab_test;

/// Fails with a message that identifies the run: its test, its seed and its settings.
fn fail(shape: &str) {
    if std::env::var_os("MISBEHAVE").is_none() {
        return;
    }
    let variable = |name| std::env::var(name).unwrap_or_default();
    let draw = if variable("LAB_BACKEND") == "threads" { 0 } else { labrt::random_u64() };
    let settings = ["LAB_DISK", "LAB_LOAD", "LAB_RULES"].map(variable).join(",");
    panic!("run<{shape} {draw} {settings}>");
}

fn shared_body(shape: &'static str) {
    lab_test!(move || fail(shape));
}

fn on_own_thread(body: fn()) {
    let thread = std::thread::Builder::new().name("worker".to_owned());
    thread.spawn(body).unwrap().join().unwrap();
}

#[test]
fn shape_direct_2() {
    lab_test!(|| fail("direct"));
}

#[test]
fn shape_helper_2() {
    shared_body("helper");
}

#[test]
fn shape_thread_2() {
    on_own_thread(|| lab_test!(|| fail("thread")));
}

#[test]
fn shape_thread_and_helper_2() {
    on_own_thread(|| shared_body("both"));
}
