//! The service as processes: `tally init` prepares a server of a new cluster, `tally serve` runs
//! it, and `tally call` sends a request.

use tally::machine::Tally;

fn main() -> std::process::ExitCode {
    daemon::App::plain(Tally::default()).version(env!("CARGO_PKG_VERSION")).main()
}
