//! The runs behind the book's step-through figures. Their scripts are in `docs/figures`, and
//! `maintenance/figures.md` describes the commands that this file adds to those of the scenarios.
//!
//! A scenario prints every event, whereas a figure prints only *frames*, from which the book draws
//! its pictures. A frame has a line for each server, each message in flight, and each client.

mod frame;

use goldenscript::{Command, Context, Runner};
use raft_core::timing::Time;
use raft_core::types::{Index, ServerId};

use self::frame::{Fate, describe_message};
use crate::commands::{Args, Script, lose, take_number, take_server};
use crate::group::network::InFlight;
use crate::group::{Error, Group};
use crate::show;

#[test]
fn the_figures_of_the_book_are_current() -> std::io::Result<()> {
    let mut played = 0;
    for file in std::fs::read_dir("../docs/figures/raft")? {
        goldenscript::run(&mut Figure::default(), file?.path())?;
        played += 1;
    }
    assert!(played > 0, "there are no scripts");
    Ok(())
}

/// Plays a script, and prints only its frames.
#[derive(Default)]
struct Figure {
    script: Script,
    /// The calls of all clients so far.
    puts: Vec<Put>,
    /// The messages that `drop` has removed since the last frame.
    dropped: Vec<InFlight>,
    /// The leader whose `nextIndex` and `matchIndex` the frames show.
    tracked: Option<ServerId>,
}

/// A client's write. The server replies with the result of whatever is applied at the write's
/// index, even if another leader has put a different command there. This bug is deliberate: chapter
/// 4 of the book begins by showing it.
struct Put {
    client: String,
    server: ServerId,
    command: String,
    stage: PutStage,
}

#[derive(Clone, Copy, PartialEq)]
enum PutStage {
    /// The request is on its way to the server.
    Sent,
    /// The server has appended the command at this index.
    Appended(Index),
    Answered,
}

impl Runner for Figure {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Error> {
        if command.name == "frame" {
            return self.end_frame();
        }
        self.execute(command, context)?;
        Ok(String::new())
    }
}

impl Figure {
    /// Executes a command of the figures, or else passes it to the scenario and discards the
    /// output.
    fn execute(&mut self, command: &Command, context: &Context) -> Result<(), Error> {
        let group = &mut self.script.group;
        let args = &mut command.consume_args();
        match command.name.as_str() {
            "put" => self.puts.push(Put::parse(group, args)?),
            "drop" => self.drop_messages(args)?,
            "track" => self.tracked = Some(take_server(group, args)?),
            "snapshot" => group.snapshot_store(take_server(group, args)?, take_number(args)?)?,
            "run" => group.run_clocks(take_number(args)?)?,
            "draw" => group.set_election_timeouts(args)?,
            _ => return self.script.run(command, context).map(drop),
        }
        args.reject_next()?;
        Ok(())
    }

    /// Like the scenarios' `lose`, but remembers the messages for the next frame.
    fn drop_messages(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        let before = self.script.group.in_flight.clone();
        lose(&mut self.script.group, args)?;

        let remaining = &self.script.group.in_flight;
        let is_gone =
            |message: &InFlight| remaining.iter().all(|kept| kept.number != message.number);
        self.dropped.extend(before.into_iter().filter(is_gone));
        Ok(())
    }

    /// Returns the text of the current frame. The clients' requests and the replies to them arrive
    /// when the frame is over.
    fn end_frame(&mut self) -> Result<String, Error> {
        let group = &mut self.script.group;
        let mut lines = Vec::new();

        for id in group.ids() {
            let state = group.describe_server(id)?;
            let progress = self.tracked.and_then(|leader| group.describe_progress(leader, id));
            lines.push(format!("{id} {state}{}", progress.unwrap_or_default()));
        }

        for message in &group.in_flight {
            lines.push(describe_message(message, group.fate_of(message)));
        }
        for message in self.dropped.drain(..) {
            lines.push(describe_message(&message, Fate::Lost));
        }

        for put in &mut self.puts {
            let state = if put.stage == PutStage::Answered { "has OK" } else { "waits" };
            lines.push(format!("{} {state}", put.client));
            if let Some(message) = put.advance(group)? {
                lines.push(message);
            }
        }
        Ok(lines.join("\n") + "\n")
    }
}

impl Put {
    /// Parses arguments such as `Alice S0 "x=a"`.
    fn parse(group: &Group, args: &mut Args<'_>) -> Result<Put, Error> {
        const USAGE: &str = "`put` needs a client, a server and a write";
        Ok(Put {
            client: args.next_pos().ok_or(USAGE)?.to_owned(),
            server: group.id(args.next_pos().ok_or(USAGE)?)?,
            command: args.next_pos().ok_or(USAGE)?.to_owned(),
            stage: PutStage::Sent,
        })
    }

    /// Delivers the request, or the reply if it is ready. Returns the line for that message.
    fn advance(&mut self, group: &mut Group) -> Result<Option<String>, Error> {
        let Put { ref client, server, ref command, stage } = *self;
        match stage {
            PutStage::Sent => {
                group.propose(server, command)?;
                self.stage = PutStage::Appended(group.node(server)?.last().index);
                Ok(Some(format!("{client} -> {server}: Put {command}")))
            }
            PutStage::Appended(index) if group.server(server).applied >= index => {
                self.stage = PutStage::Answered;
                let applied = show::command(&group.applied[&index].command);
                Ok(Some(format!("{server} -> {client}: the result of {applied}")))
            }
            PutStage::Appended(_) | PutStage::Answered => Ok(None),
        }
    }
}

/// The commands that only figures need.
impl Group {
    /// Takes a snapshot, which must be of the store that the figure shows for this server.
    fn snapshot_store(&mut self, id: ServerId, index: u64) -> Result<(), Error> {
        if self.server(id).applied != Index::new(index) {
            return Err(format!("the store of {id} is not the one after {index}").into());
        }
        self.snapshot(id, index)
    }

    /// Sets the timeouts that servers draw from now on, given arguments such as `S0=320`.
    fn set_election_timeouts(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        for id in self.ids() {
            let Some(timeout) = args.take_key(&id.to_string()) else { continue };
            let server = self.server(id);
            server.election_timeout = timeout.parse()?;

            // A server has drawn its first timeout when it started, so start it again to replace
            // that.
            if server.now == Time::ZERO {
                server.node = Some(server.node_from_disk()?);
            }
        }
        Ok(())
    }

    /// Advances all clocks together, and fires each timer when it is due.
    fn run_clocks(&mut self, ticks: u64) -> Result<(), Error> {
        for _ in 0..ticks {
            self.wait(1, None);
            for id in self.ids() {
                let server = self.server(id);
                if server.node.as_ref().is_some_and(|node| node.wake_at() <= server.now) {
                    self.tick(id, 0)?;
                }
            }
        }
        Ok(())
    }
}
