//! How the files that this process may have open are shared out. Connections are files, too, and
//! an engine that cannot open one of its own stops the node. `pontoon/commands/start.rs` raises the
//! limit, and `server/listener.rs` warns if it allows too few connections.

use rustix::process::{Resource, getrlimit};

/// Tables that are open at once. With more data than they hold, about 512 GiB, a read may have to
/// open its table first.
const TABLES_MAX: usize = 16 << 10;

/// Left for the log, snapshots and connections to other nodes.
const OTHERS: usize = 512;

/// The shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    /// Tables of the engine.
    pub tables: usize,
    /// Connections of clients.
    pub connections: usize,
}

impl OpenFiles {
    /// As the limit of the process is now.
    pub fn now() -> Self {
        let limit = getrlimit(Resource::Nofile).current;
        Self::within(limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX))
    }

    fn within(limit: usize) -> Self {
        let tables = (limit / 4).min(TABLES_MAX);
        let others = (limit / 4).min(OTHERS);
        Self { tables, connections: limit - tables - others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_the_engine_its_files() {
        let shares = |limit| {
            let OpenFiles { tables, connections } = OpenFiles::within(limit);
            (tables, connections)
        };
        assert_eq!(shares(1_024), (256, 512));
        assert_eq!(shares(4_096), (1_024, 2_560));
        assert_eq!(shares(1 << 20), (TABLES_MAX, (1 << 20) - TABLES_MAX - OTHERS));
        assert!(shares(usize::MAX).1 > 1 << 40, "without a limit");
    }
}
