//! The service as processes: `jobs serve` runs a server, `jobs call` sends a request or a query.

use jobs::machine::Jobs;

fn main() -> std::process::ExitCode {
    daemon::main_timed(Jobs::default())
}
