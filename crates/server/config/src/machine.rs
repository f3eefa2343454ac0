//! Memory figures from the system: the amount available to this process, and the amount in use.

use std::fs;
use std::path::Path;

/// Bytes that the machine has, or that the container of this process may use if that is less.
/// `None` where the system does not tell.
pub fn available() -> Option<u64> {
    let total = kib_line(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")?;
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    Some(total.min(group_limit(Path::new("/sys/fs/cgroup"), &groups).unwrap_or(u64::MAX)))
}

/// Bytes that this process has in memory, those of files included.
pub fn resident() -> Option<u64> {
    kib_line(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Forbids huge pages to this process, or allows them again. Returns whether that is a change.
#[cfg(target_os = "linux")]
pub fn use_small_pages(only: bool) -> bool {
    let before = rustix::thread::transparent_huge_pages_are_disabled();
    let set = rustix::thread::disable_transparent_huge_pages(only);
    let set = set.inspect_err(|error| tracing::debug!(%error, "the size of pages stays"));
    set.is_ok() && before == Ok(!only)
}

#[cfg(not(target_os = "linux"))]
pub fn use_small_pages(_only: bool) -> bool {
    false
}

/// The number in a line such as `MemTotal:  1024 kB`, in bytes.
fn kib_line(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The lowest limit among the control groups that the process is in, `groups` being what
/// `/proc/self/cgroup` says. Version 2 has one tree (`0::/path`), version 1 one for memory
/// (`9:memory:/path`); both may be there at once. In a container the path may be that of the host,
/// and what lies in the tree's root is then the container's own group.
fn group_limit(root: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        let (tree, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let path = Path::new(path.trim_start_matches('/'));
        let limit = |group: &Path| fs::read_to_string(tree.join(group).join(file)).ok();
        // `max` stands for none.
        path.ancestors().filter_map(|group| limit(group)?.trim().parse::<u64>().ok()).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_tells() {
        let available = available().expect("Linux");
        let in_use = resident().expect("Linux");
        assert!(0 < in_use && in_use < available, "{in_use} of {available}");
    }

    #[test]
    fn the_lowest_limit_of_all_groups_counts() {
        let root = tempfile::tempdir().expect("a folder");
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
            fs::write(path, text).expect("a file");
        };
        let limit = |groups| group_limit(root.path(), groups);
        write("pods/memory.max", "1000\n");
        write("pods/a/memory.max", "max\n");
        write("memory/memory.limit_in_bytes", "700\n");
        assert_eq!(limit("0::/pods/a\n"), Some(1000), "version 2, of the group above");
        assert_eq!(limit("0::/\n"), None);
        let first_version = "5:cpu,cpuacct:/docker/x\n4:memory:/docker/x\n0::/pods/a\n";
        assert_eq!(limit(first_version), Some(700), "version 1, in a container");
    }
}
