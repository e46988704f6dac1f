//! A clerk warns once when its attempts have failed for 3 s, and says what each server did.
//!
//! A *clerk* is a client that retries through [`Servers`]. Without the warning, a program whose
//! servers are all down would just seem to hang.

use std::cell::RefCell;
use std::process::Command;
use std::time::Duration;

use labrpc::waiting::Waiting;
use labrpc::{Group, Method, Refusal, Servers, Service};
use labrt::future::block_on;

use crate::{in_simulator, ms};

struct Ask;

impl Method for Ask {
    const SERVICE: &'static str = "Clerk";
    const METHOD: &'static str = "Ask";
    /// Whether the server answers.
    type Args = bool;
    type Reply = Option<()>;
}

/// The arguments of [`Ask`], with which a test makes the same server act as leader or as follower.
const ANSWER: bool = true;
const REFUSE: bool = false;

thread_local! {
    /// A simulation runs on one thread, so these are the warnings of one test.
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Collects warnings in [`WARNINGS`].
struct Logger;

impl log::Log for Logger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, line: &log::Record<'_>) {
        if line.level() == log::Level::Warn {
            WARNINGS.with_borrow_mut(|warnings| warnings.push(line.args().to_string()));
        }
    }

    fn flush(&self) {}
}

/// Begins to collect warnings, and forgets those of earlier runs.
fn capture_warnings() {
    let _ = log::set_logger(&Logger); // only the first call succeeds
    log::set_max_level(log::LevelFilter::Warn);
    WARNINGS.set(Vec::new());
}

/// Acts as a leader or as a follower, as each request says.
fn service() -> Service {
    Service::new("Clerk").deferred_method::<Ask>(|should_answer, responder| {
        if should_answer {
            responder.respond(&Some(()));
        } else {
            responder.refusing(Some(Refusal::NotLeader)).respond(&None);
        }
    })
}

/// Retries `request`, which is [`ANSWER`] or [`REFUSE`], for at most `limit`.
fn is_answered_within(servers: &Servers, limit: Duration, request: bool) -> bool {
    servers.ask_until::<Ask, _>(labrt::now() + limit, &request, |reply| reply).is_ok()
}

#[test]
fn a_clerk_warns_once_with_what_each_server_did() {
    in_simulator(|| {
        capture_warnings();
        // S0 is a follower, S1 runs another service, and S2 is down.
        let group = Group::new(3);
        group.hosts()[0].serve([service()]);
        group.hosts()[1].serve([Service::new("Other")]);
        let servers = Servers::new(group.ends()).unwrap();

        assert!(!is_answered_within(&servers, ms(10_000), REFUSE));
        let [warning] = &WARNINGS.take()[..] else { panic!("not exactly one warning") };
        for part in [
            "no answer for 3 s",
            "S0 replied, but not as a leader",
            "S1 failed: the server has no service \"Clerk\"",
            "S2 cannot reply, because it is down, or was never passed to `Host::serve`",
        ] {
            assert!(warning.contains(part), "{warning}");
        }

        // An answer ends the outage, and short calls add up to the next one.
        assert!(is_answered_within(&servers, ms(1000), ANSWER));
        for _ in 0..10 {
            assert!(!is_answered_within(&servers, ms(400), REFUSE));
        }
        assert_eq!(WARNINGS.take().len(), 1);
    });
}

#[test]
fn time_without_calls_does_not_count() {
    in_simulator(|| {
        capture_warnings();
        let group = Group::new(1);
        group.hosts()[0].serve([service()]);
        let servers = Servers::new(group.ends()).unwrap();

        // Each call alone is too short for a warning.
        for _ in 0..3 {
            assert!(!is_answered_within(&servers, ms(2500), REFUSE));
            labrt::sleep(ms(10_000));
        }
        assert_eq!(WARNINGS.take(), Vec::<String>::new());
    });
}

#[test]
fn a_future_warns_of_a_dropped_network() {
    in_simulator(|| {
        capture_warnings();
        let group = Group::new(1);
        let servers = Servers::new(group.ends()).unwrap();
        drop(group);

        let deadline = labrt::now() + ms(4000);
        let call =
            servers.ask_until_with::<Ask, _>(Waiting::Polled, deadline, &ANSWER, |reply, _| reply);
        assert!(block_on(call).is_err());
        assert!(
            WARNINGS.take().concat().contains("S0 cannot reply, because its network was dropped")
        );
    });
}

/// A logger cannot be removed, so this test runs itself in a process without one.
#[test]
fn a_program_without_a_logger_sees_the_warning() {
    const NAME: &str = "silence::a_program_without_a_logger_sees_the_warning";

    // The child process calls a server that was never started.
    if std::env::var_os("WITHOUT_LOGGER").is_some() {
        return in_simulator(|| {
            let group = Group::new(1);
            assert!(!is_answered_within(&Servers::new(group.ends()).unwrap(), ms(4000), ANSWER));
        });
    }

    // The parent process starts the child, and reads its warning.
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", NAME, "--nocapture"]).env("WITHOUT_LOGGER", "").output();
    let stderr = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(stderr.starts_with("warning: a clerk has had no answer for 3 s; S0 "), "{stderr}");
}
