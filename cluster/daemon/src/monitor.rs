//! The health of a service's server: `/livez`, `/readyz` and `/metrics`, and a leader that hands
//! over when its disk is full.

use std::fmt::Write as _;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use labrt::net::{Listener, Stream};
use labrt::{Instant, Mutex, Persister};
use log::warn;
use raft::consensus::Past;
use raft::{Raft, ServerId};

use crate::group::Group;
use crate::report::{self, has_room};

/// The number of HTTP requests that are answered at the same time. Further ones wait.
const WORKERS: usize = 4;

/// The longest time for a request to arrive, and for its answer to leave.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest request, in bytes.
const MAX_REQUEST: usize = 16 << 10;

/// A server is not ready if it needs longer to get what the leader has committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The shortest time between two attempts of a leader with a full disk to hand over.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Monitor {
    /// The beginning of the names of the metrics.
    prefix: String,
    raft: Raft,
    group: Arc<Group>,
    endpoint: wire::Endpoint,
    disk: Persister,
    next_handover: Mutex<Instant>,
}

impl Monitor {
    pub(crate) fn new(
        service: &str,
        raft: &Raft,
        group: &Arc<Group>,
        endpoint: &wire::Endpoint,
        disk: Persister,
    ) -> Monitor {
        let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
        Monitor {
            prefix: service.chars().map(plain).collect(),
            raft: raft.clone(),
            group: Arc::clone(group),
            endpoint: endpoint.clone(),
            disk,
            next_handover: Mutex::new(labrt::now()),
        }
    }

    /// On a leader whose disk is full: transfers the leadership if a majority has room.
    pub(crate) fn hand_over_if_full(&self) {
        let mut next = self.next_handover.lock();
        if !self.raft.state().is_leader() || labrt::now() < *next {
            return;
        }
        *next = labrt::now() + HANDOVER_INTERVAL;
        if has_room(&self.raft, &self.disk) {
            return;
        }
        let voters = self.raft.inspect(|node| node.members().voters);
        let others = self.raft.other_members().into_iter().filter(|(id, _)| voters.contains(*id));
        let with_room = others.filter(|(_, end)| report::ask(end).is_some_and(|it| it.has_room));
        let with_room: Vec<ServerId> = with_room.map(|(id, _)| id).collect();
        if with_room.len() > voters.len() as usize / 2 {
            warn!(target: "server", "the disk is full: transferring leadership");
            let _ = self.raft.transfer_leadership(Some(with_room[0])); // or at the next attempt
        }
    }

    fn is_refilling(&self) -> bool {
        self.raft.inspect(|node| node.past()) != Past::Member
    }

    /// Checks whether another server may be stopped in favour of this one: it reaches the leader,
    /// votes, has room for entries, and has what the leader had committed when the check began.
    fn check_ready(&self) -> Result<(), &'static str> {
        let (leader, own) = self.raft.inspect(|node| (node.leader(), node.commit().get()));
        let end = self.raft.other_members().into_iter().find(|(id, _)| Some(*id) == leader);
        let commit = match end {
            Some((_, end)) => match report::ask(&end) {
                Some(report) => report.commit,
                None if report::is_silent(&end) => return Err("no leader answers"),
                // An earlier release gives no report. Its heartbeats show that it leads.
                None => own,
            },
            None if self.raft.state().is_leader() => own,
            None => return Err("no leader answers"),
        };
        let began = labrt::now();
        loop {
            if self.is_refilling() {
                return Err("this server is being refilled");
            } else if !has_room(&self.raft, &self.disk) {
                return Err("the disk is full");
            }
            match self.raft.inspect(|node| (node.leader(), node.applied().get())) {
                (None, _) => return Err("no leader answers"),
                (_, applied) if applied >= commit => return Ok(()),
                _ if began.elapsed() > CATCH_UP_TIMEOUT => {
                    return Err("this server is behind the leader");
                }
                _ => labrt::sleep(POLL_INTERVAL),
            }
        }
    }

    /// The page `/metrics`, in the text format of Prometheus.
    fn metrics(&self) -> String {
        let (view, leader) = self.raft.inspect(|node| (node.view(), node.leader()));
        let leader = leader.and_then(|leader| Some(self.group.peers().get(leader.get())?.id));
        let is_full = !has_room(&self.raft, &self.disk);
        let gauges = [
            ("term", "Raft's term.", view.term.get()),
            ("leader_id", "Id of the leader, 0 if unknown.", leader.unwrap_or(0).into()),
            ("is_leader", "1 on the leader.", self.raft.state().is_leader().into()),
            ("refilling", "1 after a start with an empty disk.", self.is_refilling().into()),
            ("commit_index", "Last committed entry.", view.commit.get()),
            ("log_bytes", "Bytes of the saved log.", self.raft.persist_bytes() as u64),
            ("disk_full", "1 if the disk has no room.", is_full.into()),
        ];
        let (prefix, mut page) = (&self.prefix, String::new());
        let head = |name: &str, help: &str| {
            format!("# HELP {prefix}_{name} {help}\n# TYPE {prefix}_{name} gauge\n")
        };
        for (name, help, value) in gauges {
            let _ = writeln!(page, "{}{prefix}_{name} {value}", head(name, help));
        }
        page += &head("peer_connected", "1 if connected.");
        for wire::PeerStats { peer, connected, .. } in self.endpoint.peers() {
            let value = u8::from(connected);
            let _ = writeln!(page, "{prefix}_peer_connected{{peer=\"{peer}\"}} {value}");
        }
        page
    }

    /// Answers HTTP requests at `listener` until the process ends.
    pub(crate) fn listen(self: &Arc<Monitor>, listener: Listener) {
        let listener = Arc::new(listener);
        for _ in 0..WORKERS {
            let (monitor, listener) = (Arc::clone(self), Arc::clone(&listener));
            labrt::spawn_named("monitor", move || {
                loop {
                    match listener.accept() {
                        Ok((stream, _)) => drop(monitor.answer(stream)), // the client may be gone
                        Err(_) => labrt::sleep(POLL_INTERVAL), // for example, no file descriptor
                    }
                }
            });
        }
    }

    /// Answers one request, and closes the connection.
    fn answer(&self, mut stream: Stream) -> io::Result<()> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
        let (mut input, mut buffer, began) = (Vec::new(), [0; 1024], labrt::now());
        let (is_head, target) = loop {
            let mut headers = [httparse::EMPTY_HEADER; 64];
            let mut request = httparse::Request::new(&mut headers);
            if request.parse(&input).map_err(io::Error::other)?.is_complete() {
                break (
                    request.method == Some("HEAD"),
                    request.path.unwrap_or_default().to_owned(),
                );
            }
            let bytes = stream.read(&mut buffer)?;
            if bytes == 0 || input.len() > MAX_REQUEST || began.elapsed() > REQUEST_TIMEOUT {
                return Err(ErrorKind::InvalidData.into());
            }
            input.extend_from_slice(&buffer[..bytes]);
        };
        let (status, body) = match target.split('?').next().unwrap_or_default() {
            "/livez" => ("200 OK", "ok\n".to_owned()),
            "/readyz" => match self.check_ready() {
                Ok(()) => ("200 OK", "ok\n".to_owned()),
                Err(reason) => ("503 Service Unavailable", format!("{reason}\n")),
            },
            "/metrics" => ("200 OK", self.metrics()),
            _ => ("404 Not Found", "there are /livez, /readyz and /metrics\n".to_owned()),
        };
        let (length, body) = (body.len(), if is_head { "" } else { &body });
        let answer = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{body}"
        );
        stream.write_all(answer.as_bytes())
    }
}
