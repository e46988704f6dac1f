//! The examples of docs/services/stored-types.md and docs/services/clients.md.

use std::fs;
use std::process::Command;

use super::cluster::{Cluster, certificates};
use super::workspace::Workspace;
use super::{CLIENTS_PAGE, ERROR, follow_calls, run_expecting, run_ok};

const TYPES_PAGE: &str = include_str!("../../../../../docs/services/stored-types.md");

#[test]
#[ignore = "endurance"]
fn a_refused_change_of_a_type_is_repaired() {
    let (mistake, rest) = TYPES_PAGE.split_once("\nTo repair it").unwrap();
    let (repair, _) = rest.split_once("\n## ").unwrap();

    let workspace = Workspace::new("stored-types");
    run_ok(&mut workspace.new_service("depot"));
    workspace.run_tests("depot");
    let program = workspace.target.join("debug/depot");
    let cluster = Cluster::start(&program);
    follow_calls(&cluster, mistake);

    // The build with the mistake exits, with the message that the page shows.
    workspace.apply_diffs(mistake);
    workspace.run_tests("depot");
    cluster.servers.kill(1);
    let mut serve = Command::new(&program);
    serve.arg("serve").args(cluster.servers.options(1, 3));
    let printed = run_expecting(ERROR, serve.arg("--tls").arg(certificates(&cluster.servers)));
    let refusal = printed.lines().last().unwrap();
    assert!(mistake.replace('\n', " ").contains(refusal), "{printed}");

    // The repaired build has the old data.
    workspace.apply_diffs(repair);
    workspace.run_tests("depot");
    cluster.restart_each();
    follow_calls(&cluster, repair);
}

/// The page cannot quote the template, whose service has another name.
#[test]
fn the_page_on_clients_shows_the_example_of_a_new_service() {
    let workspace = Workspace::new("client-page");
    run_ok(&mut workspace.new_service("stock"));

    let path = workspace.folder.join("services/stock/examples/stock_client.rs");
    let example = fs::read_to_string(path).unwrap();
    let code = &example[example.find("use std::").unwrap()..];
    assert!(CLIENTS_PAGE.contains(&format!("```rust\n{code}```")), "{code}");
}
