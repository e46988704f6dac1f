//! A leader's disk fails under pipelined clients, while an operator takes backups.
//!
//! The server then stops with a backlog of committed entries, and its connections stay open until
//! the process exits. Whatever it still hands out must agree with what the cluster has stored.
//!
//! Each client sends several `SETNX` for each key. Only one of them can win, and the key never
//! changes again. A machine that has skipped an entry therefore shows another winner, or the right
//! one at another revision.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvd::store::{Entry, Op, OpResult, Range, Store, Txn};
use rsm::Snapshot as _;

use super::wait_until;
use crate::disturbed::Disturbance;
use crate::processes::{Cluster, Program, followers_of, id_of};
use crate::writers::{StopSignal, Writers};

const CLIENTS: u32 = 16;

/// The number of commands that a client sends before it reads their answers.
const PIPELINE: usize = 1024;

/// The number of consecutive commands that compete for one key.
const RIVALS: usize = 8;

/// What one client has sent, and been told. Command `n` tries to store the value `n`.
struct Claims {
    client: String,
    sent: usize,
    /// The commands that were told that they have set their key.
    winners: Vec<usize>,
}

impl Claims {
    fn key_of(&self, command: usize) -> String {
        format!("{}-{}", self.client, command / RIVALS)
    }

    /// Sends commands until it is told to stop, or the server has gone.
    fn make(&mut self, server: SocketAddr, stop: &StopSignal) -> io::Result<()> {
        let mut stream = TcpStream::connect(server)?;
        let mut answers = BufReader::new(stream.try_clone()?).lines();
        while !stop.is_set() {
            let commands = self.sent..self.sent + PIPELINE;
            let line_of = |command| format!("SETNX {} {command}\r\n", self.key_of(command));
            let text: String = commands.clone().map(line_of).collect();
            self.sent = commands.end;
            stream.write_all(text.as_bytes())?;

            for command in commands {
                if answers.next().ok_or(io::ErrorKind::UnexpectedEof)?? == ":1" {
                    self.winners.push(command);
                }
            }
        }
        Ok(())
    }
}

fn start_clients(server: SocketAddr) -> Writers<Claims> {
    Writers::start(CLIENTS, move |client, stop| {
        let mut claims = Claims { client: client.to_string(), sent: 0, winners: Vec::new() };
        let _ = claims.make(server, stop); // the server exits
        claims
    })
}

/// The options with which an operator reaches only this server.
fn options_for(cluster: &Cluster, server: usize) -> wire::Options {
    let mut client = cluster.client_of(&[server]);
    let mut options = kvd::members::options_for_client(&mut client, "kvd".into(), None).unwrap();
    options.members = [(id_of(server) as u32, cluster.address(server).to_string())].into();
    options
}

/// Takes one backup after the other from `server`, until one fails. Returns their files.
fn start_backups(cluster: &Cluster, server: usize) -> Writers<Vec<PathBuf>> {
    let options = options_for(cluster, server);
    let stem = cluster.file("backup");
    Writers::start(1, move |_, stop| {
        let files = (0..).map(|number| stem.with_extension(number.to_string()));
        let is_taken = |file: &PathBuf| {
            !stop.is_set() && kvd::backup::fetch(options.clone(), file, &|_| ()).is_ok()
        };
        files.take_while(is_taken).collect()
    })
}

fn read_backup(file: &Path) -> Store {
    let (_title, bytes) = kvd::backup::read(file).unwrap();
    let mut store = Store::default();
    store.restore(&bytes).unwrap();
    store
}

fn entry_in(store: &Store, key: &str) -> Option<Entry> {
    let reply = store.read(&Txn::of(Op::Range(Range::one(key.to_owned().into()))));
    let [OpResult::Range(found)] = &reply.results[..] else { panic!("{reply:?}") };
    found.entries.first().map(|(_key, entry)| entry.clone())
}

/// What the cluster has stored, according to its present leader.
fn stored_state(cluster: &Cluster) -> Store {
    let file = cluster.file("stored");
    wait_until("a backup of the other servers", || {
        kvd::backup::fetch(options_for(cluster, cluster.wait_for_leader()), &file, &|_| ()).is_ok()
    });
    read_backup(&file)
}

fn check_answers(claims: &Claims, stored: &Store) {
    for &command in &claims.winners {
        let key = claims.key_of(command);
        let value = entry_in(stored, &key).map(|entry| entry.value);
        assert_eq!(value, Some(command.to_string().into()), "SETNX {key} {command} returned 1");
    }
}

fn check_backup(backup: &Store, claims: &Claims, stored: &Store) {
    for key in (0..claims.sent).step_by(RIVALS).map(|command| claims.key_of(command)) {
        let existed = |entry: &Entry| entry.mod_revision <= backup.revision();
        assert_eq!(entry_in(backup, &key), entry_in(stored, &key).filter(existed), "key {key}");
    }
}

/// Lets the followers' disks hang for a moment, so that many entries are then committed at once.
fn commit_a_backlog(cluster: &Cluster, leader: usize) {
    for hangs in [true, false] {
        labrt::sleep(Duration::from_millis(400));
        for follower in followers_of(leader) {
            cluster.disturb(follower, Disturbance::Hanging(hangs));
        }
    }
}

/// Fails the leader's disk `delay` after a backlog has formed. Returns the numbers of winners and
/// backups checked.
fn fail_leaders_disk(delay: Duration) -> (usize, usize) {
    /// A backup can only show a gap if it was still in progress at the failure.
    const CHECKED_BACKUPS: usize = 2;

    let cluster = Cluster::start_program(Program::Disturbed(None), 3);
    let leader = cluster.wait_for_leader();
    let backups = start_backups(&cluster, leader);
    let clients = start_clients(cluster.address(leader));

    commit_a_backlog(&cluster, leader);
    labrt::sleep(delay);
    cluster.disturb(leader, Disturbance::Failing(1));
    wait_until("the exit of the server", || !cluster.is_running(leader));
    let all_claims = clients.finish();
    let files = backups.finish().concat();

    let stored = stored_state(&cluster);
    let backups: Vec<Store> =
        files.iter().rev().take(CHECKED_BACKUPS).map(|file| read_backup(file)).collect();
    for claims in &all_claims {
        check_answers(claims, &stored);
        for backup in &backups {
            check_backup(backup, claims, &stored);
        }
    }
    (all_claims.iter().map(|claims| claims.winners.len()).sum(), backups.len())
}

/// `CLUSTER_RUNS` sets the number of failures.
#[test]
fn a_leader_whose_disk_fails_hands_out_nothing_wrong() {
    let (mut winners, mut backups) = (0, 0);
    for run in 0..crate::number_from_env("CLUSTER_RUNS").unwrap_or(5) {
        let checked = fail_leaders_disk(Duration::from_millis(10 + run % 5 * 20));
        winners += checked.0;
        backups += checked.1;
    }

    println!("checked {winners} acknowledged writes and {backups} backups");
    assert!(winners > 0 && backups > 0, "nothing was tested");
}
