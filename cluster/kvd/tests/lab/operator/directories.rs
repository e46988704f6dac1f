//! Data directories that are mounted over, unmounted, deleted or cleaned up under running servers.

use std::path::Path;
use std::time::Duration;

use labrt::files::{self, Folder as _, SimFolder};
use labrt::sim::breach;
use labrt::{Node, random_range};

use super::plan::Removal;
use super::program::DATA;
use super::world::World;

/// How long a server may keep running after its directory has disappeared from its path. The task
/// that checks this may first have to wait for servers that do not answer.
const EXIT_LIMIT: Duration = Duration::from_secs(3);

/// A server writes a deleted `identity.json` again within this time.
const IDENTITY_SAVED: Duration = Duration::from_secs(2);

const RULE: &str = "a displaced server exits";

/// The names and contents of the files.
fn contents(dir: &SimFolder) -> Vec<(String, Option<Vec<u8>>)> {
    let names = dir.list().expect("no fault is planned");
    names.into_iter().map(|name| (name.clone(), dir.read(&name))).collect()
}

impl World {
    /// Gives a machine another data directory, and returns the previous one. Afterwards the server
    /// is stopped, and its directory counts as wrong. In a rough step, the operator swaps the
    /// directory under the running server, which must then exit by itself.
    pub fn exchange(&mut self, at: usize, dir: SimFolder) -> SimFolder {
        let running = if self.is_rough { self.holder_of_directory(at) } else { None };
        match running {
            Some(node) => {
                let before = contents(&dir);
                dir.mount(&node, DATA);
                self.await_exit(at, &node);
                if contents(&dir) != before {
                    let name = &self.machines[at].name;
                    breach(RULE, &format!("{name} has changed a volume that it never opened"));
                }
            }
            None => self.stop(at),
        }
        self.machines[at].correct_since = None;
        std::mem::replace(&mut self.machines[at].dir, dir)
    }

    /// Takes a directory away from a running server, and repairs the damage after `lasts`.
    pub fn remove_directory(&mut self, at: usize, removal: Removal, lasts: Duration) {
        let members = self.members();
        let affected = match removal {
            Removal::Unmounted => members,
            _ if members.len() > 2 => vec![at],
            _ => return,
        };
        self.settle();
        self.pass(Duration::from_millis(random_range(0..500)));
        for at in affected {
            let node = self.holder_of_directory(at).expect("the server is ready");
            match removal {
                Removal::Unmounted => SimFolder::new().mount(&node, DATA),
                Removal::Deleted | Removal::Emptied => self.machines[at].dir.delete_files(),
            }
            if removal == Removal::Deleted {
                files::unmount(&node, Path::new(DATA));
            }
            let since = self.machines[at].correct_since;
            let code = self.await_exit(at, &node);
            if code != Some(2) {
                let name = &self.machines[at].name;
                breach(
                    RULE,
                    &format!("{name} lost its data, but exited with code {code:?} instead of 2"),
                );
            }
            self.machines[at].correct_since = since.filter(|_| removal == Removal::Unmounted);
        }
        self.pass(lasts);
        match removal {
            Removal::Unmounted => self.undo_mistake(),
            Removal::Deleted | Removal::Emptied => self.empty_the_disk(at),
        }
    }

    /// Deletes every file of the running servers except the newest log file. Once the servers are
    /// ready again, they must survive a power cut.
    pub fn clean_up(&mut self) {
        self.settle();
        for at in self.members() {
            let dir = self.machines[at].dir.clone();
            let mut names = dir.list().expect("no fault is planned");
            let newest = names.iter().rfind(|name| name.starts_with("log-")).cloned();
            names.retain(|name| Some(name) != newest.as_ref() && !name.ends_with("tmp"));
            for name in names {
                let _ = dir.remove(&name); // the server may have been quicker
            }
        }
        self.pass(IDENTITY_SAVED);
        self.settle();
        self.power_cut();
    }

    /// Waits until the faults are over. Returns the process that then has the machine's directory
    /// open. A server that is still searching for its members has not opened it yet.
    fn holder_of_directory(&mut self, at: usize) -> Option<Node> {
        self.await_end_of_faults();
        let machine = &self.machines[at];
        let running = machine.running.as_ref().filter(|_| machine.dir.lock("lock").is_err())?;
        Some(running.job.node.clone())
    }

    /// Waits for the exit of a server whose directory was displaced, and keeps it from restarting.
    /// Returns its exit code.
    fn await_exit(&mut self, at: usize, node: &Node) -> Option<u8> {
        self.machines[at].correct_since = None;
        let deadline = labrt::now() + EXIT_LIMIT;
        while self.machines[at].running.as_ref().is_some_and(|it| it.job.node.id() == node.id()) {
            if labrt::now() > deadline {
                let name = &self.machines[at].name;
                breach(
                    RULE,
                    &format!("{name} keeps running although {DATA} is no longer its directory"),
                );
            }
            self.pass(Duration::from_millis(50));
        }
        self.machines[at].starts_at = None;
        self.machines[at].exit.as_ref().map(|exit| exit.code)
    }
}
