//! One server of one group: `shardbank init` prepares it, and `shardbank serve` runs it.

fn main() -> std::process::ExitCode {
    daemon::App::with_queries(shardbank::machine::Bank::default()).main()
}
