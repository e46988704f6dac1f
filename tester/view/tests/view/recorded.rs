//! The recorded columns and pages of small runs, in `scripts/`.
//!
//! A script builds a trace with commands, and then shows it. The expected output follows `---`:
//!
//! ```text
//! servers 2
//! wait 1000
//! state S1 term=1 role=leader
//! columns election
//! ---
//!    seconds S1
//!   0.001000 T1 …
//! ```
//!
//! After an intended change, `UPDATE_GOLDENFILES=1 cargo test -p view --test view` writes the
//! new output into the scripts. Then review the difference.

use std::error::Error;
use std::fmt::Write as _;
use std::str::FromStr;

use events::raft::{Position, Role, State, What};
use events::{Cluster, Fault, Mark, Operation, Topic};
use goldenscript::{ArgumentConsumer, Command, Context, Runner};
use view::columns::{Columns, Layout};

use crate::synthetic::{MS, Node, S0, S1, Task, Trace, US};

#[test]
fn columns() -> std::io::Result<()> {
    goldenscript::run(&mut Script::default(), "tests/view/scripts/columns")
}

#[test]
fn page() -> std::io::Result<()> {
    goldenscript::run(&mut Script::default(), "tests/view/scripts/page")
}

/// The events of another implementation of Raft: its roles, its table of indexes, its messages.
#[test]
fn foreign_raft() -> std::io::Result<()> {
    goldenscript::run(&mut Script::default(), "tests/view/scripts/foreign_raft")
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// All topics, with their names in scripts.
const TOPICS: [(&str, Topic); 7] = [
    ("election", Topic::Election),
    ("append", Topic::Append),
    ("snapshot", Topic::Snapshot),
    ("rpc", Topic::Rpc),
    ("kv", Topic::Service),
    ("fault", Topic::Fault),
    ("mark", Topic::Mark),
];

/// Executes the commands of one script. Details that no command sets, such as sizes, are arbitrary.
#[derive(Default)]
struct Script {
    trace: Trace,
    /// The time of the next event, in nanoseconds.
    now: u64,
    call_count: u64,
}

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String> {
        let args = &mut command.consume_args();
        let output = match command.name.as_str() {
            "columns" => self.render_columns(args)?,
            "page" => self.render_page_data()?,
            "text" => self.trace.records.iter().map(|record| format!("{record}\n")).collect(),
            name => {
                self.extend_trace(name, args, context)?;
                String::new()
            }
        };
        args.reject_next()?;
        Ok(output)
    }
}

impl Script {
    /// Executes a command that prints nothing.
    fn extend_trace(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        context: &Context,
    ) -> Result<()> {
        let now = self.now;
        let trace = &mut self.trace;
        match name {
            // servers COUNT
            "servers" => *trace = Trace::with_servers(next_word(args)?.parse()?),
            // foreign NODE...
            "foreign" => *trace = Trace::with_nodes(args.by_ref()),
            // wait MICROSECONDS
            "wait" => self.now += next_number(args)? * US,
            // partition, which always cuts S2 off from S0 and S1
            "partition" => {
                trace.add(now, Cluster::Partitioned { group: 0, one: vec![0, 1], other: vec![2] });
            }
            "fault" => self.add_fault(args)?,
            "get" => self.add_get(args)?,
            "append" => self.add_append(args, context)?,
            _ => self.add_event_of_server(name, args)?,
        }
        Ok(())
    }

    /// `fault begins|ends NAME`: the first fault of a schedule, which hits S1.
    fn add_fault(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let begins = next_word(args)? == "begins";
        let name = next_word(args)?;
        let targets = vec![S1 as usize];
        if begins {
            self.trace.begin_fault(self.now, name, &targets);
        } else {
            self.trace.add(self.now, Fault::Ended { fault: 0, name: name.into(), targets });
        }
        Ok(())
    }

    /// `get KEY`: an operation of clerk 0, which returns a fixed answer after 900 µs.
    fn add_get(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let request = format!("get({})", next_word(args)?);
        let answer = "v at version 1".to_owned();
        self.trace.add(self.now, Operation::Called { clerk: 0, request });
        self.trace.add(self.now + 900 * US, Operation::Returned { clerk: 0, answer });
        Ok(())
    }

    /// `[lost] append FROM TO`: an AppendEntries, which is accepted unless it has the tag.
    fn add_append(&mut self, args: &mut ArgumentConsumer<'_>, context: &Context) -> Result<()> {
        let from = next_server(args)?;
        let to = next_server(args)?;

        self.call_count += 1;
        let mut call = self.trace.append_entries(self.now, from, to, self.call_count);
        if context.tags.contains("lost") {
            call.lose()
        } else {
            call.accept()
        }
        Ok(())
    }

    /// Executes a command whose first argument is a server.
    fn add_event_of_server(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let server = next_server(args)?;
        let now = self.now;
        let trace = &mut self.trace;
        match name {
            "start" => trace.start(now, server),
            "crash" => trace.crash(now, server),
            "kill" => trace.add_raft(now, server, What::Killed),
            "state" => trace.report(now, server, parse_state(args)?),
            // saves SERVER ENTRIES, where 0 entries stand for the term and the vote
            "saves" => {
                let entries = next_number(args)?;
                let saved = What::Saved { term_and_vote: entries == 0, entries, bytes: 20 };
                trace.add_raft(now, server, saved);
            }
            // snapshot SERVER INDEX
            "snapshot" => {
                let last = Position { index: next_number(args)?, term: 1 };
                trace.add_raft(now, server, What::SavedSnapshot { last, bytes: 500 });
            }
            // members SERVER LEARNER
            "members" => {
                let learners = vec![next_server(args)?];
                trace.add_raft(now, server, What::Members { voters: vec![S0, S1], learners });
            }
            // applied SERVER INDEX
            "applied" => trace.add_raft(now, server, What::Applied { index: next_number(args)? }),
            // stall SERVER TASK MILLISECONDS
            "stall" => {
                let task = Task { name: next_word(args)?, number: 1 };
                trace.stall(now, server, task, next_number(args)? * MS);
            }
            // mark SERVER COVERAGE_POINT
            "mark" => trace.add_on(now, server, Mark { name: next_word(args)?.to_owned().into() }),
            // log SERVER TEXT
            "log" => trace.log_line(now, server, "rsm", next_word(args)?),
            other => return Err(format!("{other} is no command").into()),
        }
        Ok(())
    }

    /// `columns [TOPIC...] [width=N] [color=BOOL] [node=NAME] [from=NANOS] [to=NANOS]`
    fn render_columns(&self, args: &mut ArgumentConsumer<'_>) -> Result<String> {
        let layout = Layout {
            topics: parse_topics(args)?,
            width: take_option(args, "width")?.unwrap_or(80),
            colour: take_option(args, "color")?.unwrap_or(false),
            nodes: take_option::<String>(args, "node")?.into_iter().collect(),
            from: take_option(args, "from")?.unwrap_or(0),
            to: take_option(args, "to")?.unwrap_or(u64::MAX),
        };

        let records = &self.trace.records;
        let mut output = Vec::new();
        Columns::of(records.iter(), &layout).print(records.iter(), &layout, &mut output)?;
        Ok(String::from_utf8(output)?)
    }

    /// The data of the page, with each row on its own line, and without empty lists.
    fn render_page_data(&self) -> Result<String> {
        let records = self.trace.records.iter().cloned();
        let json = view::page::data(&view::Run::default(), records, 0, view::page::LIMIT);
        let data: serde_json::Map<String, serde_json::Value> = serde_json::from_str(&json)?;

        let mut output = String::new();
        for (name, value) in &data {
            match value.as_array() {
                None => writeln!(output, "{name}: {value}")?,
                Some(rows) if rows.is_empty() => {}
                Some(rows) => {
                    writeln!(output, "{name}:")?;
                    for row in rows {
                        writeln!(output, "  {row}")?;
                    }
                }
            }
        }
        Ok(output)
    }
}

/// `[term=N] [role=ROLE] [vote=N] [last=INDEX] [commit=INDEX] [base=INDEX]`. All entries are of the
/// server's present term.
fn parse_state(args: &mut ArgumentConsumer<'_>) -> Result<State> {
    let term = take_option(args, "term")?.unwrap_or(0);
    Ok(State {
        term,
        role: match args.take_key("role") {
            Some("leader") => Role::Leader,
            Some("candidate") => Role::Candidate,
            _ => Role::Follower,
        },
        vote: take_option(args, "vote")?,
        last: Position { index: take_option(args, "last")?.unwrap_or(0), term },
        commit: take_option(args, "commit")?.unwrap_or(0),
        base: Position { index: take_option(args, "base")?.unwrap_or(0), term },
    })
}

/// The topics that the positional arguments name, or all if there is none.
fn parse_topics(args: &mut ArgumentConsumer<'_>) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    while let Some(word) = args.next_pos() {
        match TOPICS.into_iter().find(|(name, _)| *name == word) {
            Some((_, topic)) => topics.push(topic),
            None => return Err(format!("{word} is no topic").into()),
        }
    }
    Ok(if topics.is_empty() { TOPICS.map(|(_, topic)| topic).to_vec() } else { topics })
}

/// Takes the next positional argument.
fn next_word<'a>(args: &mut ArgumentConsumer<'a>) -> Result<&'a str> {
    Ok(args.next_pos().ok_or("an argument is missing")?)
}

fn next_number(args: &mut ArgumentConsumer<'_>) -> Result<u64> {
    Ok(next_word(args)?.parse()?)
}

/// Takes the next positional argument, which names a server such as `S1`.
fn next_server(args: &mut ArgumentConsumer<'_>) -> Result<Node> {
    let name = next_word(args)?;
    Ok(name.strip_prefix('S').ok_or_else(|| format!("{name} is no server"))?.parse()?)
}

/// Takes the argument `key=value`, if there is one.
fn take_option<T: FromStr<Err: Error + 'static>>(
    args: &mut ArgumentConsumer<'_>,
    key: &str,
) -> Result<Option<T>> {
    Ok(args.take_key(key).map(str::parse).transpose()?)
}
