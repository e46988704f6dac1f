//! One server of one group: `shardbank serve`.

fn main() -> std::process::ExitCode {
    daemon::App::with_queries(shardbank::machine::Bank::default()).main()
}
