//! The server. `kvd --help` lists its options, and docs/CLUSTER.md explains them.

fn main() -> std::process::ExitCode {
    kvd::command::main()
}
