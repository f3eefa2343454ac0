//! A run as text, one line an effect, and as one number that differs when runs do.

use base::{Instant, RegionId};
use store::{ApplyInput, ApplyOutbox, Job, LogStep, Outbox, RaftMessage, Report};

use super::Slot;
use crate::raft::Said;

/// Which lines are printed.
#[derive(Clone, Debug, Default)]
pub struct TraceFilter {
    /// Of this node only.
    pub node: Option<usize>,
    /// Only lines of this region, and lines without a region, such as crashes and clients.
    pub region: Option<RegionId>,
    /// Only lines of these kinds; empty means no restriction.
    pub kinds: Vec<String>,
}

pub(crate) struct Trace {
    hash: u64,
    filter: Option<TraceFilter>,
}

impl Trace {
    pub(crate) fn new(filter: Option<TraceFilter>) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, filter }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    fn count(&mut self, number: u64) {
        self.hash = (self.hash ^ number).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
    }

    /// Records an event: mixes the event into the hash, and prints a line if the filter matches.
    pub(crate) fn line(
        &mut self,
        now: Instant,
        node: Option<Slot>,
        region: Option<RegionId>,
        kind: &str,
        text: impl FnOnce() -> String,
    ) {
        self.count(now.0);
        self.count(node.map_or(0, |node| node as u64 + 1) ^ region.map_or(0, |id| id.0 << 8));
        self.count(kind.bytes().fold(0, |sum, byte| sum * 31 + u64::from(byte)));
        self.show(now, node, region, kind, text);
    }

    /// Prints a detail line if the filter matches. The line must not enter the hash: a run is
    /// identical with and without a trace.
    pub(crate) fn show(
        &self,
        now: Instant,
        node: Option<Slot>,
        region: Option<RegionId>,
        kind: &str,
        text: impl FnOnce() -> String,
    ) {
        let Some(filter) = &self.filter else { return };
        let wanted = filter.node.is_none_or(|wanted| node == Some(wanted))
            && filter.region.is_none_or(|wanted| region.is_none_or(|region| region == wanted))
            && (filter.kinds.is_empty() || filter.kinds.iter().any(|wanted| wanted == kind));
        if wanted {
            let node = node.map_or_else(|| "-".to_owned(), |node| format!("n{node}"));
            let region = region.map_or_else(String::new, |id| match id.is_system() {
                true => " rS".to_owned(),
                false => format!(" r{id}"),
            });
            println!("{:>12.3} {node}{region} {kind} {}", now.0 as f64 / 1e6, text());
        }
    }

    /// A message left.
    pub(crate) fn sent(
        &mut self,
        now: Instant,
        from: Slot,
        to: Option<Slot>,
        message: &RaftMessage,
    ) {
        self.count(message.message.term ^ (message.to.id.0 << 20));
        let region = Some(message.region_id);
        self.line(now, Some(from), region, "send", || {
            let to = to.map_or_else(|| "nobody".to_owned(), |to| format!("n{to}"));
            let what = if message.tombstone { " tombstone" } else { "" };
            let peers = (message.from.id, message.to.id);
            format!(
                "-> {to} {}>{} e{}{what} {}",
                peers.0,
                peers.1,
                message.epoch,
                Said(&message.message)
            )
        });
    }

    /// A shard took its turn.
    pub(crate) fn shard(&mut self, now: Instant, slot: Slot, out: &Outbox) {
        self.count(out.apply.len() as u64 ^ ((out.replies.len() as u64) << 32));
        if self.filter.is_none() {
            return;
        }
        let node = Some(slot);
        for input in &out.apply {
            self.show(now, node, region_of_input(input), "commit", || format!("{input:?}"));
        }
        for report in &out.reports {
            self.show(now, node, Some(region_of_report(report)), "report", || {
                format!("{report:?}")
            });
        }
        for (region, step) in &out.log.tickets {
            self.show(now, node, Some(*region), "write", || format!("{step:?}"));
        }
        for start in &out.log.starts {
            self.show(now, node, Some(start.region.id), "write", || format!("{start:?}"));
        }
    }

    /// Records that log writes are durable.
    pub(crate) fn synced(&mut self, now: Instant, slot: Slot, persisted: &[(RegionId, LogStep)]) {
        for (region, step) in persisted {
            self.line(now, Some(slot), Some(*region), "synced", || format!("{step:?}"));
        }
    }

    /// A job begins.
    pub(crate) fn job(&mut self, now: Instant, slot: Slot, job: &Job) {
        self.line(now, Some(slot), region_of_job(job), "job", || format!("{job:?}"));
    }

    /// An applier took its turn.
    pub(crate) fn applied(&mut self, now: Instant, slot: Slot, out: &ApplyOutbox) {
        for applied in &out.applied {
            self.count(applied.index ^ (applied.region_id.0 << 32));
            let region = Some(applied.region_id);
            self.line(now, Some(slot), region, "applied", || format!("{applied:?}"));
        }
    }
}

fn region_of_input(input: &ApplyInput) -> Option<RegionId> {
    match input {
        ApplyInput::Create { region, .. }
        | ApplyInput::Found(region)
        | ApplyInput::Destroy(region, ..) => Some(region.id),
        ApplyInput::Apply(task) => Some(task.region_id),
        ApplyInput::Snapshot { region_id, .. }
        | ApplyInput::Lose(region_id)
        | ApplyInput::Forget(region_id) => Some(*region_id),
        ApplyInput::BeginInstall(install) | ApplyInput::FinishInstall(install) => {
            Some(install.region.id)
        }
        ApplyInput::SnapshotBuilt => None,
    }
}

fn region_of_report(report: &Report) -> RegionId {
    match report {
        Report::Leads(report) => report.region.id,
        Report::WantsSplit(wanted) => wanted.region.id,
        Report::Lost(region) | Report::Orphan(region) => *region,
        Report::Differs(region) => *region,
        Report::LeftPlacement(_) | Report::Silent(_) => RegionId::SYSTEM,
    }
}

fn region_of_job(job: &Job) -> Option<RegionId> {
    match job {
        Job::BuildSnapshot(build) => Some(build.region.id),
        Job::InstallSnapshot(install) => Some(install.region.id),
        Job::DestroyData(destroy) => Some(destroy.region),
        Job::CheckSplit(check) => Some(check.region.id),
        Job::ComputeHash(compute) => Some(compute.region.id),
        Job::SyncEngine
        | Job::TrySyncEngine(_)
        | Job::DiscardSnapshot(_)
        | Job::Reclaim(..)
        | Job::RemoveDamaged(_) => None,
    }
}
