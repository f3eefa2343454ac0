//! A backup's claim on its place, from the first file to the manifest. The timeout after which a
//! run counts as dead is in `safe_point`.
//!
//! A claim is an object `claim-N`, made only if that name is free. A run that finds the claim of a
//! dead run makes the next. Two runs may still both believe that the place is theirs; they write
//! files of different names, and only the first can make the manifest.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::rule::{Rule, keep};
use bytes::Bytes;
use external::{Entry, Storage, StorageError};
use serde::{Deserialize, Serialize};

use super::{Cluster, Job};
use crate::destination::Destination;
use crate::format::{Kind, Listed, MANIFEST, Manifest};
use crate::storage::{RetryPolicy, meant_name};
use crate::{BackupError, fail};

const CLAIM: &str = "claim-";

/// A clean-up gives up after this time without progress: the place can be taken over.
const CLEAN_UP_PATIENCE: RetryPolicy = RetryPolicy::of(Duration::from_secs(2));

/// The content of a claim.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Owner {
    id: String,
    cluster_id: u64,
}

/// The claims that lie in a place, the oldest first.
#[derive(Default)]
struct Claims(Vec<(u64, Owner)>);

pub(super) struct Claim {
    place: Destination,
    id: String,
    pub(super) name: String,
    pub(super) content: Bytes,
    /// The claims of runs that were found dead.
    dead: Claims,
    /// The storage has confirmed the claim, even if that cannot be read back.
    is_written: AtomicBool,
}

pub(super) fn claim_number(name: &str) -> Option<u64> {
    name.strip_prefix(CLAIM)?.parse().ok()
}

/// Whether this is the name of a file of the backup `id`.
fn is_file_of(name: &str, id: &str) -> bool {
    let name = meant_name(name).unwrap_or(name);
    let stem = name.strip_suffix(".rows").or(name.strip_suffix(".state"));
    stem.is_some_and(|stem| stem.ends_with(&format!("-{id}")))
}

/// Whether a run was killed while it wrote this file, which was to be its claim or its manifest.
fn is_begun_record(name: &str) -> bool {
    meant_name(name).is_some_and(|name| name == MANIFEST || claim_number(name).is_some())
}

fn taken<T>(place: &Destination, what: &str) -> Result<T, BackupError> {
    fail(format!("{place} {what}: a backup needs a place of its own"))
}

/// The claims in a place that holds nothing but claims and the files of their runs.
async fn claims(place: &Destination) -> Result<Claims, BackupError> {
    let entries = place.entries().await?;
    match entries.iter().find(|entry| entry.name == MANIFEST) {
        // An earlier release made the name first.
        Some(Entry { size: Some(0), .. }) => {
            return Err(place.failed(format_args!(
                "{MANIFEST} is empty, as a killed backup may have left it: delete that file"
            )));
        }
        Some(_) => return taken(place, "holds a backup already"),
        None => {}
    }
    let mut claims = Claims::default();
    for (entry, number) in entries.iter().filter_map(|it| Some((it, claim_number(&it.name)?))) {
        let content = place.peek(&entry.name).await?;
        // A claim goes when its run ends.
        let Some(owner) = content.and_then(|part| serde_json::from_slice(&part.bytes).ok()) else {
            return taken(
                place,
                &format!("is in use by another backup, or {} is damaged", entry.name),
            );
        };
        claims.0.push((number, owner));
    }
    claims.0.sort_by_key(|(number, _)| *number);
    // The root of a file system is an empty place too.
    let is_harmless = |Entry { name, size }: &&Entry| {
        claims.owns(name)
            || claim_number(name).is_some()
            || is_begun_record(name)
            || name == "lost+found" && size.is_none()
    };
    match entries.iter().find(|entry| !is_harmless(entry)) {
        Some(entry) => taken(place, &format!("is not empty ({:?} lies there)", entry.name)),
        None => Ok(claims),
    }
}

impl Claims {
    fn owns(&self, name: &str) -> bool {
        self.0.iter().any(|(_, owner)| is_file_of(name, &owner.id))
    }
}

impl<C: Cluster> Job<C> {
    /// A claim that the backup `id` can make on the place. Nothing is written yet.
    pub(super) async fn plan_claim(
        &self,
        place: &Destination,
        id: &str,
    ) -> Result<Claim, BackupError> {
        let cluster_id = self.cluster.cluster_id();
        let dead = if keep(Rule::ClaimPlace) { claims(place).await? } else { Claims::default() };
        if let Some((number, owner)) = dead.0.last() {
            if owner.cluster_id != cluster_id {
                let text =
                    format!("is in use by a backup of another cluster (see {CLAIM}{number})");
                return taken(place, &text);
            }
            if self.is_running(&owner.id).await? {
                return taken(place, "is in use by another backup");
            }
        }
        let number = dead.0.last().map_or(0, |(number, _)| *number).wrapping_add(1);
        let content = serde_json::to_vec(&Owner { id: id.to_owned(), cluster_id });
        let content = content.expect("numbers and texts have a form in JSON").into();
        Ok(Claim {
            place: place.clone(),
            id: id.to_owned(),
            name: format!("{CLAIM}{number}"),
            content,
            dead,
            is_written: AtomicBool::new(false),
        })
    }
}

impl Claim {
    /// The name of a new file.
    pub(super) fn file_name(&self, kind: Kind, number: u64) -> String {
        let end = if kind == Kind::Cluster { "state" } else { "rows" };
        format!("{}-{number:06}-{}.{end}", kind.name(), self.id)
    }

    /// The backups whose runs were found dead.
    pub(super) fn dead_runs(&self) -> impl Iterator<Item = &str> {
        self.dead.0.iter().map(|(_, owner)| &owner.id[..])
    }

    /// Writes an object whose name has to be free. The object is read back, since a lost answer
    /// looks like a name that is taken, and a foreign server says yes to everything. Returns false
    /// if the name has another content.
    async fn put_first(&self, name: &str, content: &Bytes) -> Result<bool, BackupError> {
        let failed =
            |why: &dyn ToString| self.place.failed(format_args!("{name}: {}", why.to_string()));
        let storage = self.place.patient();
        let written = match keep(Rule::ClaimPlace) {
            true => storage.put_new(name, content.clone()).await,
            false => storage.put(name, vec![content.clone()]).await,
        };
        if let Err(why @ (StorageError::Refused(_) | StorageError::Missing)) = &written {
            return Err(failed(why));
        }
        self.is_written.fetch_or(written.is_ok(), Ordering::Relaxed);
        match storage.get(name, 0..content.len() as u64 + 1).await {
            Ok(found) => Ok(found.bytes == content),
            Err(StorageError::Missing) if written.is_err() => Ok(false),
            Err(why) => Err(failed(&format!("it was written, and is not read back: {why}"))),
        }
    }

    pub(super) async fn make(&self) -> Result<(), BackupError> {
        if !self.put_first(&self.name, &self.content).await? {
            return taken(&self.place, "is in use by another backup");
        }
        // A whole run may have passed since the place was looked at.
        self.check_files(&[], false).await
    }

    /// Looks whether the place is still this run's, and has the files.
    async fn check_files(&self, files: &[Listed], is_encrypted: bool) -> Result<(), BackupError> {
        let entries = self.place.entries().await?;
        let is_later = |it: &Entry| claim_number(&it.name) > claim_number(&self.name);
        if keep(Rule::ClaimPlace) && entries.iter().any(|it| it.name == MANIFEST || is_later(it)) {
            return taken(&self.place, "was taken by another backup");
        }
        let Some(file) = self.place.lacking(&entries, files, is_encrypted).await? else {
            return Ok(());
        };
        Err(self.place.failed(format!("{}: it was written, and is gone or cut off", file.name)))
    }

    /// The last look before the manifest is written.
    pub(super) async fn check(&self, manifest: &Manifest) -> Result<(), BackupError> {
        self.check_files(&manifest.files, manifest.head.key_check.is_some()).await
    }

    /// Makes a backup of the files. After a failure the manifest may be there, or come late; so the
    /// files stay, unless the manifest of another run is seen.
    pub(super) async fn finish(
        &self,
        manifest: &Manifest,
        text: &Bytes,
    ) -> Result<(), BackupError> {
        if !self.put_first(MANIFEST, text).await? {
            self.give_up().await;
            return taken(&self.place, "was taken by another backup");
        }
        let listed: BTreeSet<_> = manifest.files.iter().map(|it| &it.name[..]).collect();
        let is_left = |name: &str| {
            is_file_of(name, &self.id) && !listed.contains(name)
                || self.dead.owns(name)
                || is_begun_record(name)
        };
        let dead = self.dead.0.iter().map(|(number, _)| format!("{CLAIM}{number}"));
        // Files that stay do the backup no harm.
        let _ = self.clean_up(&is_left, dead.collect()).await;
        Ok(())
    }

    /// Removes the run's own files, as far as that can be done soon.
    pub(super) async fn give_up(&self) {
        let is_own = |name: &str| is_file_of(name, &self.id) || !keep(Rule::ClaimPlace);
        // While the claim stays, the next run knows whose files these are.
        let _ = self.clean_up(&is_own, Vec::new()).await;
    }

    /// Deletes the files, then the claims, then files that stores were still writing.
    async fn clean_up(
        &self,
        is_left: &(dyn Fn(&str) -> bool + Sync),
        mut claims: Vec<String>,
    ) -> Result<(), StorageError> {
        let storage = self.place.within(CLEAN_UP_PATIENCE);
        let own = storage.get(&self.name, 0..self.content.len() as u64 + 1).await;
        match own {
            Ok(found) if found.bytes == self.content => claims.push(self.name.clone()),
            Ok(_) | Err(StorageError::Missing) => {}
            Err(_) if self.is_written.load(Ordering::Relaxed) => claims.push(self.name.clone()),
            Err(error) => return Err(error),
        }
        for claims in [claims, Vec::new()] {
            let files = storage.list().await?.into_iter().map(|entry| entry.name);
            let files: Vec<String> = files.filter(|name| is_left(name)).collect();
            for name in files.into_iter().chain(claims) {
                storage.delete(&name).await?;
            }
        }
        Ok(())
    }
}
