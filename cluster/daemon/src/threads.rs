//! Estimates how many clients this process can serve within the system's limit for threads.
//!
//! systemd (`TasksMax`) and container runtimes limit the tasks of a control group, and `ulimit -u`
//! limits those of a user. Other processes may count towards the same limit, so it can still be
//! reached. [`wire`] then disconnects some clients.

use std::path::Path;

use rustix::process::{Resource, getrlimit, getuid};

const THREADS_PER_CLIENT: usize = 2;

/// The threads of Raft, of the connections to a few peers, and of the monitoring port.
const OWN_THREADS: usize = 32;

/// The lowest limit for the threads of this process. `None` if there is none, or it is unknown.
pub(crate) fn limit() -> Option<usize> {
    // The limit for a user does not apply to root.
    let of_user = getrlimit(Resource::Nproc).current.filter(|_| !getuid().is_root());
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_groups = limit_of_groups(&groups, Path::new("/sys/fs/cgroup"));
    of_user.and_then(|limit| usize::try_from(limit).ok()).into_iter().chain(of_groups).min()
}

/// The lowest `pids.max` of the process's control group and its parents. `groups` is the text of
/// `/proc/self/cgroup`, and `root` is where the groups are mounted.
fn limit_of_groups(groups: &str, root: &Path) -> Option<usize> {
    let limit_of = |line: &str| {
        let (controller, group) = line.split_once(':')?.1.split_once(":/")?;
        // Version 2 has a single hierarchy, whose controller has no name.
        let root = root.join(Some(controller).filter(|it| ["", "pids"].contains(it))?);
        let read = |group: &Path| std::fs::read_to_string(root.join(group).join("pids.max")).ok();
        Path::new(group).ancestors().filter_map(|group| read(group)?.trim().parse().ok()).min()
    };
    groups.lines().filter_map(limit_of).min()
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
        assert_eq!([4915, 100, 0].map(clients_within), [1827, 21, 1]);
    }
}
