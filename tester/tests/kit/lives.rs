//! The starts and ends of a server: disks, the order of a shutdown, crashes, and tasks that are
//! left behind.
//!
//! A server's *life* lasts from one start to the next shutdown or crash. A server consists of parts
//! that `hosted(services, kill)` creates, and a shutdown calls their `kill` functions. Before that,
//! the group copies the server's disk for the next life, so the old one can no longer change it.

use std::sync::Arc;
use std::time::Duration;

use labrpc::{CallError, Method, Service};
use labrt::{Mutex, Persister};
use tester::parts::Hosted;
use tester::verdicts::Backend;
use tester::{
    Client, Cluster, ClusterOptions, ServerName, ServerSetup, TestOptions, hosted, lab_test,
};

use crate::support::{assert_passes, report_of};

/// Saves a text as the server's Raft state, together with the snapshot `snap`.
enum Save {}
impl Method for Save {
    const SERVICE: &'static str = "Disk";
    const METHOD: &'static str = "Save";
    type Args = String;
    type Reply = ();
}

/// Starts a server that answers [`Save`], and writes to its disk once more when it is killed.
fn disk_server(setup: ServerSetup) -> Vec<Box<dyn Hosted>> {
    let disk = setup.persister.clone();
    let service = Service::new("Disk").method::<Save>(move |text: String| {
        disk.save(text.into_bytes(), Some(b"snap".to_vec())).unwrap()
    });

    // The data that it writes while it is killed comes after its disk was copied.
    let disk = setup.persister;
    vec![hosted([service], move || disk.save(b"written while dying".to_vec(), None).unwrap())]
}

fn save(client: &Client, server: usize, text: &str) -> Result<(), CallError> {
    client.call::<Save>(ServerName::new(0, server), &text.to_owned())
}

fn saved_text(disk: &Persister) -> String {
    String::from_utf8(disk.read_raft_state()).unwrap()
}

#[test]
fn a_restart_finds_what_was_saved_before_the_shutdown() {
    lab_test!(|| {
        let cluster = Cluster::new(ClusterOptions::new(2), disk_server);
        let group = cluster.group(0);
        assert_eq!((group.log_size(), group.snapshot_size()), (0, 0));
        let client = cluster.make_client();
        save(&client, 1, "first life").unwrap();
        assert_eq!((group.log_size(), group.snapshot_size()), ("first life".len(), "snap".len()));

        // The write of the dying server does not reach the disk that the group keeps.
        let old_disk = group.persister(1);
        group.shutdown_server(1);
        assert_eq!(saved_text(&old_disk), "written while dying");
        assert_eq!(saved_text(&group.persister(1)), "first life");
        assert_eq!(group.log_size(), "first life".len());

        group.start_server(1);
        assert_eq!(saved_text(&group.persister(1)), "first life");
        save(&client, 1, "second").unwrap();
        assert_eq!(saved_text(&group.persister(1)), "second");
        assert_eq!(saved_text(&group.persister(0)), "");
    });
}

/// A crash does not notify the services, so the writes that they would make when killed do not
/// happen.
#[test]
fn a_crash_kills_without_telling() {
    assert_passes(|| {
        let cluster = Cluster::new(ClusterOptions::new(1), disk_server);
        let group = cluster.group(0);
        let client = cluster.make_client();
        save(&client, 0, "kept").unwrap();

        let old_disk = group.persister(0);
        group.crash_server(0).unwrap();
        assert_eq!(saved_text(&old_disk), "kept");
        assert!(save(&client, 0, "lost").is_err());
        assert!(!group.is_running(0));

        group.start_server(0);
        assert_eq!(saved_text(&group.persister(0)), "kept");
        save(&client, 0, "again").unwrap();
    });
}

#[test]
fn threads_cannot_crash() {
    let outcome = tester::verdicts::run(Backend::Threads, 1, &TestOptions::default(), || {
        let cluster = Cluster::new(ClusterOptions::new(1), disk_server);
        assert_eq!(cluster.group(0).crash_server(0), Err(labrt::CrashError::NotSimulated));
        assert!(cluster.group(0).is_running(0));
    });
    assert!(outcome.verdict.is_pass(), "{}", outcome.verdict.report());
}

/// Answers after 30 ms.
enum Slow {}
impl Method for Slow {
    const SERVICE: &'static str = "Slow";
    const METHOD: &'static str = "Wait";
    type Args = ();
    type Reply = ();
}

/// Starts a server of two parts, which add their names to `killed` when they are killed. Killing
/// the first takes so long that its handler of [`Slow`] finishes in the meantime.
fn slowly_dying_server(killed: &Arc<Mutex<Vec<&'static str>>>) -> Vec<Box<dyn Hosted>> {
    let service = Service::new("Slow").method::<Slow>(|()| labrt::sleep(Duration::from_millis(30)));
    let first = hosted([service], {
        let killed = Arc::clone(killed);
        move || {
            killed.lock().push("first");
            labrt::sleep(Duration::from_millis(200));
        }
    });

    let killed = Arc::clone(killed);
    let second = hosted([], move || killed.lock().push("second"));
    vec![first, second]
}

/// A call that is in progress at the shutdown does not succeed, even if its handler finishes.
#[test]
fn no_positive_reply_once_the_kill_begins() {
    lab_test!(|| {
        let killed = Arc::new(Mutex::new(Vec::new()));
        let cluster = Cluster::new(ClusterOptions::new(1), {
            let killed = Arc::clone(&killed);
            move |_| slowly_dying_server(&killed)
        });

        // Shut the server down while the handler runs.
        let client = cluster.make_client();
        let call = tester::spawn(move || client.call::<Slow>(ServerName::new(0, 0), &()));
        labrt::sleep(Duration::from_millis(10));
        cluster.group(0).shutdown_server(0);

        assert!(call.join().unwrap().is_err());
        assert_eq!(*killed.lock(), ["first", "second"]);
    });
}

/// A task that does not notice the end of its server is found and reported.
#[test]
fn a_task_that_outlives_its_server_is_a_leak() {
    fn body() {
        Cluster::new(ClusterOptions::new(2), |setup| {
            if setup.me == 1 {
                labrt::spawn(|| {
                    loop {
                        labrt::sleep(Duration::from_millis(50));
                    }
                });
            }
            vec![hosted([], || {})]
        });
    }

    let report = report_of(body);
    assert!(
        report.contains("still have running tasks 10 s after they were killed: server-0-1 (1)"),
        "{report}"
    );
}

/// The search includes tasks from earlier starts of the server.
#[test]
fn a_leak_of_an_earlier_life_is_found() {
    fn body() {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| {
            labrt::spawn(|| labrt::sleep(Duration::from_secs(60)));
            vec![hosted([], || {})]
        });
        cluster.group(0).shutdown();
        cluster.group(0).start_server(0);
    }

    // The server is listed once for each start, with its number of tasks.
    let report = report_of(body);
    assert!(report.contains("server-0-0 (1), server-0-0 (1)"), "{report}");
}
