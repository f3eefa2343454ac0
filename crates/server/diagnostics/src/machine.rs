//! The hardware of the machine and the settings of its kernel, under TiKV's names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use config::Cores;
use proto::diagnosticspb::ServerInfoItem;

use crate::item::{item, read, space, values};

const CPUS: &str = "/sys/devices/system/cpu";

/// Bits of an interface's flags.
const INTERFACE_FLAGS: [(&str, u64); 5] = [
    ("is-up", 0x1),
    ("is-broadcast", 0x2),
    ("is-multicast", 0x1000),
    ("is-loopback", 0x8),
    ("is-point-to-point", 0x10),
];

pub(crate) fn hardware(data_dir: &Path) -> Vec<ServerInfoItem> {
    let capacity = config::machine::available().map(|bytes| ("capacity", bytes.to_string()));
    let mut items = vec![processor(), item("memory", "memory", capacity)];
    items.extend(disks(data_dir));
    items.extend(interfaces());
    items
}

pub(crate) fn system() -> Vec<ServerInfoItem> {
    let mut settings = Vec::new();
    kernel_settings(Path::new("/proc/sys"), "", &mut settings);
    let huge_pages = read("/sys/kernel/mm/transparent_hugepage/enabled");
    let huge_pages =
        (!huge_pages.is_empty()).then_some(("transparent_hugepage_enabled", huge_pages));
    vec![item("system", "sysctl", settings), item("system", "kernel", huge_pages)]
}

/// The entries of a folder by name; none if it cannot be read.
fn entries(folder: impl AsRef<Path>) -> BTreeMap<String, PathBuf> {
    base::may_wait();
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|it| (it.file_name().to_string_lossy().into_owned(), it.path())).collect()
}

/// Leaves out the files that only root may read: some hold keys, and some act when they are read.
fn kernel_settings(folder: &Path, prefix: &str, found: &mut Vec<(String, String)>) {
    base::may_wait();
    for (name, path) in entries(folder) {
        match path.symlink_metadata() {
            Ok(it) if it.is_dir() => kernel_settings(&path, &format!("{prefix}{name}."), found),
            Ok(it) if it.permissions().mode() & 0o004 != 0 => {
                found.push((format!("{prefix}{name}"), read(path)));
            }
            Ok(_) | Err(_) => {}
        }
    }
}

fn processor() -> ServerInfoItem {
    let info = read("/proc/cpuinfo");
    // In Go's words.
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let logical = Cores::of_machine().count();
    let cores = entries(CPUS).into_values().map(|cpu| read(cpu.join("topology/thread_siblings")));
    let physical = cores.filter(|threads| !threads.is_empty()).collect::<BTreeSet<_>>().len();
    let mut pairs = vec![
        ("cpu-arch".to_owned(), arch.to_owned()),
        ("cpu-logical-cores".to_owned(), logical.to_string()),
        (
            "cpu-physical-cores".to_owned(),
            if physical > 0 { physical } else { logical }.to_string(),
        ),
    ];
    let mhz = values(&info, "cpu MHz").find_map(|mhz| mhz.parse::<f64>().ok());
    pairs.extend(mhz.map(|mhz| ("cpu-frequency".to_owned(), format!("{mhz:.0}MHz"))));
    let vendor = values(&info, "vendor_id").next();
    pairs.extend(vendor.map(|vendor| ("cpu-vendor-id".to_owned(), vendor.to_owned())));
    for cache in entries(format!("{CPUS}/cpu0/cache")).into_values() {
        let of = |name| read(cache.join(name));
        let kib = of("size").strip_suffix('K').and_then(|kib| kib.parse::<u64>().ok());
        let Some(kib) = kib.filter(|_| of("type") != "Instruction") else { continue };
        let level = of("level");
        pairs.push((format!("l{level}-cache-size"), (kib << 10).to_string()));
        pairs.push((format!("l{level}-cache-line-size"), of("coherency_line_size")));
    }
    item("cpu", "cpu", pairs)
}

/// A line of `/proc/self/mounts`.
#[derive(Debug, PartialEq, Eq)]
struct Mount<'a> {
    device: &'a str,
    path: String,
    kind: &'a str,
}

/// The mounts of local devices, and the mount with the data. Others may be a server's that is gone,
/// and to ask them would hang.
fn mounts<'a>(table: &'a str, data_dir: &Path) -> Vec<Mount<'a>> {
    let mount = |line: &'a str| {
        let mut words = line.split(' ');
        let (device, path, kind) = (words.next()?, words.next()?, words.next()?);
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let path = escapes.iter().fold(path.to_owned(), |path, (from, to)| path.replace(from, to));
        Some(Mount { device, path, kind })
    };
    let all: Vec<_> = table.lines().filter_map(mount).collect();
    let above = all.iter().enumerate().filter(|(_, mount)| data_dir.starts_with(&mount.path));
    let of_data = above.max_by_key(|(_, mount)| mount.path.len()).map(|(at, _)| at);
    let is_told = |(at, mount): &(usize, Mount<'_>)| {
        mount.device.starts_with("/dev/") || Some(*at) == of_data
    };
    all.into_iter().enumerate().filter(is_told).map(|(_, mount)| mount).collect()
}

/// An item for each device: TiDB's rows could not tell two mounts of one device apart.
fn disks(data_dir: &Path) -> Vec<ServerInfoItem> {
    let table = read("/proc/self/mounts");
    let data_dir = data_dir.canonicalize().unwrap_or_default();
    let mut mounts = mounts(&table, &data_dir);
    mounts.sort_by_key(|it| (it.device, !data_dir.starts_with(&it.path), it.path.len()));
    mounts.dedup_by_key(|mount| mount.device);
    let disk = |Mount { device, path, kind }: Mount<'_>| {
        let size = rustix::fs::statvfs(&path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(size.f_frsize);
        let name = device.strip_prefix("/dev/").unwrap_or(device);
        // A partition has the queue of its disk.
        let turns =
            ["", "../"].map(|up| read(format!("/sys/class/block/{name}/{up}queue/rotational")));
        let medium = match turns.iter().find(|it| !it.is_empty()).map(String::as_str) {
            Some("0") => "SSD",
            Some(_) => "HDD",
            None => "Unknown",
        };
        let pairs = [("type", medium.to_owned()), ("fstype", kind.to_owned()), ("path", path)];
        let space = space(bytes(size.f_blocks), bytes(size.f_bavail));
        Some(item("disk", name, pairs.into_iter().chain(space)))
    };
    mounts.into_iter().filter_map(disk).collect()
}

fn interfaces() -> Vec<ServerInfoItem> {
    let addresses = if_addrs::get_if_addrs().unwrap_or_default();
    let interface = |(name, folder): (String, PathBuf)| {
        let of = |name| read(folder.join(name));
        let flags = u64::from_str_radix(of("flags").strip_prefix("0x")?, 16).ok()?;
        let mut pairs =
            vec![("mac", of("address")), ("flag", flags.to_string()), ("index", of("ifindex"))];
        pairs.extend(INTERFACE_FLAGS.map(|(key, bit)| (key, (flags & bit != 0).to_string())));
        let own = addresses.iter().filter(|address| address.name == name);
        pairs.extend(own.map(|address| ("ip", address.ip().to_string())));
        Some(item("net", &name, pairs))
    };
    entries("/sys/class/net").into_iter().filter_map(interface).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_devices_and_the_mount_with_the_data_are_asked() {
        let table = "overlay / overlay rw 0 0\n/dev/sda1 /boot ext4 rw 0 0\n\
                     server:/a /mnt/other nfs rw 0 0\nserver:/b /mnt/my\\040data nfs rw 0 0";
        let told = mounts(table, Path::new("/mnt/my data/pontoon"));
        let paths: Vec<_> = told.iter().map(|mount| &mount.path[..]).collect();
        assert_eq!(paths, ["/boot", "/mnt/my data"]);
    }

    #[test]
    fn kernel_settings_that_only_their_owner_may_read_are_left_out() {
        let root = tempfile::tempdir().expect("a folder can be made");
        fs::create_dir(root.path().join("net")).expect("it can be made");
        for (name, mode) in [("net/open", 0o644), ("net/key", 0o600)] {
            let path = root.path().join(name);
            fs::write(&path, "1\n").expect("it can be written");
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("it is ours");
        }
        let mut found = Vec::new();
        kernel_settings(root.path(), "", &mut found);
        assert_eq!(found, [("net.open".to_owned(), "1".to_owned())]);
    }
}
