//! Data directories that are mounted over, unmounted, deleted or cleaned up under running servers.
//!
//! Such a server is *displaced*, and must exit without touching what is now at its path. A machine
//! is named by its `index` in [`World::machines`], and [`breach`] fails the run. Setting a
//! machine's `correct_since` to `None` marks its directory as wrong, which permits its server to
//! exit.

use std::path::Path;
use std::time::Duration;

use labrt::files::{self, Folder as _, SimFolder};
use labrt::sim::breach;
use labrt::{Node, random_range};

use super::machines::EXIT_MISMATCH;
use super::plan::Removal;
use super::program::DATA;
use super::world::World;

/// How long a server may keep running after its directory has disappeared from its path. The task
/// that checks this may first have to wait for servers that do not answer.
const EXIT_LIMIT: Duration = Duration::from_secs(3);

/// A server writes a deleted `identity.json` again within this time.
const IDENTITY_SAVED: Duration = Duration::from_secs(2);

/// The name of the rule that this file checks, as a failure's report shows it.
const RULE: &str = "a displaced server exits";

/// The names and contents of the files.
fn contents(dir: &SimFolder) -> Vec<(String, Option<Vec<u8>>)> {
    let names = dir.list().expect("no fault is planned");
    names.into_iter().map(|name| (name.clone(), dir.read(&name))).collect()
}

/// Imitates a cleanup job, which spares only the newest log file and files that are being written.
fn delete_old_files(dir: &SimFolder) {
    let names = dir.list().expect("no fault is planned");
    let newest_log = names.iter().rfind(|name| name.starts_with("log-"));
    for name in &names {
        if Some(name) != newest_log && !name.ends_with("tmp") {
            let _ = dir.remove(name); // the server may have been quicker
        }
    }
}

impl World {
    /// Gives a machine another data directory, and returns the previous one. Afterwards the server
    /// is stopped, and its directory counts as wrong. In a rough step, the operator swaps the
    /// directory under the running server, which must then exit by itself.
    pub fn swap_directory(&mut self, index: usize, dir: SimFolder) -> SimFolder {
        let running = if self.is_rough { self.holder_of_directory(index) } else { None };
        match running {
            Some(node) => self.mount_under_running_server(index, &node, &dir),
            None => self.stop(index),
        }

        self.machines[index].correct_since = None;
        std::mem::replace(&mut self.machines[index].dir, dir)
    }

    /// Mounts `volume` over the directory of the process `node`, which must exit and not touch it.
    fn mount_under_running_server(&mut self, index: usize, node: &Node, volume: &SimFolder) {
        let before = contents(volume);
        volume.mount(node, DATA);
        self.await_exit(index, node);
        if contents(volume) != before {
            let name = &self.machines[index].name;
            breach(RULE, &format!("{name} has changed a volume that it never opened"));
        }
    }

    /// Takes a directory away from a running server, and repairs the damage after `lasts`.
    pub fn remove_directory(&mut self, index: usize, removal: Removal, lasts: Duration) {
        let members = self.members();
        let affected = match removal {
            Removal::Unmounted => members,
            // Only a cluster of three or more can lose a server's data and keep its majority.
            _ if members.len() > 2 => vec![index],
            _ => return,
        };
        self.settle();
        self.pass_time(Duration::from_millis(random_range(0..500)));

        for index in affected {
            self.displace(index, removal);
        }

        self.pass_time(lasts);
        match removal {
            Removal::Unmounted => self.undo_mistake(),
            Removal::Deleted | Removal::Emptied => self.empty_the_disk(index),
        }
    }

    /// Takes the directory from one server, which must exit in a way that prevents its restart.
    fn displace(&mut self, index: usize, removal: Removal) {
        let node = self.holder_of_directory(index).expect("the server is ready");
        match removal {
            Removal::Unmounted => SimFolder::new().mount(&node, DATA),
            Removal::Deleted | Removal::Emptied => self.machines[index].dir.delete_files(),
        }
        if removal == Removal::Deleted {
            files::unmount(&node, Path::new(DATA));
        }

        // Waiting for the exit marks the directory as wrong, which may have to be undone below.
        let since = self.machines[index].correct_since;
        let code = self.await_exit(index, &node);
        if code != Some(EXIT_MISMATCH) {
            let name = &self.machines[index].name;
            let detail =
                format!("{name} lost its data, but exited with code {code:?} instead of 2");
            breach(RULE, &detail);
        }

        // An unmounted volume still has the server's data.
        self.machines[index].correct_since =
            if removal == Removal::Unmounted { since } else { None };
    }

    /// Deletes every file of the running servers except the newest log file. Once the servers are
    /// ready again, they must survive a power cut.
    pub fn clean_up(&mut self) {
        self.settle();
        for index in self.members() {
            delete_old_files(&self.machines[index].dir);
        }

        self.pass_time(IDENTITY_SAVED);
        self.settle();
        self.power_cut();
    }

    /// Waits until the faults are over. Returns the process that then has the machine's directory
    /// open. A server that is still searching for its members has not opened it yet.
    fn holder_of_directory(&mut self, index: usize) -> Option<Node> {
        self.await_end_of_faults();
        let machine = &self.machines[index];
        let running = machine.running.as_ref()?;
        let is_locked = machine.dir.lock("lock").is_err();
        is_locked.then(|| running.job.node.clone())
    }

    /// Waits for the exit of a server whose directory was displaced, and keeps it from restarting.
    /// Returns its exit code.
    fn await_exit(&mut self, index: usize, node: &Node) -> Option<u8> {
        self.machines[index].correct_since = None;
        let deadline = labrt::now() + EXIT_LIMIT;
        while self.machines[index].running_node().map(Node::id) == Some(node.id()) {
            if labrt::now() > deadline {
                let name = &self.machines[index].name;
                let detail =
                    format!("{name} keeps running although {DATA} is no longer its directory");
                breach(RULE, &detail);
            }
            self.pass_time(Duration::from_millis(50));
        }

        self.machines[index].starts_at = None;
        self.machines[index].exit_code()
    }
}
