//! A server whose data directory does not belong to it stays out of the cluster, logs what to do,
//! and exits with code 2, after which systemd does not restart it.
//!
//! [`Cluster`] numbers its servers from 0, whereas their ids in options and messages start at 1.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kvd::client::base64;
use labrt::random_u64;
use serde_json::json;

use crate::disks::copy_files;
use crate::environment::install_kvd;
use crate::processes::{Cluster, followers_of, id_of};
use crate::protocols::get;

/// The exit code of a server that refuses its data directory.
const EXIT_MISMATCH: i32 = 2;

/// Writes a key, and returns it once it is acknowledged.
fn put_random_key(cluster: &Cluster) -> String {
    let key = format!("{:x}", random_u64());
    let put = json!({ "key": base64(&key), "value": base64("x") });
    cluster.client().call("/v3/kv/put", &put).unwrap();
    key
}

#[track_caller]
fn assert_mentions(text: &str, phrase: &str) {
    assert!(text.contains(phrase), "{text}");
}

/// Checks that reads through `server` find all these keys.
fn assert_has(cluster: &Cluster, server: usize, keys: &[String]) {
    let mut client = cluster.client_of(&[server]);
    for key in keys {
        let found = client.call("/v3/kv/range", &json!({ "key": base64(key) })).unwrap();
        assert!(!found["kvs"].is_null(), "an acknowledged write was lost");
    }
}

/// Replaces the files in `folder` with copies of those in `source`.
fn replace_files(folder: &Path, source: &Path) {
    std::fs::remove_dir_all(folder).unwrap();
    std::fs::create_dir_all(folder).unwrap();
    copy_files(source, folder);
}

// ---- What a server learns from the others ----

/// Waits until a server exits because of a data directory mismatch. Returns its log.
fn wait_for_mismatch_exit(cluster: &Cluster, server: usize) -> String {
    let code = cluster.rig.process(id_of(server)).exit_code(Duration::from_secs(20));
    assert_eq!(code, Some(EXIT_MISMATCH));
    cluster.log(server)
}

#[test]
fn the_data_directory_of_another_cluster_is_refused() {
    let cluster = Cluster::start(3);
    let other = Cluster::start(3);
    let keys = [put_random_key(&cluster)];
    put_random_key(&other);

    let wrong = cluster.wait_for_follower();
    cluster.stop(wrong);
    other.stop(wrong);
    replace_files(&cluster.data_dir(wrong), &other.data_dir(wrong));
    cluster.start_server(wrong);

    let log = wait_for_mismatch_exit(&cluster, wrong);
    assert_mentions(&log, "belong to different clusters");
    for server in (0..3).filter(|server| *server != wrong) {
        assert_has(&cluster, server, &keys);
    }
}

/// The copy lacks a write that this server helped to commit, and the only other server that has the
/// write is down.
#[test]
fn a_stale_data_directory_is_refused() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    let [stale, other] = followers_of(leader);
    let mut keys = vec![put_random_key(&cluster)];

    // Take the copy. The restart lets the other servers see a newer state of the directory.
    cluster.stop(stale);
    let backup = cluster.file("copy");
    std::fs::create_dir_all(&backup).unwrap();
    copy_files(&cluster.data_dir(stale), &backup);
    cluster.start_server(stale);
    rig::wait_until_ready(cluster.address(stale), Duration::from_secs(20));

    // Commit a write without the third server.
    cluster.stop(other);
    keys.push(put_random_key(&cluster));

    // The stale server and the third one would form a majority that lacks this write.
    cluster.kill(stale);
    cluster.kill(leader);
    replace_files(&cluster.data_dir(stale), &backup);
    cluster.start_server(other);
    cluster.start_server(stale);
    let log = wait_for_mismatch_exit(&cluster, stale);
    assert_mentions(&log, "this data directory is stale, or was replaced");

    cluster.start_server(leader);
    cluster.wait_for_leader();
    assert_has(&cluster, other, &keys);
}

/// A server that has lost its disk must not report that it has recovered before it really has.
#[test]
fn a_server_with_a_new_disk_does_not_report_recovery_too_early() {
    let cluster = Cluster::start(3);
    let empty = cluster.wait_for_follower();
    let keys = [put_random_key(&cluster)];

    cluster.kill(empty);
    std::fs::remove_dir_all(cluster.data_dir(empty)).unwrap();
    cluster.start_server(empty);

    // Poll without a pause, so that even a brief wrong report is noticed.
    let began = labrt::now();
    while !get(cluster.address(empty), "/metrics").contains("\nkvd_refilling 0\n") {
        assert!(began.elapsed() < Duration::from_secs(30), "the server did not recover");
    }
    let has_recovered = cluster.log(empty).contains("has recovered the log");
    assert!(has_recovered, "the server reported its recovery too early");
    assert_has(&cluster, empty, &keys);
}

// ---- What a server or a command detects on its own ----

/// The options of server 1, for a command that opens no port.
const SERVER_1_OPTIONS: [&str; 4] =
    ["--id", "1", "--cluster", "1=127.0.0.1:0,2=127.0.0.1:0,3=127.0.0.1:0"];

/// How a command has failed.
struct Failure {
    code: Option<i32>,
    text: String,
}

/// The program kvd of the build directory, with a time limit.
fn kvd() -> Command {
    with_time_limit(&rig::program("kvd"))
}

/// A command that runs `program` for at most 10 s, because a server that wrongly starts would never
/// exit.
fn with_time_limit(program: &Path) -> Command {
    let mut command = Command::new("timeout");
    command.arg("10").arg(program);
    command
}

/// Runs a command that is expected to fail.
fn run_failing(command: &mut Command) -> Failure {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{command:?} succeeds");
    Failure { code: output.status.code(), text: String::from_utf8_lossy_owned(output.stderr) }
}

/// Runs a restore that is expected to fail, and returns its message.
fn restore_error(backup: &Path, data_dir: &Path) -> String {
    let mut restore = kvd();
    restore.arg("restore").arg(backup).arg("--data").arg(data_dir).args(SERVER_1_OPTIONS);
    run_failing(&mut restore).text
}

/// What `kvd check` prints about a data directory.
fn output_of_check(data_dir: &Path) -> String {
    let output = Command::new(rig::program("kvd")).arg("check").arg(data_dir).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Starts a server with options that do not match its data directory. Returns its error message.
fn start_error(folder: &Path, options: &[&str]) -> String {
    let Failure { code, text } = run_failing(kvd().arg("--data").arg(folder).args(options));
    assert_eq!(code, Some(EXIT_MISMATCH), "{text}");
    text
}

#[test]
fn options_that_do_not_match_the_data_directory_are_refused() {
    let cluster = Cluster::start(3);
    put_random_key(&cluster);
    cluster.kill_all();
    let three = "1=127.0.0.1:0,2=127.0.0.1:0,3=127.0.0.1:0";

    // Other members.
    let text = start_error(&cluster.data_dir(0), &["--id", "1", "--cluster", "1=127.0.0.1:0"]);
    assert_mentions(&text, "a cluster of the servers 1, 2, 3, and --cluster lists 1.");
    assert!(text.contains("the command `members`") && text.contains("`restore`"), "{text}");

    // Another id.
    let text = start_error(&cluster.data_dir(0), &["--id", "2", "--cluster", three]);
    assert_mentions(&text, "belongs to server 1, and this is server 2");
    assert_mentions(&text, "from a copy of one directory, or to open a backup, use the");

    // Another name for the cluster.
    let text =
        start_error(&cluster.data_dir(0), &["--id", "1", "--cluster", three, "--name", "staging"]);
    assert_mentions(&text, r#"the cluster "kvd", and this server to "staging""#);
}

/// Otherwise the server would wait, or would recover from the others and make its real data stale.
#[test]
fn an_empty_directory_above_or_below_the_data_is_refused() {
    let cluster = Cluster::start(3);
    put_random_key(&cluster);
    cluster.kill_all();

    let data = cluster.data_dir(0);
    for wrong in [data.parent().unwrap(), &data.join("data")] {
        let text = start_error(wrong, &SERVER_1_OPTIONS);
        assert_mentions(&text, "has the data of a server: correct --data");
    }
}

/// Cuts the newest log file in a data directory in half, at the boundary of a sector.
fn truncate_newest_log(data_dir: &Path) {
    const SECTOR_BYTES: u64 = 512;

    let files = std::fs::read_dir(data_dir).unwrap().map(|entry| entry.unwrap().path());
    let newest = files.filter(|path| path.to_str().unwrap().contains("/log-")).max().unwrap();
    let file = std::fs::File::options().write(true).open(&newest).unwrap();
    let sectors = file.metadata().unwrap().len() / SECTOR_BYTES;
    file.set_len(sectors / 2 * SECTOR_BYTES).unwrap();
}

/// A stopped server's data directory was moved to another disk or copied as a backup, and the last
/// file is incomplete.
#[test]
fn an_incomplete_copy_is_refused() {
    let cluster = Cluster::start(3);
    for _ in 0..20 {
        put_random_key(&cluster);
    }
    cluster.stop(0);
    truncate_newest_log(&cluster.data_dir(0));

    let incomplete = "was copied incompletely: its log ends with entry";
    let text = start_error(&cluster.data_dir(0), &SERVER_1_OPTIONS);
    assert_mentions(&text, incomplete);
    let text = restore_error(&cluster.data_dir(0), &cluster.file("new"));
    assert_mentions(&text, incomplete);
}

/// The server's disk was replaced, and the others went down before it could recover from them.
#[test]
fn a_directory_without_data_is_not_a_usable_backup() {
    let cluster = Cluster::start(3);
    put_random_key(&cluster);
    let leader = cluster.wait_for_leader();
    let summary = || output_of_check(&cluster.data_dir(leader));
    cluster.kill_all();
    assert!(!summary().contains("lacks data"), "{}", summary());

    std::fs::remove_dir_all(cluster.data_dir(leader)).unwrap();
    cluster.start_server(leader);
    cluster.kill(leader);
    assert!(summary().contains("lacks data"), "{}", summary());

    let new = cluster.file("new");
    let text = restore_error(&cluster.data_dir(leader), &new);
    assert!(text.contains("is not a usable backup") && !new.exists(), "{text}");
}

/// The same command is started twice at the same time.
#[test]
fn backups_and_restores_exclude_each_other() {
    let cluster = Cluster::start(3);
    put_random_key(&cluster);
    let member = |server: usize| format!("{}={}", id_of(server), cluster.address(server));
    let members = [0, 1, 2].map(member).join(",");
    let backup = cluster.file("backup");
    let new = cluster.file("new");
    std::fs::create_dir_all(&new).unwrap();

    // Hold the locks that a running backup and a running restore would hold.
    let locks = [cluster.file("backup.part"), new.join("restoring")].map(|path| {
        let file = std::fs::File::create(path).unwrap();
        file.lock().unwrap();
        file
    });
    let text = run_failing(kvd().arg("backup").arg(&backup).args(["--cluster", &members])).text;
    assert_mentions(&text, "another backup is being written to");

    let folder = cluster.data_dir(0);
    cluster.stop(0);
    let text = restore_error(&folder, &new);
    assert_mentions(&text, "another `init` or `restore` is running");

    drop(locks);
    // Files that interrupted commands have left behind do not block the next attempt.
    cluster.restore_to(&new, 0, &folder);
}

/// The server was started as root once, and left a file that its user cannot read.
#[test]
fn files_of_another_user_are_reported() {
    let programs = rig::Folder::new("programs");
    let public_kvd = programs.join("kvd");
    install_kvd(&public_kvd);

    let cluster = Cluster::start(3);
    put_random_key(&cluster);
    cluster.stop(0);

    let root = 0;
    let nobody = 65534;
    let folder = cluster.data_dir(0);
    if chown(&folder, Some(nobody), None).is_err() {
        println!("SKIPPED: only root can change the owner of a file");
        return;
    }
    for entry in std::fs::read_dir(&folder).unwrap().map(Result::unwrap) {
        let is_log = entry.file_name().to_str().unwrap().starts_with("log-");
        chown(entry.path(), Some(if is_log { root } else { nobody }), None).unwrap();
    }

    let mut server = with_time_limit(&public_kvd);
    server.arg("--data").arg(&folder).args(SERVER_1_OPTIONS).uid(nobody);
    assert_mentions(&run_failing(&mut server).text, "to the user of the server (chown -R)");
}
