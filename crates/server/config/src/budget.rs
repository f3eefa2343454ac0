//! How much memory a node may use, and how it is divided. Also the warnings about sizes that the
//! machine does not have.

use crate::{ByteSize, Config, Cores, MemoryLimit, StorageConfig, machine};

const MIB: u64 = 1 << 20;

/// The most that a node uses, in hundredths of what there is. The rest is for the system's own
/// cache of files, and for others.
const PERCENT_MAX: u8 = 75;

/// A larger write buffer makes fewer and larger files, but a restart after a crash longer.
const WRITE_BUFFER_MIB_MAX: u32 = 32;

/// So many write buffers are in memory while files are written.
const BUFFERS_HELD: u64 = 5;

/// The allocator keeps about 10 MiB for the threads of a core, which is to be a sixth of the limit
/// at most.
const BYTES_A_CORE: u64 = 64 * MIB;

/// So many of the machine's cores fit into the limit.
fn cores(of_machine: Cores, limit: u64) -> Cores {
    let fitting = usize::try_from(limit / BYTES_A_CORE).ok().and_then(Cores::new);
    fitting.map_or(of_machine, |fitting| fitting.min(of_machine))
}

/// Bytes that a node may use where the machine or the container has `available`.
pub fn limit(given: MemoryLimit, available: u64) -> u64 {
    let most = wanted(MemoryLimit::Percent(PERCENT_MAX), available);
    // Whole MiB, as people read it in `/config`.
    wanted(given, available).min(most).max(MemoryLimit::BYTES_MIN) / MIB * MIB
}

fn wanted(given: MemoryLimit, available: u64) -> u64 {
    match given {
        MemoryLimit::Size(ByteSize(bytes)) => bytes,
        MemoryLimit::Percent(percent) => available / 100 * u64::from(percent),
    }
}

impl Config {
    /// The cores of the machine, as far as the node has memory for their threads.
    pub(crate) fn fitting_cores(&self) -> Cores {
        let all = Cores::of_machine();
        machine::available().map_or(all, |bytes| cores(all, limit(self.memory_limit, bytes)))
    }

    /// The sizes that a node on this machine cannot have, each as a warning.
    #[doc(hidden)]
    pub fn memory_warnings(&self) -> Vec<String> {
        machine::available().map_or_else(Vec::new, |available| adjustments(self, available))
    }
}

fn adjustments(config: &Config, available: u64) -> Vec<String> {
    let (given, limit) = (config.memory_limit, limit(config.memory_limit, available));
    let (wanted, used) = (wanted(given, available) / MIB * MIB, ByteSize(limit));
    let mut warnings = Vec::new();
    if wanted > limit {
        let why = format!("a node leaves {} % of the memory to the system", 100 - PERCENT_MAX);
        warnings.push(format!("memory-limit = {given} is lowered to {used}: {why}"));
    } else if wanted < limit {
        warnings.push(format!("memory-limit = {given} is raised to {used}: a node needs so much"));
    }
    let cache_mib = config.storage.block_cache_mib;
    if u64::from(cache_mib) * MIB >= limit {
        let why = format!("the cache shrinks to fit into memory-limit, {used}");
        warnings.push(format!("storage.block-cache-mib = {cache_mib} is not reached: {why}"));
    }
    let buffer_mib = config.storage.write_buffer_mib;
    if u64::from(buffer_mib) * MIB * BUFFERS_HELD > limit {
        let why = format!("{BUFFERS_HELD} times as much may be in use, and memory-limit is {used}");
        warnings.push(format!("storage.write-buffer-mib = {buffer_mib} is too large: {why}"));
    }
    warnings
}

/// Gives cache and write buffers their shares where the configuration names no sizes.
pub fn fill_in(storage: &mut StorageConfig, limit: u64) {
    let mib = |bytes: u64| u32::try_from(bytes / MIB).unwrap_or(u32::MAX);
    if storage.block_cache_mib == 0 {
        storage.block_cache_mib = mib(limit / 5 * 3).min(1 << 20);
    }
    if storage.write_buffer_mib == 0 {
        storage.write_buffer_mib = mib(limit / 64).min(WRITE_BUFFER_MIB_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_configured_limit_is_capped_at_three_quarters_of_the_memory() {
        let size = |bytes| MemoryLimit::Size(ByteSize(bytes));
        assert_eq!(limit(MemoryLimit::Percent(25), 100 * GIB), 25 * GIB);
        assert_eq!(limit(size(2 * GIB), 24 * GIB), 2 * GIB);
        for too_much in [size(80 * GIB), MemoryLimit::Percent(100)] {
            assert_eq!(limit(too_much, 100 * GIB), 75 * GIB);
        }
        assert_eq!(limit(MemoryLimit::Percent(75), 100 * MIB), MemoryLimit::BYTES_MIN);
    }

    #[test]
    fn a_small_limit_on_a_large_machine_takes_few_cores() {
        let machine = Cores::new(64).expect("in range");
        let limits = [MemoryLimit::BYTES_MIN, 512 * MIB, 4 * GIB, 1_000 * GIB];
        assert_eq!(limits.map(|limit| cores(machine, limit).count()), [2, 8, 64, 64]);
    }

    #[test]
    fn a_size_that_the_node_cannot_have_is_a_warning() {
        let told = |limit: &str, block_cache_mib| {
            let storage = StorageConfig { block_cache_mib, ..Default::default() };
            let memory_limit = limit.parse().expect("valid");
            adjustments(&Config { memory_limit, storage, ..Default::default() }, 10 * GIB).concat()
        };
        assert_eq!(told("75%", 0) + &told("1.3GiB", 100), "");
        assert!(told("95%", 0).starts_with("memory-limit = 95% is lowered to 7679MiB"));
        assert!(told("9GiB", 0).starts_with("memory-limit = 9GiB is lowered to 7679MiB"));
        assert!(told("1%", 0).starts_with("memory-limit = 1% is raised to 128MiB"));
        assert!(told("1GiB", 2_048).starts_with("storage.block-cache-mib = 2048 is not reached"));
    }

    #[test]
    fn sizes_that_are_given_stay_and_the_others_follow_from_the_limit() {
        let shares = |limit, block_cache_mib, write_buffer_mib| {
            let mut storage =
                StorageConfig { block_cache_mib, write_buffer_mib, ..Default::default() };
            fill_in(&mut storage, limit);
            (storage.block_cache_mib, storage.write_buffer_mib)
        };
        assert_eq!(shares(10 * GIB, 0, 0), (6_144, 32));
        assert_eq!(shares(512 * MIB, 0, 0), (307, 8));
        assert_eq!(shares(10 * GIB, 7, 5), (7, 5));
    }
}
