//! The service as processes: `jobs serve` runs a server, `jobs call` sends a request or a query.

use jobs::machine::Jobs;

fn main() -> std::process::ExitCode {
    daemon::App::timed(Jobs::default()).after_restore(Jobs::skip_numbers).main()
}
