//! Checks that a run could follow a schedule of faults.
//!
//! People edit schedule files by hand, so a mistake must be reported when the file is read, and not
//! by a panic in the middle of a run. Errors name a fault by its position in the file, from 0.

use std::time::Duration;

use super::{FaultKind, Messages, Schedule, Target};

/// An error for a text that is not a schedule, or for a schedule that no run could follow.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScheduleError {
    /// Not JSON, or not the JSON of a schedule.
    #[error("not a schedule: {0}")]
    Malformed(#[from] serde_json::Error),
    /// No servers, or too many.
    #[error("a schedule needs 1 to {most} servers, not {0}", most = Schedule::MOST_SERVERS)]
    Servers(usize),
    /// A fault names a server that does not exist.
    #[error("fault {fault} names server {server}, but there are {servers}: count from 0")]
    NoSuchServer { fault: usize, server: usize, servers: usize },
    /// A number is out of range.
    #[error("fault {fault}: {problem}")]
    Number { fault: usize, problem: &'static str },
    /// The schedule lasts longer than a test may take.
    #[error("a schedule may last {most} ms at most, not {0}", most = Schedule::LONGEST.as_millis())]
    TooLong(u64),
}

impl Schedule {
    /// The maximum number of servers in a group.
    pub const MOST_SERVERS: usize = 99;
    /// The longest duration. A test of more than 80 s needs a longer time limit than usual, because
    /// the liveness phase follows.
    pub const LONGEST: Duration = Duration::from_hours(24);

    /// Checks that the schedule can be executed.
    ///
    /// # Errors
    /// The first problem found.
    pub fn validate(&self) -> Result<(), ScheduleError> {
        if !(1..=Schedule::MOST_SERVERS).contains(&self.servers) {
            return Err(ScheduleError::Servers(self.servers));
        }
        if self.duration_ms > Schedule::LONGEST.as_millis() as u64 {
            return Err(ScheduleError::TooLong(self.duration_ms));
        }

        for (number, fault) in self.faults.iter().enumerate() {
            let servers = self.servers;
            if let Some(server) =
                fault.kind.named_servers().into_iter().find(|&server| server >= servers)
            {
                return Err(ScheduleError::NoSuchServer { fault: number, server, servers });
            }
            if let Some(problem) = fault.kind.problem() {
                return Err(ScheduleError::Number { fault: number, problem });
            }
        }
        Ok(())
    }
}

impl FaultKind {
    /// The servers that the fault names.
    fn named_servers(&self) -> Vec<usize> {
        match self {
            FaultKind::Partition { one } => one.clone(),
            FaultKind::Cut { pairs } => pairs.iter().flat_map(|&(from, to)| [from, to]).collect(),
            FaultKind::SlowLink { from, to, .. } | FaultKind::MissingLink { from, to } => {
                vec![*from, *to]
            }
            FaultKind::Star { center } => vec![*center],
            other => match other.target() {
                Some(Target::Server(server)) => vec![server],
                _ => Vec::new(),
            },
        }
    }

    /// Says which of the fault's numbers is out of range, if any.
    fn problem(&self) -> Option<&'static str> {
        match self {
            FaultKind::CrashAtSwitch { nth: 0, .. }
            | FaultKind::CrashInWrite { nth: 0, .. }
            | FaultKind::FailingDisk { nth: 0, .. } => {
                Some("switch points and writes are counted from 1")
            }
            FaultKind::CrashInWrite { written: 1001.., .. }
            | FaultKind::FailingDisk { written: 1001.., .. } => {
                Some("the written part of a write must be at most 1000 thousandths")
            }
            FaultKind::Clock { percent: 0 | 10_001.., .. } => {
                Some("a clock rate must be between 1 and 10000 percent")
            }
            FaultKind::SlowDisk { write_us, up_to_us, .. }
                if *write_us.max(up_to_us) > 10_000_000 =>
            {
                Some("a write takes at most ten seconds")
            }
            FaultKind::ClockJump { forward_ms: 1_000_000_000_000.., .. } => {
                Some("a clock jump must be less than a trillion ms")
            }
            FaultKind::Flap { period_ms: 0, .. } => {
                Some("a flapping period must be longer than 0 ms")
            }
            FaultKind::Links { messages } | FaultKind::Clients { messages } => {
                let Messages { loss, duplicate, corrupt, held_up, .. } = *messages;
                let most = loss.max(duplicate).max(corrupt).max(held_up);
                (most > 100).then_some("a probability is at most 100 percent")
            }
            _ => None,
        }
    }
}
