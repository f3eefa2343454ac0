//! The public methods of [`Placement`](crate::Placement), one file for each subject.
//!
//! A call checks, in this order, the cluster id and that the cluster is bootstrapped; hands the
//! subject what its rules read; and puts the result into a message of PD's protocol.

mod backup;
mod borders;
mod changes;
mod cluster;
mod config;
mod etcd;
mod gc;
mod keyspaces;
mod protection;
mod recovery;
mod regions;
mod rules;
mod schedule;
mod timestamps;
mod users;

pub use self::changes::REWRITES_MAX;
pub use self::etcd::{ALARM_ROWS, alarm_of_row, no_etcd_keys};
pub use self::regions::Borders;
use crate::{Change, PlacementError, RowChanges};

/// The result of a call that reads.
type Answer<T> = Result<T, PlacementError>;

/// The result of a call that writes.
type Plan<T> = Result<Change<T>, PlacementError>;

/// A change that has no reply.
fn of_rows(rows: RowChanges) -> Change<()> {
    Change { rows, reply: () }
}
