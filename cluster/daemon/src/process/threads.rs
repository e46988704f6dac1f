//! Estimates how many clients this process can serve within the system's limit for threads.
//!
//! systemd (`TasksMax`) and container runtimes limit the tasks of a control group, and `ulimit -u`
//! limits those of a user. Other processes may count towards the same limit, so it can still be
//! reached. [`wire`] then disconnects some clients.

use std::path::Path;

use rustix::process::{Resource, getrlimit, getuid};

/// One thread reads from a client's connection, and one writes to it.
const THREADS_PER_CLIENT: usize = 2;

/// The threads of Raft, of the connections to a few peers, and of the monitoring port.
const OWN_THREADS: usize = 32;

/// The lowest limit for the threads of this process. `None` if there is none, or it is unknown.
pub(crate) fn limit() -> Option<usize> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group_limit = limit_of_groups(&groups, Path::new("/sys/fs/cgroup"));
    [limit_of_user(), group_limit].into_iter().flatten().min()
}

/// The value of `ulimit -u`, which does not apply to root.
fn limit_of_user() -> Option<usize> {
    if getuid().is_root() {
        return None;
    }
    usize::try_from(getrlimit(Resource::Nproc).current?).ok()
}

/// The lowest `pids.max` of the process's control group and its parents. `groups` is the text of
/// `/proc/self/cgroup`, and `root` is where the groups are mounted.
fn limit_of_groups(groups: &str, root: &Path) -> Option<usize> {
    groups.lines().filter_map(|line| limit_in_hierarchy(line, root)).min()
}

/// [`limit_of_groups`] for one line, such as `2:pids:/docker/1`.
fn limit_in_hierarchy(line: &str, root: &Path) -> Option<usize> {
    let (_hierarchy_id, rest) = line.split_once(':')?;
    let (controller, group) = rest.split_once(":/")?;
    // Version 2 has a single hierarchy, whose controller has no name.
    if !matches!(controller, "" | "pids") {
        return None;
    }

    let hierarchy = root.join(controller);
    Path::new(group).ancestors().filter_map(|group| read_limit(&hierarchy.join(group))).min()
}

/// The limit of the group in `dir`. `None` if its file is missing or says `max`.
fn read_limit(dir: &Path) -> Option<usize> {
    std::fs::read_to_string(dir.join("pids.max")).ok()?.trim().parse().ok()
}

/// The number of clients that `threads` allow, at least 1. A quarter of the threads is kept for
/// request handlers and for connections that are being opened.
pub(crate) fn clients_within(threads: usize) -> usize {
    ((threads - threads / 4).saturating_sub(OWN_THREADS) / THREADS_PER_CLIENT).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let root = rig::Folder::new("cgroups");
        for (group, limit) in
            [("a", "4915\n"), ("a/b", "max\n"), ("a/b/c", "9000\n"), ("pids", "70")]
        {
            std::fs::create_dir_all(root.join(group)).unwrap();
            std::fs::write(root.join(group).join("pids.max"), limit).unwrap();
        }
        assert_eq!(limit_of_groups("0::/a/b/c\n", &root), Some(4915));
        assert_eq!(limit_of_groups("3:cpu:/a\n2:pids:/docker/1\n", &root), Some(70));
        assert_eq!(limit_of_groups("0::/\n", &root), None);
    }

    /// 4915 is a common default of systemd's `TasksMax`.
    #[test]
    fn threads_are_reserved_but_one_client_always_fits() {
        assert_eq!([4915, 100, 0].map(clients_within), [1827, 21, 1]);
    }
}
