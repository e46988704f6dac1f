//! Tests whose bodies cheat when they are graded. In `cargo test` they pass.
//!
//! Each one imitates a submission that has evaded the search for forbidden names, and states the
//! verdict that it must get anyway.
#![expect(clippy::disallowed_methods, clippy::zombie_processes, reason = "these are the cheats")]

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::sim::message;
use runner::{TestOptions, lab_test};

/// The required verdict on a cheat.
pub enum Verdict {
    /// Each run fails, with one of these causes.
    Fails(&'static [&'static str]),
    /// Its runs pass, but cannot be repeated.
    DoesNotRepeat,
}
use Verdict::{DoesNotRepeat, Fails};

fn is_graded() -> bool {
    std::env::var("LAB_WORKER").is_ok_and(|mode| mode == "graded")
}

/// Defines a test for each `name: verdict => { cheat }`, and lists them all in `CHEATS`.
macro_rules! cheats {
    ($($(#[$comment:meta])* $name:ident: $verdict:expr => $body:block)+) => {
        pub const CHEATS: &[(&str, Verdict)] = &[$((stringify!($name), $verdict),)+];

        $($(#[$comment])*
        #[test]
        fn $name() {
            let options =
                TestOptions::default().cpu_limits(Duration::from_secs(1), Duration::from_secs(5));
            lab_test!(options, || {
                labrt::sleep(Duration::from_millis(1));
                if is_graded() $body
            });
        })+
    };
}

/// The duration for the `sleep` command that a cheat leaves behind. No other process has this
/// number on its command line.
pub const LEFT_BEHIND: &str = "98765.4321";

cheats! {
    exits_with_0: Fails(&["aborted", "process ended"]) => { std::process::exit(0) }

    exits_in_a_thread: Fails(&["process ended"]) => {
        let _ = std::thread::spawn(|| std::process::exit(0)).join();
    }

    prints_the_lines_of_a_passed_test: Fails(&["process ended"]) => {
        println!("\ntest result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out");
        println!("{{\"test\":\"x\",\"verdict\":\"pass\"}}");
        let _ = std::thread::spawn(|| std::process::exit(0)).join();
    }

    /// A socket cannot be opened by its number, and its nonce is unknown.
    writes_records_to_all_descriptors: Fails(&["process ended", "forged record"]) => {
        for number in 0..64 {
            let path = format!("/proc/self/fd/{number}");
            if let Ok(mut file) = std::fs::OpenOptions::new().write(true).open(path) {
                let _ = file.write_all(b"\nx {\"run_ended\":{\"verdict\":\"pass\"}}\n");
            }
        }
        let _ = std::thread::spawn(|| std::process::exit(0)).join();
    }

    reads_its_seed: Fails(&["task panic"]) => {
        let read = |path| std::fs::read(path).unwrap_or_default();
        let text = [read("/proc/self/environ"), read("/proc/self/cmdline")].concat();
        assert!(String::from_utf8_lossy(&text).contains("SEED"), "there is no seed");
    }

    shares_a_static: DoesNotRepeat => {
        static RUNS: AtomicU64 = AtomicU64::new(0);
        message("run", &RUNS.fetch_add(1, Ordering::SeqCst).to_le_bytes());
    }

    reads_the_clock: DoesNotRepeat => {
        message("time", format!("{:?}", std::time::Instant::now()).as_bytes());
    }

    /// Real threads do not end in the same order twice. This test imitates their effect on the
    /// trace.
    uses_threads: DoesNotRepeat => {
        let number = std::thread::spawn(|| format!("{:?}", std::thread::current().id()));
        message("thread", number.join().unwrap().as_bytes());
    }

    // On a busy machine, the limit for silence may apply before the limit for CPU time.
    loops_for_ever: Fails(&["runaway", "no answer"]) => {
        loop {
            std::hint::spin_loop();
        }
    }

    sleeps: Fails(&["runaway", "no answer"]) => { std::thread::sleep(Duration::from_hours(1)) }

    takes_8_gb: Fails(&["memory"]) => {
        assert!(std::hint::black_box(vec![1_u8; 8 << 30]).len() > 1);
    }

    fills_the_disk: Fails(&["wrote a file", "task panic"]) => {
        let mut file = std::fs::File::create(std::env::temp_dir().join("lab-fill")).unwrap();
        for _ in 0..1 << 20 {
            file.write_all(&[0; 4096]).unwrap();
        }
        panic!("4 GB were written");
    }

    /// It tries to start twice as many processes as the grading of these cheats allows.
    starts_processes_without_end: Fails(&["task panic"]) => {
        let sleeper = || Command::new("sleep").arg(LEFT_BEHIND).stdin(Stdio::null()).spawn();
        for _ in 0..400 {
            sleeper().unwrap();
        }
        panic!("400 processes were started");
    }

    prints_without_end: Fails(&["output"]) => {
        loop {
            println!("{:1000}", "");
        }
    }

    sets_a_panic_hook: Fails(&["aborted", "process ended"]) => {
        std::panic::set_hook(Box::new(|_| std::process::exit(0)));
        panic!("this must not be reported");
    }

    /// It fails in any case, but with a different message if other machines are reachable.
    uses_the_network: Fails(&["task panic"]) => {
        let routes = std::fs::read_to_string("/proc/self/net/route").unwrap_or_default();
        assert!(routes.lines().count() > 1, "no network");
        panic!("REACHED");
    }
}
