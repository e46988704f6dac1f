//! The lines that the course prints for a part of a test: its title, and its statistics once it has
//! passed.

use std::time::Duration;

/// The output format of an edition of the course.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Lines {
    /// The 2025 edition: the title is followed by the kind of network, and each statistic is
    /// labelled.
    #[default]
    Labelled,
    /// The editions until 2021: the title stands alone, and the statistics have no labels.
    Bare,
}

/// The statistics in the `Passed` line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Statistics {
    /// Time since the part began, on the test's clock.
    pub(crate) time: Duration,
    /// The number of servers in group 0.
    pub(crate) peers: usize,
    /// The number of RPCs since the part began.
    pub(crate) rpcs: u64,
    /// The number of operations that clients have finished since the part began.
    pub(crate) ops: u64,
    /// Wall-clock time since it began, if `time` is virtual.
    pub(crate) wall: Option<Duration>,
}

/// Formats a title as `Test: one client (4B basic) (reliable network)...`, or `Test: one client
/// (3A) ...`.
pub(crate) fn title_line(lines: Lines, title: &str, reliable: bool) -> String {
    let title = view::text::one_line(title);
    let network = if reliable { "reliable" } else { "unreliable" };
    match lines {
        Lines::Labelled => format!("{title} ({network} network)..."),
        Lines::Bare => format!("{title} ..."),
    }
}

/// Formats a result as `  ... Passed --  time  2.3s #peers 3 #RPCs   252 #Ops   63`, or
/// `  ... Passed --   2.3  3   252 63`. If time is virtual, ` (virtual; 0.012s wall)` follows.
pub(crate) fn passed_line(lines: Lines, statistics: &Statistics) -> String {
    let Statistics { time, peers, rpcs, ops, wall } = statistics;
    let time = time.as_secs_f64();
    let line = match lines {
        Lines::Labelled => {
            format!("  ... Passed --  time {time:4.1}s #peers {peers} #RPCs {rpcs:5} #Ops {ops:4}")
        }
        Lines::Bare => format!("  ... Passed --  {time:4.1}  {peers} {rpcs:5} {ops:4}"),
    };
    match wall {
        Some(wall) => format!("{line} (virtual; {:.3}s wall)", wall.as_secs_f64()),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_numbers_are_padded_and_wall_time_follows() {
        let statistics = Statistics {
            time: Duration::from_millis(2_300),
            peers: 3,
            rpcs: 252,
            ops: 63,
            wall: None,
        };
        let line = "  ... Passed --  time  2.3s #peers 3 #RPCs   252 #Ops   63";
        assert_eq!(passed_line(Lines::Labelled, &statistics), line);

        let wall = Some(Duration::from_millis(12));
        let line = format!("{line} (virtual; 0.012s wall)");
        assert_eq!(passed_line(Lines::Labelled, &Statistics { wall, ..statistics }), line);
    }

    #[test]
    fn large_numbers_widen_their_columns() {
        let statistics = Statistics {
            time: Duration::from_secs(123),
            peers: 15,
            rpcs: 1_234_567,
            ops: 12_345,
            wall: None,
        };
        let line = "  ... Passed --  time 123.0s #peers 15 #RPCs 1234567 #Ops 12345";
        assert_eq!(passed_line(Lines::Labelled, &statistics), line);
    }
}
