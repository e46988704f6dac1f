//! Runs the commands of docs/servers/clients.md, and compares their output with the page.

use std::process::Command;

use crate::servers::{Servers, wait_for};

const PAGE: &str = include_str!("../../../../docs/servers/clients.md");

/// A command on the page, and the output that the page shows for it.
struct Example {
    command: String,
    expected: String,
}

impl Example {
    /// Parses what follows a prompt: the command on the first line, and then its output.
    fn parse(text: &str) -> Example {
        let (command, output) = text.split_once('\n').unwrap_or((text, ""));
        Example { command: command.to_owned(), expected: output.trim().to_owned() }
    }
}

/// The examples in the `console` blocks of a section, with continued lines joined.
fn examples(heading: &str) -> Vec<Example> {
    let (_, rest) = PAGE.split_once(&format!("\n## {heading}\n")).expect("the page has it");
    let section = rest.split("\n## ").next().unwrap();

    let blocks = section.split("```").filter_map(|part| part.strip_prefix("console"));
    let transcript = blocks.collect::<String>().replace("\\\n", "");
    transcript.split("\n$ ").skip(1).map(Example::parse).collect()
}

/// Runs a command from the page, whose servers use the ports from 7001 on. Returns its output, or
/// `None` if it fails.
fn run(servers: &rig::Servers, command: &str) -> Option<String> {
    let mut command = command.to_owned();
    if command.starts_with("kv ") && !command.contains("--servers") {
        command += " --servers 127.0.0.1:7001";
    }

    let port = servers.addresses[1].port().to_string();
    let kv = rig::program("kv");
    let programs = kv.parent().unwrap().display();
    let output = Command::new("sh")
        .args(["-c", &command.replace("7001", &port)])
        .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()))
        .current_dir(&*servers.folder)
        .output()
        .unwrap();
    eprint!("{}", String::from_utf8_lossy(&output.stderr));

    // `kv txn` exits with code 1 when it takes its second branch.
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    (output.status.success() || printed.starts_with("else")).then_some(printed)
}

/// Runs the examples of a section, except those whose program is not installed. There must be
/// `count` of them, so that a change of the page's format cannot disable the test unnoticed.
fn check_section(servers: &Servers, section: &str, count: usize) {
    let examples = examples(section);
    assert_eq!(examples.len(), count, "commands in the section {section}");

    for Example { command, expected } in examples {
        let program =
            command.split(' ').find(|word| ["redis-cli", "etcdctl", "curl"].contains(word));
        if program.is_some_and(|program| !rig::is_installed(program)) {
            continue;
        }
        let output = run(&servers.rig, &command).unwrap_or_else(|| panic!("{command}: it fails"));
        assert_eq!(output, expected, "{command}");
    }
}

#[test]
fn clients_connect_with_tls_and_a_token() {
    let servers = Servers::start_with(1, |servers| {
        run(servers, "kvd certs certs --cluster 1=127.0.0.1:7001").unwrap();
        std::fs::write(servers.folder.join("token"), "a-token-for-the-manual\n").unwrap();
        ["--tls", "certs", "--token-file", "token"].map(str::to_owned).to_vec()
    });
    wait_for("a leader", || run(&servers.rig, "kv --tls certs put ready yes"));
    check_section(&servers, "Connect with TLS and a token", 7);
}

#[test]
fn kv_works_as_described() {
    check_section(&Servers::start(1), "The command kv", 5);
}

#[test]
fn a_write_with_a_marker_is_safe_to_retry() {
    check_section(&Servers::start(1), "Errors and retries", 3);
}
