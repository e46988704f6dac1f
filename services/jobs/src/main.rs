//! The service as processes: `jobs init` prepares a server of a new cluster, `jobs serve` runs
//! it, and `jobs call` sends a request or a query.

use jobs::machine::Jobs;

fn main() -> std::process::ExitCode {
    daemon::App::timed(Jobs::default()).after_restore(Jobs::skip_numbers).main()
}
