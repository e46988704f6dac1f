//! Runs for `lab grade` ([`Mode::Graded`](crate::Mode::Graded)). The code under test may try to
//! forge its verdict, so verdicts use a channel of their own.
//!
//! Standard input is a socket. Before any code under test runs, this process moves the socket to
//! another descriptor and puts `/dev/null` in its place. The grader sends an [`Order`] for each
//! run, so a run cannot know later seeds. Records go back through the socket, each preceded by the
//! nonce of its order. Standard output and standard error carry no verdicts.

use std::io;

use labrt::sim::FailureKind;

use crate::finding::Finding;
use crate::judgement::Judgement;
use crate::protocol::{Line, Order};
use crate::run::Case;
use crate::settings::Backend;
use crate::worker::run_seed;

/// Executes the runs that the grader requests. Their records hold the verdicts, so the `#[test]`
/// function itself always passes.
///
/// # Errors
/// If standard input is not the grader's socket.
pub(crate) fn serve(case: Case<'_>) -> io::Result<Judgement> {
    let mut grader = Grader::take_from_stdin()?;
    let mut judgement = Judgement { passed: true, ..Judgement::default() };
    let mut last_nonce = String::new();

    while let Some(Order { nonce, seed, twice }) = grader.next_order()? {
        grader.send(&nonce, &Line::RunBegan(seed))?;
        let (outcome, mut record) = run_seed(case, Backend::Sim, seed, twice);
        judgement.count(&outcome);
        // The report's first line may be a finding, which has not cost the points, so send
        // what has: a violation of safety, or else the failed check.
        let violation = outcome.notes().safety_violation().map(Finding::to_string);
        let failed_check =
            outcome.failed_check.as_ref().map(|line| outcome.with_wrong_answer(line));
        record.what = violation.or(failed_check).or(record.what);
        grader.send(&nonce, &Line::RunEnded(Box::new(record)))?;
        last_nonce = nonce;

        // Stop, because the task that never yields would keep a core busy during later runs.
        if outcome.kind == Some(FailureKind::Runaway) {
            break;
        }
    }

    let marks = labrt::mark::counts().into_keys().map(str::to_owned).collect();
    grader.send(&last_nonce, &Line::Marks(marks))?;
    Ok(judgement)
}

cfg_select! {
    unix => {
        /// The connection to the grader.
        struct Grader {
            socket: io::BufReader<std::os::unix::net::UnixStream>,
        }

        impl Grader {
            /// Takes the socket away from standard input, where the code under test could use it.
            fn take_from_stdin() -> io::Result<Grader> {
                use std::os::fd::AsFd as _;

                let socket = io::stdin().as_fd().try_clone_to_owned()?;
                nix::unistd::dup2_stdin(std::fs::File::open("/dev/null")?)?;
                Ok(Grader { socket: io::BufReader::new(socket.into()) })
            }

            /// The next order; `None` after the last one.
            fn next_order(&mut self) -> io::Result<Option<Order>> {
                use std::io::BufRead as _;

                let mut line = String::new();
                if self.socket.read_line(&mut line)? == 0 {
                    return Ok(None);
                }
                Ok(Some(serde_json::from_str(&line)?))
            }

            fn send(&mut self, nonce: &str, line: &Line) -> io::Result<()> {
                use std::io::Write as _;

                let text = format!("{nonce} {}\n", serde_json::to_string(line)?);
                self.socket.get_mut().write_all(text.as_bytes())
            }
        }
    }
    _ => {
        /// A stand-in that lets the crate compile on systems where grading is not supported.
        struct Grader;

        impl Grader {
            fn take_from_stdin() -> io::Result<Grader> {
                Err(io::Error::other("grading needs Unix sockets"))
            }

            fn next_order(&mut self) -> io::Result<Option<Order>> {
                Ok(None)
            }

            fn send(&mut self, _nonce: &str, _line: &Line) -> io::Result<()> {
                Ok(())
            }
        }
    }
}
