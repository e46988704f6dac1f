//! The examples of the tutorial in docs/services, and of its sequels, on real servers.

use std::fs;
use std::process::Command;

use super::cluster::{Cluster, certificates};
use super::markdown::{blocks, follow_calls, follow_commands, item, section};
use super::workspace::Workspace;
use super::{CRATE_REFERENCE, ERROR, run_expecting, run_ok};

const TUTORIAL: &str = include_str!("../../../../../docs/services/tutorial.md");
const CLIENTS_PAGE: &str = include_str!("../../../../../docs/services/clients.md");
const DIFFERENCES_PAGE: &str = include_str!("../../../../../docs/services/differences.md");
const UPGRADE_PAGE: &str = include_str!("../../../../../docs/services/upgrade.md");
const TYPES_PAGE: &str = include_str!("../../../../../docs/services/stored-types.md");
const TYPES_REFERENCE: &str = include_str!("../../../../../docs/reference/stored-types.md");
const RSM_REFERENCE: &str = include_str!("../../../../../docs/reference/rsm.md");

const MACHINE: &str = "services/stock/src/machine.rs";
const CLIENT: &str = "services/stock/examples/stock_client.rs";

#[test]
#[ignore = "endurance"]
fn the_guide_leads_to_three_running_servers() {
    if !rig::is_installed("curl") {
        return;
    }

    // Create the service, make the tutorial's edits, add the reference's code, and run the tests.
    let workspace = Workspace::new("page");
    let created = run_ok(&mut workspace.new_service("stock"));
    assert!(created.starts_with("services/stock is a replicated service"));
    workspace.apply_diffs(TUTORIAL);
    add_code_of_the_reference(&workspace);
    let tested = workspace.run_tests("stock");
    assert!(tested.contains("4 passed"), "{tested}");

    // Real servers answer both an old request and the new one, and two of them are enough.
    let program = workspace.target.join("debug/stock");
    let cluster = Cluster::start(&program);
    let (before_kill, after_kill) = TUTORIAL.split_once("$ kill -9").unwrap();
    follow_calls(&cluster, before_kill);
    cluster.servers.kill(1);
    follow_calls(&cluster, after_kill);

    // The count survives when all servers restart from their disks.
    cluster.servers.kill(2);
    cluster.servers.kill(3);
    for id in 1..=3 {
        cluster.restart(id);
    }
    let pears = cluster.run(&["call", "--query", r#""pears""#]);
    assert!(TUTORIAL.contains(&format!("$ call --query '\"pears\"'\n{pears}\n")));

    // A malformed request is a usage error.
    let members = cluster.members();
    run_expecting(ERROR, Command::new(&program).args(["call", "--cluster", &members, "Take"]));

    follow_clients_page(&workspace, &cluster);
    go_back_from_an_edited_request(&workspace, &cluster);
    go_forward_with_an_edited_request(&workspace, &cluster);
    keep_the_state_of_the_leader(&workspace, &cluster);
    follow_upgrade_page(&workspace, &cluster);
}

/// Adds the reference's test to those of the service, and its use of `requests!` as a module.
fn add_code_of_the_reference(workspace: &Workspace) {
    let [typed, test] = blocks(CRATE_REFERENCE, "rust")[..] else { panic!("two examples") };
    workspace.append(MACHINE, &format!("pub mod typed {{\nuse super::*;\n{typed}}}\n"));
    workspace.append("services/stock/tests/lab/main.rs", test);
}

/// Runs the example client as it is, with the page's handling of errors, and in its async form.
fn follow_clients_page(workspace: &Workspace, cluster: &Cluster) {
    let run_client = || {
        let mut client = workspace.build_client("stock");
        run_ok(client.arg(cluster.members()).arg(certificates(&cluster.servers)))
    };
    let shows = |page: &str, printed: &str| page.contains(&format!("target/certs\n{printed}```"));

    let printed = run_client();
    assert!(shows(TUTORIAL, &printed) && shows(CLIENTS_PAGE, &printed), "{printed}");

    workspace.apply_diffs(CLIENTS_PAGE);
    assert_eq!(run_client(), "there are 9 pears\n");

    let async_section = section(CLIENTS_PAGE, "Call it from async code");
    workspace.add_dependency("stock", "dev-dependencies", "tokio");
    fs::write(workspace.folder.join(CLIENT), blocks(async_section, "rust")[0]).unwrap();
    let printed = run_client();
    assert!(shows(async_section, &printed), "{printed}");
}

/// Builds the service with one edit of its state machine, and then takes that edit out again.
fn build_with_fault(workspace: &Workspace, correct: &str, faulty: &str) {
    workspace.replace(MACHINE, correct, faulty);
    workspace.build("stock");
    workspace.replace(MACHINE, faulty, correct);
}

/// Rolls out a build whose `Take` takes what is left, without a version, and repairs that.
fn go_back_from_an_edited_request(workspace: &Workspace, cluster: &Cluster) {
    cluster.upload("stock.old");
    build_with_fault(workspace, "{ amount } else { 0 }", "{ amount } else { *count }");
    cluster.let_lead(3);
    cluster.clear_logs();

    // Server 1 starts, because its log has no request that the edit affects. Then one arrives.
    cluster.upgrade(1);
    cluster.wait_until_ready(1);
    cluster.call(r#"{"Add":{"name":"figs","amount":2}}"#);
    assert_eq!(cluster.call(r#"{"Take":{"name":"figs","amount":3}}"#), "0");
    cluster.call(r#"{"Read":{"name":"figs"}}"#);
    cluster.wait_until_withdrawn(1);

    // Server 2 has executed that request by the time that it is ready.
    cluster.wait_until_ready(2);
    cluster.upgrade(2);
    assert_eq!(cluster.servers.exit_code(2), Some(ERROR));

    expect_answer(cluster, "host1", "served");
    expect_answer(cluster, "host2", "refused");
    expect_answer(cluster, "host3", "untouched");

    let repair = section(DIFFERENCES_PAGE, "Go back to the previous build");
    for number in 1..=3 {
        follow_commands(cluster, item(repair, number));
    }
    check_the_repair(cluster, item(repair, 4));
}

/// Lets the same faulty build lead, so that a client sees its result, and repairs that.
fn go_forward_with_an_edited_request(workspace: &Workspace, cluster: &Cluster) {
    cluster.upload("stock");
    cluster.run(&["snapshot"]);
    cluster.clear_logs();
    cluster.upgrade(1);
    cluster.wait_until_ready(1);
    cluster.let_lead(1);

    cluster.call(r#"{"Add":{"name":"kiwis","amount":2}}"#);
    assert_eq!(cluster.call(r#"{"Take":{"name":"kiwis","amount":3}}"#), "2");
    cluster.call(r#"{"Read":{"name":"kiwis"}}"#);
    cluster.wait_until_withdrawn(2);
    cluster.wait_until_withdrawn(3);

    let servers = &cluster.servers;
    servers.wait_until("the election in the log", || servers.log(1).contains("(this server)"));
    expect_answer(cluster, "host1", "led");

    let repair = section(DIFFERENCES_PAGE, "Go forward with the new build");
    follow_commands(cluster, item(repair, 1));
    follow_commands(cluster, item(repair, 2));
    follow_commands(cluster, &item(repair, 1).replace("host2", "host3"));

    workspace.build("stock");
    cluster.upload("stock.fixed");
    follow_commands(cluster, item(repair, 3));
    follow_on_every_host(cluster, item(repair, 4));
    assert_eq!(cluster.call(r#"{"Read":{"name":"kiwis"}}"#), "0");
    check_the_repair(cluster, item(repair, 5));
}

/// Runs the command that tells what the new build has done on a host.
fn expect_answer(cluster: &Cluster, host: &str, answer: &str) {
    let example = section(DIFFERENCES_PAGE, "Find your repair").replace("host1", host);
    follow_commands(cluster, &example.replace("\nserved\n", &format!("\n{answer}\n")));
}

/// Rolls out a build whose `Add` gives each server another count, and repairs that.
fn keep_the_state_of_the_leader(workspace: &Workspace, cluster: &Cluster) {
    build_with_fault(
        workspace,
        "saturating_add(amount)",
        "saturating_add(std::process::id().into())",
    );
    cluster.run(&["snapshot"]);
    cluster.roll_out();
    cluster.let_lead(3);

    cluster.call(r#"{"Add":{"name":"dates","amount":1}}"#);
    let dates = cluster.call(r#"{"Read":{"name":"dates"}}"#);
    cluster.wait_until_withdrawn(1);
    cluster.wait_until_withdrawn(2);

    // The option lasts for a single start.
    follow_commands(cluster, section(RSM_REFERENCE, "Serve despite a difference"));
    cluster.restart(1);
    cluster.wait_until_withdrawn(1);

    let repair = section(DIFFERENCES_PAGE, "Keep the leader's state");
    for number in 2..=4 {
        follow_commands(cluster, item(repair, number));
    }
    follow_commands(cluster, &item(repair, 4).replace("host1", "host2"));
    workspace.build("stock");
    cluster.roll_out();
    assert_eq!(cluster.call(r#"{"Read":{"name":"dates"}}"#), dates);
    check_the_repair(cluster, item(repair, 5));
}

/// Lets the servers compare a reply about the figs, and runs the page's check on every host.
fn check_the_repair(cluster: &Cluster, check: &str) {
    for _ in 0..2 {
        assert_eq!(cluster.call(r#"{"Read":{"name":"figs"}}"#), "2");
    }
    follow_on_every_host(cluster, check);
}

/// Runs the commands that a text shows for the first host on one host after the other.
fn follow_on_every_host(cluster: &Cluster, text: &str) {
    for host in ["host1", "host2", "host3"] {
        follow_commands(cluster, &text.replace("host1", host));
    }
}

/// Changes the behaviour of the running service, and then removes the old one.
fn follow_upgrade_page(workspace: &Workspace, cluster: &Cluster) {
    let part = |title| section(UPGRADE_PAGE, title);

    follow_commands(cluster, part("Add a version"));
    workspace.apply_diffs(part("Add a version"));
    workspace.apply_diffs(part("Test it"));
    workspace.run_tests("stock");

    // The first server goes back once, before all get the new build.
    cluster.upload("stock");
    follow_commands(cluster, part("Roll out the build"));
    follow_commands(cluster, part("Go back"));
    follow_on_every_host(cluster, part("Roll out the build"));
    follow_commands(cluster, part("Activate it"));

    follow_commands(cluster, part("Remove the old behaviour"));
    workspace.apply_diffs(part("Remove the old behaviour"));
    workspace.run_tests("stock");
    cluster.roll_out();
    assert_eq!(cluster.call(r#"{"Read":{"name":"plums"}}"#), "0");
}

#[test]
#[ignore = "endurance"]
fn a_refused_change_of_a_type_is_repaired() {
    const MACHINE: &str = "services/depot/src/machine.rs";
    let example = section(TYPES_PAGE, "Example: add a field to the state");
    let (mistake, repair) = example.split_once("\nTo repair it").unwrap();

    let workspace = Workspace::new("stored-types");
    run_ok(&mut workspace.new_service("depot"));
    workspace.build("depot");
    let cluster = Cluster::start(&workspace.target.join("debug/depot"));
    follow_calls(&cluster, mistake);

    // The build with the mistake exits, with the message that the page shows.
    workspace.apply_diffs(mistake);
    workspace.build("depot");
    cluster.upgrade(1);
    assert_eq!(cluster.servers.exit_code(1), Some(ERROR));
    let log = cluster.servers.log(1);
    // Other threads may log until the process has gone, so the message need not be the last line.
    let message = log.lines().find(|line| line.starts_with("Depot: ")).expect(&log);
    assert!(mistake.replace('\n', " ").contains(message), "{log}");

    // The repaired build has the old data.
    workspace.apply_diffs(repair);
    workspace.run_tests("depot");
    cluster.roll_out();
    follow_calls(&cluster, repair);

    // The other examples compile.
    workspace.add_dependency("depot", "dependencies", "labgob-json");
    workspace.add_dependency("depot", "dependencies", "serde_json");
    for (page, title) in [
        (TYPES_PAGE, "Move data to a new field"),
        (TYPES_REFERENCE, "Store a field as JSON"),
        (TYPES_REFERENCE, "Repair skipped snapshots"),
    ] {
        workspace.append(MACHINE, blocks(section(page, title), "rust")[0]);
    }

    // The wrapper reads a snapshot in the old format, and then one in its own.
    let main = "services/depot/src/main.rs";
    workspace.replace(main, "machine::Depot", "machine::JsonDepot");
    workspace.replace(main, "(Depot::default())", "(JsonDepot::default())");
    workspace.build("depot");
    for _ in 0..2 {
        cluster.run(&["snapshot"]);
        for id in 1..=3 {
            cluster.stop(id);
        }
        for id in 1..=3 {
            cluster.upgrade(id);
        }
        follow_calls(&cluster, repair);
    }
}

/// The pages cannot quote the template, whose service has another name.
#[test]
fn the_pages_show_the_example_client_of_a_new_service() {
    let workspace = Workspace::new("client-page");
    run_ok(&mut workspace.new_service("stock"));

    let example = fs::read_to_string(workspace.folder.join(CLIENT)).unwrap();
    let code = &example[example.find("use std::").unwrap()..];
    assert_eq!(blocks(CLIENTS_PAGE, "rust")[0], code);

    let main_lines = blocks(section(TUTORIAL, "7. Call it from Rust"), "rust")[0];
    assert!(code.replace("\n    ", "\n").contains(main_lines), "{code}");
}
