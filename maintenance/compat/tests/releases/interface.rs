//! Make targets, options, variables and exit codes of earlier releases. Each `interface.txt` has the
//! ones that its release added, so the lists only grow.

use std::fs;
use std::process::Command;

use compat::{program, root, unpacked};
use kvraft::versioned;
use rig::{Folder, Ports, succeeds, text};
use tester::kv::{GenericTest, KvHarness};
use tester::{Cluster, ClusterOptions, ServerSetup, hosted, lab_test};

/// The lines of all lists that begin with this word, without it.
pub fn lines(kind: &str) -> Vec<String> {
    let mut found = Vec::new();
    for release in fs::read_dir(root().join("maintenance/compat")).unwrap() {
        let list = fs::read_to_string(release.unwrap().path().join("interface.txt"));
        let of_kind = |line: &str| line.strip_prefix(kind)?.strip_prefix(' ').map(str::to_owned);
        found.extend(list.iter().flat_map(|list| list.lines()).filter_map(of_kind));
    }
    assert!(!found.is_empty(), "no list has {kind}");
    found
}

/// `make sweep LAB SEEDS`: the target exists, and its command gets the value of each variable, from
/// the command line and from the environment.
#[test]
fn make_targets() {
    if !rig::is_installed("make") {
        return;
    }
    let crates = lab::binaries::crates().unwrap();
    fs::create_dir_all(root().join("target/solutions")).unwrap(); // a recipe changes to it
    for line in lines("make") {
        let mut words = line.split(' ');
        let target = words.next().unwrap();
        let plan = succeeds(make(target).arg("--dry-run"));
        // The rule `test-%` takes any name.
        if let Some(name) = target.strip_prefix("test-")
            && plan.starts_with(&format!("cargo lab test {name} "))
        {
            let is_crate = name == "labs" || crates.iter().any(|it| it == name);
            assert!(is_crate || lab::parts::parse("", name).is_ok(), "make {target}");
        }
        for variable in words {
            let (value, expected) = match variable {
                "BACKEND" => ("threads", "threads".to_owned()),
                "PROFILE" => ("soak", "soak".to_owned()),
                "TIMED" | "VERBOSE" => ("yes", format!("--{}", variable.to_lowercase())),
                _ => ("4001", "4001".to_owned()),
            };
            // Only the program can tell what it makes of the variables after `--make`.
            let options = if plan.contains(" --make ") { None } else { Some("--dry-run") };
            let typed = succeeds(make(target).args(options).arg(format!("{variable}={value}")));
            let exported = succeeds(make(target).args(options).env(variable, value));
            assert!(typed.contains(&expected), "make {target} ignores {variable}: {typed}");
            // An exported LAB must not reduce the test of everything.
            assert!(exported == typed || (target, variable) == ("test", "LAB"), "{exported}");
        }
    }
}

/// Make, with a cargo that only lets the programs print their arguments.
fn make(target: &str) -> Command {
    let stand_in = root().join("lab/tests/stand-in");
    let mut make = Command::new("make");
    make.current_dir(root()).args(["--no-print-directory", target]).env_clear();
    make.env("PATH", format!("{}:{}", stand_in.display(), std::env::var("PATH").unwrap()));
    make.env("PROGRAMS", program("lab").parent().unwrap());
    make
}

/// What a command such as `lab sweep --help` prints.
pub fn help(command: &str) -> String {
    let mut words = command.split(' ');
    // Outside a checkout, `lab` starts the programs beside it, instead of building them again.
    succeeds(Command::new(program(words.next().unwrap())).args(words).current_dir("/"))
}

/// `option lab sweep --seeds`: the help of `lab sweep` has the option.
#[test]
fn options() {
    for line in lines("option") {
        let (command, options) = line.split_at(line.find(" -").unwrap_or(line.len()));
        let text = help(&format!("{command} --help"));
        let known: Vec<&str> = text.split(|c: char| c != '-' && !c.is_alphanumeric()).collect();
        for option in options.split_whitespace() {
            assert!(known.contains(&option), "{command} has no {option}: {text}");
        }
    }
}

/// `variable LAB_SEED`: tests read it. An invalid value shows that: the error names the variable.
#[test]
fn variables() {
    for name in lines("variable") {
        let mut probe = Command::new(std::env::current_exe().unwrap());
        probe.args(["--exact", "interface::takes_variables", "--nocapture"]);
        let ended = match name.as_str() {
            "LAB_LOG" => probe.env(&name, "debug"),
            // Of `lab`, which builds tests.
            "LAB_BUILD" => {
                probe = Command::new(program("lab"));
                probe.current_dir(root()).args(["test", "3a"]).env(&name, "/dev/null/x")
            }
            _ => probe.env(&name, "/dev/null/x"),
        };
        let said = text(&ended.output().unwrap());
        let expected = if name == "LAB_LOG" { " DEBUG " } else { &name };
        assert!(said.contains(expected), "{name}: {said}");
    }
}

/// It reads all variables that tests read.
#[test]
fn takes_variables() {
    lab_test!(|| {
        let cluster = Cluster::new(ClusterOptions::new(1), |setup| {
            let ServerSetup { peers, me, persister, tuning, .. } = setup;
            let options = rsm::Options { peers, me, persister, max_raft_state: None, tuning };
            let server = versioned::KvServer::start(options).unwrap();
            vec![hosted(server.services(), move || server.kill())]
        });
        cluster.begin("Test: one client");
        let clerk = |_: &_, servers| versioned::Clerk::new(servers).unwrap();
        GenericTest::new("compat").run(&KvHarness::new(cluster, clerk, false));
    });
}

/// `exit 2 lab sweep --lab 9`: the command ends with this code.
#[test]
fn exit_codes() {
    for line in lines("exit") {
        let (code, command) = line.split_once(' ').unwrap();
        let mut words = command.split(' ');
        let name = words.next().unwrap();
        // The frozen lists name their files by the paths that they had then.
        let words = words.map(|word| match word.strip_prefix("compat/") {
            Some(path) => unpacked().join(path),
            None => word.into(),
        });
        let ended = Command::new(program(name)).current_dir(root()).args(words).output();
        let ended = ended.unwrap();
        let expected = Some(code.parse().unwrap());
        assert_eq!(ended.status.code(), expected, "{command}: {}", text(&ended));
    }
}

/// `kvd local` needs no options and no checkout.
#[cfg(unix)]
#[test]
fn one_command_starts_three_servers() {
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::process::CommandExt as _;
    let (ports, folder) = (Ports::reserve(3), Folder::new("compat-local"));
    let port = ports[0].port();
    let mut local = Command::new(program("kvd"));
    local.args(["local", "--port", &port.to_string()]).arg(folder.join("new")).process_group(0);
    let mut local = local.stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(local.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("Three servers run at "), "{line}");
    let kv = |arguments: &[&str]| {
        let servers = format!("127.0.0.1:{},127.0.0.1:{port}", port + 1);
        succeeds(Command::new(program("kv")).args(["--servers", &servers]).args(arguments))
    };
    kv(&["put", "greeting", "hello"]);
    assert_eq!(kv(&["get", "greeting"]), "hello\n");
    // As Ctrl-C does, this reaches all processes of the group.
    succeeds(&mut rig::kill("INT", format!("-{}", local.id())));
    assert!(local.wait().unwrap().success());
}
