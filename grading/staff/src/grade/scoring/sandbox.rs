//! Starts the processes that run the code of a submission.
//!
//! A command has three layers, as in `bwrap … -- prlimit … -- test`. The first cuts off the network
//! and makes all files read-only, and the second limits resources. A layer that does not work on
//! this machine is left out, and [`Sandbox::weaknesses`] then says what is unprotected.
//! docs/teaching/grading.md lists the tools and what they protect from.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, bail};
use clap::ValueEnum;
use lab::binaries::Test;
use serde::Deserialize;

use super::users::new_user;

/// The exit code by which a probe shows that it has run. A failing wrapper is unlikely to use it.
pub const PROBE_EXIT_CODE: i32 = 7;
/// The maximum size of a file, for a process that may write at all.
const MAX_WRITTEN_BYTES: u64 = 256 << 20;

/// How test processes are isolated from the rest of the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Kind {
    /// bubblewrap, for users without special rights
    Bwrap,
    /// namespaces made by util-linux
    Unshare,
    /// limits only
    None,
}

/// The limits of one run.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    pub cpu_s: u64,
    /// Wall-clock seconds without a message from the process. This is much longer than `cpu_s`, so
    /// that a busy machine does not fail a run.
    pub silent_s: u64,
    /// The maximum address space, in MB.
    pub memory_mb: u64,
    /// The maximum size of its output.
    pub output_mb: u64,
    pub processes: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { cpu_s: 60, silent_s: 600, memory_mb: 4096, output_mb: 16, processes: 256 }
    }
}

/// Runs a command with every mount read-only, except for the directory `$1`. `$2` has the options
/// with which `setpriv` switches the user, and the command follows. `$1` and `$2` may be empty.
///
/// The shell does not `exec` the test, because the first process of a PID namespace ignores signals
/// such as an abort. It prints nothing of its own.
const READ_ONLY_SCRIPT: &str = r#"
writable=$1 user=$2; shift 2
exec 3>&2 2>/dev/null
[ -z "$writable" ] || mount --bind "$writable" "$writable" || exit 126
while read -r _ _ _ _ at how _; do
    case $at:$how in
    "$writable":* | *:ro | *:ro,*) ;;
    *) mount -o "remount,bind,ro,${how#rw,}" "$at" ;;
    esac
done </proc/self/mountinfo
(
    exec 2>&3 3>&-
    exec setpriv --no-new-privs --bounding-set=-all --inh-caps=-all $user -- "$@"
)
exit $?
"#;

/// The sandbox that this machine allows.
#[derive(Clone, Debug)]
pub struct Sandbox {
    kind: Kind,
    /// Whether each process runs as a user of its own, which only root can arrange.
    switches_user: bool,
    has_prlimit: bool,
    /// Variables that its processes get.
    pub variables: Vec<(&'static str, String)>,
}

impl Sandbox {
    /// The strongest one that works here, or the `wanted` one.
    pub fn find(wanted: Option<Kind>) -> Result<Sandbox> {
        let root = is_root();
        let version = Command::new("prlimit").arg("--version").stdin(Stdio::null()).output();
        let has_prlimit = version.is_ok_and(|output| output.status.success());

        // Under bwrap, root would stay root, to whom the process limit does not apply.
        let order: &[Kind] = match (wanted, root) {
            (Some(kind), _) => &[kind],
            (None, true) => &[Kind::Unshare, Kind::None],
            (None, false) => &[Kind::Bwrap, Kind::Unshare, Kind::None],
        };
        // In some containers, root may not become another user.
        let user_choices = if root && new_user() > 0 { &[true, false][..] } else { &[false] };
        for &kind in order {
            for &switches_user in user_choices {
                let sandbox = Sandbox { kind, switches_user, has_prlimit, variables: Vec::new() };
                if sandbox.works() {
                    return Ok(sandbox);
                }
            }
        }

        let memory = Limits::default().memory_mb;
        let ulimit = format!("check that `ulimit -v` allows {memory} MB");
        match wanted.and_then(|kind| kind.to_possible_value()) {
            Some(kind) => bail!(
                "--sandbox {} does not work on this machine: leave out the option, or {ulimit}",
                kind.get_name()
            ),
            None => bail!("cannot start a process with resource limits on this machine: {ulimit}"),
        }
    }

    /// For a command that runs nothing, on a machine where no sandbox works.
    pub fn unused() -> Sandbox {
        Sandbox {
            kind: Kind::None,
            switches_user: false,
            has_prlimit: false,
            variables: Vec::new(),
        }
    }

    /// Whether a process starts, can start another one, reports its end, and cannot write.
    fn works(&self) -> bool {
        let mut script = format!("(exit {PROBE_EXIT_CODE}); exit $?");
        if self.kind != Kind::None {
            script.insert_str(0, "[ ! -w /tmp ] || exit; ");
        }
        let code = self.exit_code(Path::new("/bin/sh"), &["-c", &script], Path::new("/"));
        code == Some(PROBE_EXIT_CODE)
    }

    /// Runs `program` in `folder` under the default limits. `None` if it does not exit by itself.
    pub fn exit_code(&self, program: &Path, arguments: &[&str], folder: &Path) -> Option<i32> {
        let mut command = self.command(program, arguments, folder, None, &Limits::default());
        let run = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
        run.ok()?.code()
    }

    /// The protections that this machine lacks.
    pub fn weaknesses(&self) -> Vec<&'static str> {
        let mut weaknesses = Vec::new();
        if self.kind == Kind::None {
            weaknesses.push(
                "neither bwrap nor unshare works here: submissions can reach the network, write \
                 where this user may, and leave processes behind",
            );
            if !self.switches_user {
                weaknesses.push("submissions can start as many processes as this user may");
            }
        }
        if !self.has_prlimit {
            weaknesses.push("there is no prlimit: memory, files and processes have no limits");
        }
        weaknesses
    }

    /// The command that runs a test. It may write to `writable`.
    pub fn test_command(&self, test: &Test, writable: Option<&Path>, limits: &Limits) -> Command {
        let arguments = ["--exact", &test.path, "--nocapture", "--test-threads=1"];
        self.command(&test.binary, &arguments, &test.folder, writable, limits)
    }

    /// The command that runs `program` in `folder`. Its environment has only a search path.
    fn command(
        &self,
        program: &Path,
        arguments: &[&str],
        folder: &Path,
        writable: Option<&Path>,
        limits: &Limits,
    ) -> Command {
        let mut words = self.isolation_prefix(folder, writable);
        if self.has_prlimit {
            let max_file_bytes = if writable.is_some() { MAX_WRITTEN_BYTES } else { 0 };
            words.extend(self.prlimit_prefix(limits, max_file_bytes));
        }
        words.push(program.display().to_string());

        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(arguments).current_dir(folder).env_clear();
        command.env("PATH", "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin");
        command.envs(self.variables.iter().map(|(name, value)| (*name, value)));
        command.process_group(0);
        if self.kind == Kind::None && self.switches_user {
            let user = new_user();
            command.uid(user).gid(user);
        }
        command
    }

    /// The words that run the rest of a command line in namespaces of its own.
    fn isolation_prefix(&self, folder: &Path, writable: Option<&Path>) -> Vec<String> {
        let mut words: Vec<String> = Vec::new();
        let mut add = |more: &[&str]| words.extend(more.iter().map(|word| (*word).to_owned()));
        let writable_text = writable.map(|path| path.display().to_string()).unwrap_or_default();

        match self.kind {
            Kind::Bwrap => {
                add(&["bwrap", "--die-with-parent", "--unshare-all", "--new-session"]);
                add(&["--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc"]);
                if writable.is_some() {
                    add(&["--bind", &writable_text, &writable_text]);
                }
                add(&["--chdir", &folder.display().to_string(), "--"]);
            }
            Kind::Unshare => {
                add(&["unshare", "--mount", "--net", "--ipc", "--uts", "--pid", "--fork"]);
                add(&["--kill-child", "--mount-proc"]);
                let user = if self.switches_user {
                    let user = new_user();
                    format!("--reuid={user} --regid={user} --clear-groups")
                } else {
                    add(&["--user", "--map-root-user"]);
                    String::new()
                };
                add(&["--", "/bin/sh", "-c", READ_ONLY_SCRIPT, "sh", &writable_text, &user]);
            }
            Kind::None => {}
        }
        words
    }

    /// The words that run the rest of a command line under resource limits.
    fn prlimit_prefix(&self, limits: &Limits, max_file_bytes: u64) -> Vec<String> {
        let mut words = vec![
            "prlimit".to_owned(),
            "--core=0".to_owned(),
            "--nofile=256".to_owned(),
            format!("--as={}", limits.memory_mb << 20),
            format!("--cpu={}", limits.cpu_s),
            format!("--fsize={max_file_bytes}"),
        ];
        // Without its own namespace or user, the process limit would count all of the user's
        // processes.
        if self.kind != Kind::None || self.switches_user {
            words.push(format!("--nproc={}", limits.processes));
        }
        words.push("--".to_owned());
        words
    }
}

fn is_root() -> bool {
    // `/proc/self` belongs to the effective user.
    std::fs::metadata("/proc/self").is_ok_and(|data| data.uid() == 0)
}
