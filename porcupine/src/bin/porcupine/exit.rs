//! The exit status of the command. The labs' command `lab` uses the same numbers.

/// The exit statuses, in increasing order of severity. With several files, the most severe counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    /// Every history is linearizable, or the requested picture was drawn.
    Passed,
    /// A budget ran out before there was a result. This is not a pass.
    Inconclusive,
    /// A history is not linearizable.
    Failed,
    /// An input cannot be read, the arguments are invalid, or an output cannot be written.
    CannotRun,
    /// Interrupted from outside.
    Interrupted,
}

impl Exit {
    pub(crate) fn code(self) -> u8 {
        match self {
            Exit::Passed => 0,
            Exit::Failed => 1,
            Exit::CannotRun => 2,
            Exit::Inconclusive => 3,
            // Shells report a program that SIGINT has ended as 128 + 2.
            Exit::Interrupted => 130,
        }
    }
}
