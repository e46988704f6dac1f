//! The exact lines that a test prints for each of its parts, because the course's scripts read
//! them. They are recorded in `course_lines.txt`; `make record` records them again.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use goldenscript::{Command, Context};
use tester::parts::Lines;
use tester::verdicts::Backend;
use tester::{Cluster, ClusterOptions, TestOptions};

use crate::service::{call_counter, counter_server};
use crate::support::without_wall_time;

/// A part of a test, in which a client makes some calls and then waits.
struct Part {
    title: String,
    lines: Lines,
    is_reliable: bool,
    servers: usize,
    calls: u64,
    pause: Duration,
}

impl Part {
    /// Parses `part TITLE [edition=until-2021] [servers=3] [network=unreliable] [calls=0] [ms=0]`.
    fn parse(command: &Command) -> Result<Part, Box<dyn Error>> {
        if command.name != "part" {
            return Err(format!("there is no command {}", command.name).into());
        }

        let mut args = command.consume_args();
        let part = Part {
            title: args.next_pos().ok_or("the part has no title")?.to_owned(),
            lines: match args.take_key("edition") {
                Some("until-2021") => Lines::Bare,
                _ => Lines::Labelled,
            },
            is_reliable: args.take_key("network") != Some("unreliable"),
            servers: args.take_key("servers").unwrap_or("3").parse()?,
            calls: args.take_key("calls").unwrap_or("0").parse()?,
            pause: Duration::from_millis(args.take_key("ms").unwrap_or("0").parse()?),
        };
        args.reject_next()?;
        Ok(part)
    }

    fn run(&self) {
        let probe = Arc::default();
        let options = ClusterOptions::new(self.servers).lines(self.lines);
        let cluster = Cluster::new(options, move |_| counter_server(&probe));
        let client = cluster.make_client();
        cluster.set_reliable(self.is_reliable);

        cluster.begin(&self.title);
        for _ in 0..self.calls {
            if call_counter(&client, 0).is_ok() {
                cluster.op();
            }
        }
        labrt::sleep(self.pause);
        cluster.end();
    }
}

/// The seed decides which calls an unreliable network loses, and so the recorded numbers.
const SEED: u64 = 3;

/// Runs each command of the script as a test with one [`Part`], and returns what it prints.
struct Script;

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _context: &Context) -> Result<String, Box<dyn Error>> {
        let part = Part::parse(command)?;
        let outcome =
            tester::verdicts::run(Backend::Sim, SEED, &TestOptions::default(), move || part.run());

        let mut printed = String::new();
        for line in outcome.output.lines() {
            printed.push_str(without_wall_time(line));
            printed.push('\n');
        }
        printed.push_str(outcome.verdict.report());
        Ok(printed)
    }
}

#[test]
fn lines_are_as_recorded() {
    goldenscript::run(&mut Script, "tests/kit/course_lines.txt").expect("goldenfile");
}
