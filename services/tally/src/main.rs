//! The service as processes: `tally serve` runs a server, `tally call` sends a request.

use tally::machine::Tally;

fn main() -> std::process::ExitCode {
    daemon::App::plain(Tally::default()).version(env!("CARGO_PKG_VERSION")).main()
}
