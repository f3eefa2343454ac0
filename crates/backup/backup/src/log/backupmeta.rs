//! BR's note `backupmeta`, which names the cluster that writes to a log.
//!
//! A lifecycle rule archives or expires objects by their age. So the note is written anew now and
//! then, and where it is gone all the same, the newest full backup tells whose the place is.

use base::TimeStamp;
use external::{Storage, StorageError};
use prost::Message;
use proto::backup::BackupMeta;

use super::full_backups::{self, Full};
use crate::BackupError;
use crate::destination::{Destination, Destinations};

/// The folder of the log, in the place of a schedule.
pub const LOG: &str = "log";
/// The file's name, in the directory of the log.
pub const NOTE: &str = "backupmeta";

pub(super) async fn read(log: &Destination) -> Result<Option<BackupMeta>, BackupError> {
    let note = log.peek(NOTE).await?.map(|note| BackupMeta::decode(note.bytes));
    note.transpose().map_err(|_| log.failed(format_args!("{NOTE} is damaged")))
}

/// The note. One that is gone or unreadable is replaced by `own`, if the place is of that cluster.
pub async fn read_or_mend(
    root: &Destination,
    log: &Destination,
    own: BackupMeta,
) -> Result<Option<BackupMeta>, BackupError> {
    let found = read(log).await;
    if let Ok(Some(_)) = found {
        return found;
    }
    for folder in full_backups::folders(root.entries().await?).iter().rev() {
        match Full::read(root, folder).await {
            Full::Finished(head) if head.cluster_id == own.cluster_id => {
                log.put(NOTE, own.encode_to_vec().into()).await?;
                return Ok(Some(own));
            }
            Full::Finished(_) => break,
            Full::Unfinished | Full::Unreadable(_) => {}
        }
    }
    found
}

/// Writes the note as it is, so that its age begins anew. Returns whether there is a note.
pub async fn renew(log: &Destination) -> Result<bool, BackupError> {
    let Some(note) = log.peek(NOTE).await? else { return Ok(false) };
    log.put(NOTE, note.bytes).await.map(|()| true)
}

/// Makes a place ready for the schedule of a cluster: an empty place, or one that the cluster has
/// used before.
pub async fn prepare(
    places: &dyn Destinations,
    root: &Destination,
    cluster_id: u64,
    now: TimeStamp,
) -> Result<(), BackupError> {
    let log = places.open(&root.child(LOG))?;
    let own = BackupMeta { cluster_id, start_version: now.0, ..BackupMeta::default() };
    match read_or_mend(root, &log, own.clone()).await?.map(|note| note.cluster_id) {
        Some(owner) if owner == cluster_id => return Ok(()),
        Some(owner) => {
            return Err(root.failed(format_args!(
                "it holds the backups of cluster {owner}: name another place"
            )));
        }
        None => {}
    }
    if root.entries().await?.iter().any(|entry| entry.name != LOG && entry.name != "lost+found") {
        return Err(root.failed("it holds other files: name an empty place"));
    }
    match log.patient().put_new(NOTE, own.encode_to_vec().into()).await {
        Err(StorageError::Exists) => match read(&log).await? {
            Some(note) if note.cluster_id == cluster_id => Ok(()),
            _ => Err(root.failed("another cluster has just taken it")),
        },
        put => put.map_err(|why| log.failed(format_args!("{NOTE}: {why}"))),
    }
}
