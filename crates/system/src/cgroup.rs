//! The memory that the process may use: the machine's, or less by its control group (cgroup v1 or v2).

use std::fs::read_to_string;
use std::io;
use std::path::Path;

use rustix::io::Errno;

/// Version 1 reports no limit as a number close to `i64::MAX`.
const UNLIMITED_BYTES_MIN: u64 = 1 << 60;
/// The physical memory that is assumed on a system without `/proc/meminfo`.
const ASSUMED_PHYSICAL_BYTES: u64 = 8 << 30;

/// Returns the lowest of the physical memory and the memory limits of this process's cgroup and its ancestors, in
/// bytes. Each call reads them again.
///
/// # Errors
/// If the process is out of file descriptors or memory. A limit that cannot be read then must not count as lifted.
pub fn memory_limit() -> io::Result<u64> {
    let physical = physical_bytes(&read(Path::new("/proc/meminfo"))?);
    let physical = physical.unwrap_or(ASSUMED_PHYSICAL_BYTES);
    let memberships = read(Path::new("/proc/self/cgroup"))?;
    let limit = lowest_limit(Path::new("/sys/fs/cgroup"), &memberships)?;
    Ok(limit.map_or(physical, |limit| limit.min(physical)))
}

fn physical_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    Some(kib << 10)
}

fn lowest_limit(mount: &Path, memberships: &str) -> io::Result<Option<u64>> {
    let mut limits = Vec::new();
    for membership in memberships.lines() {
        // A line has the form `id:controllers:path`. Version 2 lists no controllers.
        let mut fields = membership.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (root, files): (_, &[&str]) = if controllers.is_empty() {
            (mount.to_owned(), &["memory.max", "memory.high"])
        } else if controllers.split(',').any(|name| name == "memory") {
            (mount.join("memory"), &["memory.limit_in_bytes"])
        } else {
            continue;
        };

        // A container may see its own group at the root, although the path is the host's.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            for file in files {
                let text = read(&root.join(group).join(file))?;
                limits.extend(text.trim().parse::<u64>().ok());
            }
        }
    }

    limits.retain(|bytes| (1..UNLIMITED_BYTES_MIN).contains(bytes));
    Ok(limits.into_iter().min())
}

/// Returns an empty text for a file that is missing or forbidden.
fn read(path: &Path) -> io::Result<String> {
    read_to_string(path).or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
        _ => Ok(String::new()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        }
        lowest_limit(mount.path(), memberships).unwrap()
    }

    #[test]
    fn the_lower_of_memory_high_and_memory_max_applies() {
        for (high, expected) in [("max", 500), ("300", 300), ("700", 500)] {
            let files = [("a/memory.max", "500"), ("a/memory.high", high)];
            assert_eq!(limit("0::/a\n", &files), Some(expected));
        }
    }

    #[test]
    fn there_is_always_a_limit() {
        let meminfo = "MemTotal:        2048 kB\nMemFree:  1024 kB\n";
        assert_eq!(physical_bytes(meminfo), Some(2 << 20));
        assert!((1..UNLIMITED_BYTES_MIN).contains(&memory_limit().unwrap()));
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_applies() {
        let files = [
            ("a/b/memory.max", "max"),
            ("a/memory.max", "500"),
            ("memory.max", "900"),
        ];
        assert_eq!(limit("0::/a/b\n", &files), Some(500));
        assert_eq!(limit("0::/\n", &files), Some(900));
        assert_eq!(limit("0::/a/b\n", &files[..1]), None);
    }

    #[test]
    fn version_one_is_read_at_the_root_of_a_container() {
        let memberships = "5:cpu:/\n4:memory:/docker/1\n0::/\n";
        let file = "memory/memory.limit_in_bytes";
        assert_eq!(limit(memberships, &[(file, "700")]), Some(700));
        assert_eq!(limit(memberships, &[(file, "9223372036854771712")]), None);
    }
}
