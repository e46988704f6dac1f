//! The warning of a clerk that gets no answers.

use std::cell::RefCell;
use std::process::Command;

use labrpc::waiting::Waiting;
use labrpc::{Group, Method, Refusal, Servers, Service};
use labrt::future::block_on;

use crate::{ms, simulated};

struct Ask;

impl Method for Ask {
    const SERVICE: &'static str = "Clerk";
    const METHOD: &'static str = "Ask";
    /// Whether the server answers.
    type Args = bool;
    type Reply = Option<()>;
}

thread_local! {
    /// A simulation runs on one thread, so these are the warnings of one test.
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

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

/// The warnings since the last call.
fn warnings() -> Vec<String> {
    let _ = log::set_logger(&Logger); // only the first call succeeds
    log::set_max_level(log::LevelFilter::Warn);
    WARNINGS.take()
}

fn service() -> Service {
    Service::new("Clerk").deferred_method::<Ask>(|answers, caller| {
        caller.refusing((!answers).then_some(Refusal::NotLeader)).respond(&answers.then_some(()));
    })
}

fn ask(servers: &Servers, millis: u64, answers: bool) -> bool {
    servers.ask_until::<Ask, _>(labrt::now() + ms(millis), &answers, |reply| reply).is_ok()
}

#[test]
fn a_clerk_warns_once_with_what_each_server_did() {
    simulated(|| {
        let (_, group) = (warnings(), Group::new(3));
        group.hosts()[0].serve([service()]);
        group.hosts()[1].serve([Service::new("Other")]);
        let servers = Servers::new(group.ends()).unwrap();
        assert!(!ask(&servers, 10_000, false));
        let [warning] = &warnings()[..] else { panic!("not exactly one warning") };
        for part in [
            "no answer for 3 s",
            "S0 replied, but not as a leader",
            "S1 failed: the server has no service \"Clerk\"",
            "S2 cannot reply, because it is down, or was never passed to `Host::serve`",
        ] {
            assert!(warning.contains(part), "{warning}");
        }
        // An answer ends the outage, and short calls add up to the next one.
        assert!(ask(&servers, 1000, true));
        (0..10).for_each(|_| assert!(!ask(&servers, 400, false)));
        assert_eq!(warnings().len(), 1);
    });
}

#[test]
fn time_without_calls_does_not_count() {
    simulated(|| {
        let (_, group) = (warnings(), Group::new(1));
        group.hosts()[0].serve([service()]);
        let servers = Servers::new(group.ends()).unwrap();
        for _ in 0..3 {
            assert!(!ask(&servers, 2500, false));
            labrt::sleep(ms(10_000));
        }
        assert_eq!(warnings(), [""; 0]);
    });
}

#[test]
fn a_future_warns_of_a_dropped_network() {
    simulated(|| {
        let (_, servers) = (warnings(), Servers::new(Group::new(1).ends()).unwrap());
        let deadline = labrt::now() + ms(4000);
        let call = servers.ask_until_with::<Ask, _>(Waiting::Polled, deadline, &true, |it| it);
        assert!(block_on(call).is_err());
        assert!(warnings().concat().contains("S0 cannot reply, because its network was dropped"));
    });
}

/// A logger cannot be removed, so this test runs itself in a process without one.
#[test]
fn a_program_without_a_logger_sees_the_warning() {
    const NAME: &str = "silence::a_program_without_a_logger_sees_the_warning";
    if std::env::var_os("WITHOUT_LOGGER").is_some() {
        return simulated(|| {
            let group = Group::new(1);
            assert!(!ask(&Servers::new(group.ends()).unwrap(), 4000, true));
        });
    }
    let mut test = Command::new(std::env::current_exe().unwrap());
    let output = test.args(["--exact", NAME, "--nocapture"]).env("WITHOUT_LOGGER", "").output();
    let stderr = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(stderr.starts_with("warning: a clerk has had no answer for 3 s; S0 "), "{stderr}");
}
