//! The exit status of the command. The labs' command `lab` uses the same numbers.

/// The exit statuses, in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    /// 0: every history is linearizable, or the requested picture was drawn.
    Passed,
    /// 3: a budget ran out before there was a result. This is not a pass.
    Inconclusive,
    /// 1: a history is not linearizable.
    Failed,
    /// 2: an input cannot be read, the arguments are invalid, or an output cannot be written.
    CannotRun,
    /// 130: interrupted from outside.
    Interrupted,
}

impl Exit {
    pub(crate) fn code(self) -> u8 {
        [0, 3, 1, 2, 130][self as usize]
    }
}
