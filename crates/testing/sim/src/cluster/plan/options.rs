//! What the user of the simulator chooses, and what a run reports.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::kinds::{AdminKind, Fault};
use super::totals::Totals;
use crate::cluster::platform::trace::TraceFilter;

/// How a run goes, beside its seed.
#[derive(Clone, Debug)]
pub struct Options {
    /// Virtual time of clients and faults; healing comes after it.
    pub duration: Duration,
    /// Nodes; `None`: the seed decides.
    pub nodes: Option<usize>,
    /// Clients; `None`: the seed decides.
    pub clients: Option<usize>,
    /// Kinds of faults that may happen. Empty: none.
    pub faults: BTreeSet<Fault>,
    /// Kinds of admin request made in addition to the placement driver's orders.
    pub admin: BTreeSet<AdminKind>,
    /// Entries after which a log shrinks; `None`: the seed decides.
    pub log_entries_max: Option<u64>,
    /// Ticks after which an idle group sleeps, zero: never; `None`: the seed decides.
    pub sleep_ticks: Option<u32>,
    /// Time between two calls of a client; `None`: the seed decides.
    pub think: Option<Duration>,
    /// One message in so many is lost from the first to the last fault; `None`: only while
    /// [`Fault::Loss`] lasts.
    pub loss: Option<u64>,
    /// Whether there are transactional clients; `None`: the seed decides.
    pub transactions: Option<bool>,
    /// The transactional clients are serializable, beside snapshot-isolated writers.
    pub serializable: bool,
    /// Whether there are clients of etcd; `None`: the seed decides.
    pub etcd: Option<bool>,
    /// Whether the disks are encrypted; `None`: the seed decides.
    pub encryption: Option<bool>,
    /// Whether the engines' write-ahead logs go off now and then; `None`: the seed decides.
    pub unlogged: Option<bool>,
    /// The clients are those of backups, and a second cluster is restored.
    pub backups: bool,
    /// The clients watch changes, and a second cluster is restored to a point in time.
    pub changes: bool,
    /// Whether each applied state is compared, or one in eight.
    pub thorough: bool,
    /// A story that replaces the seeded clients, admin traffic and faults; `None`: no story.
    pub story: Option<Story>,
    /// Which lines to print.
    pub trace: Option<TraceFilter>,
    /// The rule that is broken, to see that the checks find it.
    #[cfg(feature = "mutations")]
    pub breaks: Option<super::mutation::Mutation>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            duration: Duration::from_secs(60),
            nodes: None,
            clients: None,
            faults: Fault::ALL.into_iter().collect(),
            admin: AdminKind::ALL.into_iter().collect(),
            log_entries_max: None,
            sleep_ticks: None,
            think: None,
            loss: None,
            transactions: None,
            serializable: false,
            etcd: None,
            encryption: None,
            unlogged: None,
            backups: false,
            changes: false,
            thorough: true,
            story: None,
            trace: None,
            #[cfg(feature = "mutations")]
            breaks: None,
        }
    }
}

impl Options {
    /// Clients of etcd, and little else to spend time on.
    pub fn etcd() -> Self {
        Self { etcd: Some(true), transactions: Some(false), clients: Some(1), ..Self::default() }
    }

    /// Five nodes as they are configured by themselves (idle groups sleep after two seconds), with
    /// twenty clients; nothing fails, and regions change as the cluster wants it alone: what the
    /// speed of the simulator is told by.
    pub fn calm() -> Self {
        Self {
            nodes: Some(5),
            clients: Some(20),
            faults: BTreeSet::new(),
            sleep_ticks: Some(20),
            think: Some(Duration::from_secs(1)),
            transactions: Some(false),
            etcd: Some(false),
            admin: BTreeSet::new(),
            thorough: false,
            ..Self::default()
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    /// The seed.
    pub seed: u64,
    /// A number that differs when runs do.
    pub hash: u64,
    /// The counts of events.
    pub totals: Totals,
}

/// A scripted course of events, which replaces the events that the seed would decide.
#[derive(Clone)]
pub struct Story(pub(crate) Arc<Tell>);

/// The run of a story with a seed.
pub(crate) type Tell = dyn Fn(u64, &Options) -> RunReport + Send + Sync;

impl fmt::Debug for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Story")
    }
}
