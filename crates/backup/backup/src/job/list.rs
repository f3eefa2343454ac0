//! The backups in a place, from their manifests alone.

use std::collections::BTreeMap;

use super::lock::claim_number;
use crate::chain::Link;
use crate::destination::{Destination, Destinations};
use crate::format::{BadManifest, GivenKeys, Head, Listed, MANIFEST, Scope, Since};
use crate::{BackupError, fail, for_all};

/// Folders that are looked into at a time.
const AT_ONCE: usize = 16;

/// A backup, or what is left of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The folder in the place that was listed; `.` for the place itself.
    pub name: String,
    /// `None` without a manifest that begins as one.
    pub head: Option<Head>,
    /// The files with rows of clients, their rows and their bytes; `None` without the manifest's
    /// key.
    pub files: Option<(usize, u64, u64)>,
    /// Whether the backup is of a key range or a keyspace.
    pub is_partial: bool,
    /// Why the backup cannot be restored.
    pub fault: Option<String>,
}

/// The backup in the place, and those in its folders, the oldest first.
pub async fn list(
    places: &dyn Destinations,
    name: &str,
    keys: &GivenKeys,
) -> Result<Vec<Found>, BackupError> {
    let place = places.open(name)?;
    let entries = place.entries().await?;
    let folders = entries.into_iter().filter(|entry| entry.size.is_none()).map(|entry| entry.name);
    let names: Vec<String> = [".".to_owned()].into_iter().chain(folders).collect();
    let place = &place;
    let look = |name: String| async move {
        // A folder that cannot be read is not known to hold a backup.
        let found = look(places, places.open(&place.child(&name))?, keys).await.ok().flatten();
        Ok(found.map(|found| Found { name, ..found }))
    };
    let mut found: Vec<Found> =
        for_all(AT_ONCE, names, look).await?.into_iter().flatten().collect();
    if found.is_empty() {
        return fail(format!("{place} holds no backup, nor does a folder in it"));
    }
    found.sort_by_key(|found| found.head.as_ref().map_or(u64::MAX, |head| head.timestamp));
    pass_faults_on(&mut found);
    Ok(found)
}

/// A backup cannot be restored if an earlier backup of its chain cannot.
fn pass_faults_on(oldest_first: &mut [Found]) {
    let mut is_sound = BTreeMap::new();
    for Found { head, fault, .. } in oldest_first {
        let Some(head) = head else { continue };
        if head.since.as_ref().is_some_and(|since| is_sound.get(&since.id) == Some(&false)) {
            let text = "an earlier backup of its chain is damaged or refused";
            fault.get_or_insert_with(|| text.to_owned());
        }
        is_sound.insert(head.id.clone(), fault.is_none());
    }
}

/// Whether the backup before lies where a restore looks for it.
async fn is_at_hand(places: &dyn Destinations, place: &Destination, since: &Since) -> bool {
    for address in place.candidates(&since.place) {
        if let Ok(there) = places.open(&address)
            && let Ok(Some(first)) = there.peek(MANIFEST).await
            && Head::decode(&first.bytes).is_ok_and(|head| head.id == since.id)
        {
            return true;
        }
    }
    false
}

async fn look(
    places: &dyn Destinations,
    place: Destination,
    keys: &GivenKeys,
) -> Result<Option<Found>, BackupError> {
    let faulty = |fault: String| Some(Found { fault: Some(fault), ..Found::default() });
    let first = match place.peek(MANIFEST).await {
        Ok(first) => first,
        // An archived object is listed, and cannot be read.
        Err(BackupError(why)) if place.entries().await?.iter().any(|it| it.name == MANIFEST) => {
            let own = why.strip_prefix(&format!("{place}: ")).unwrap_or(&why);
            return Ok(faulty(own.to_owned()));
        }
        Err(error) => return Err(error),
    };
    let Some(first) = first else {
        let entries = place.entries().await?;
        let is_begun =
            entries.iter().any(|it| claim_number(&it.name).is_some() || it.name.ends_with(".rows"));
        return Ok(faulty("unfinished".to_owned()).filter(|_| is_begun));
    };
    let head = match Head::decode(&first.bytes) {
        Ok(head) => head,
        Err(why) => return Ok(faulty(format!("{MANIFEST}: {why}"))),
    };
    let mut found = Found { head: Some(head.clone()), ..Found::default() };
    if let Some(since) = &head.since
        && !is_at_hand(places, &place, since).await
    {
        found.fault = Some("the backup before is not where it was".to_owned());
    }
    match head.cipher(keys) {
        Err(BadManifest::Plain) => {
            return Ok(Some(Found { fault: Some("not encrypted".to_owned()), ..found }));
        }
        Err(_) => return Ok(Some(found)),
        Ok(_) => {}
    }
    let Ok(link) = Link::open(place, keys).await else {
        return Ok(Some(Found { fault: Some(format!("{MANIFEST} is damaged")), ..found }));
    };
    let size = |file: &Listed| file.size(head.key_check.is_some());
    found.fault = link.lacks().await?.or(found.fault);
    let manifest = link.manifest;
    let rows = manifest.data_files().map(|file| file.about.rows).sum();
    found.files =
        Some((manifest.data_files().count(), rows, manifest.files.iter().map(size).sum()));
    found.is_partial = manifest.scope != Scope::all(head.api());
    Ok(Some(found))
}
