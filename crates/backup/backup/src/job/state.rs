//! The cluster's state in a backup: keyspaces, rules, settings, etcd's keys. The rows are those of
//! [`placement::backup`], and pass through the command.

use std::collections::BTreeSet;

use base::TimeStamp;
use placement::backup::{
    Subject, is_of_placement, keyspace_of_row, keyspaces_of_rows, row_subject,
};
use placement::etcd::backup::{is_key, skip_seen_revisions};
use prost::Message;
use proto::kvrpcpb::KvPair;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{AccessTable, Adopt, Export};
use txn::ApiVersion;

use super::lock::Claim;
use super::{Cluster, Job};
use crate::BackupError;
use crate::chain::Chain;
use crate::format::{Archive, Kind, Listed, Row, Rows, Scope};
use crate::job::USERS_NEED_ROOT;

/// The weight of rows in one request; a row weighs some bytes more than it has.
const PAGE_BYTES: usize = 1 << 20;
const ROW_WEIGHT: usize = 64;

/// Notices of the placement driver that are passed on.
const NOTICES_MAX: usize = 20;

/// The things that no backup holds, and those that a part of a cluster comes without.
const NEVER_HELD: &str = "old versions, GC safe points, stores with their labels and limits";
pub(super) const OF_WHOLE: &str = "settings, placement rules, resource groups, etcd's keys, users";

const OF_OTHER_VERSION: &str = "the permissions of roles name keys of another API version, and may \
                                reach into keyspaces: revoke them, and grant them with --keyspace";

fn pairs(rows: &Rows) -> Vec<KvPair> {
    let own = |part| rows.bytes().slice_ref(part);
    rows.iter()
        .map(|row| KvPair { key: own(row.key), value: own(row.value), ..<_>::default() })
        .collect()
}

impl Chain {
    fn state_files(&self) -> Vec<&Listed> {
        self.last().manifest.files.iter().filter(|file| file.about.kind == Kind::Cluster).collect()
    }

    async fn state_rows(&self, file: &Listed) -> Result<Vec<KvPair>, BackupError> {
        let rows = self.last().archive.read(file).await;
        Ok(pairs(&rows.map_err(|why| BackupError(format!("nothing more is restored: {why}")))?))
    }

    /// Reads the whole state, so that damage is found before a restore writes. Returns the rows of
    /// keyspaces.
    pub(super) async fn keyspace_rows(&self) -> Result<Vec<KvPair>, BackupError> {
        let mut kept = Vec::new();
        for file in self.state_files() {
            let rows = self.last().archive.read(file).await;
            let rows = rows.map_err(|why| {
                BackupError(format!("nothing is restored, as files are damaged: {why}"))
            })?;
            kept.extend(pairs(&rows).into_iter().filter(|row| keyspace_of_row(&row.key).is_some()));
        }
        Ok(kept)
    }

    /// Whether the backup has more of the state than keyspaces.
    pub(super) fn has_whole_state(&self) -> bool {
        let manifest = &self.last().manifest;
        !self.state_files().is_empty() && manifest.scope == Scope::all(manifest.head.api())
    }
}

impl<C: Cluster> Job<C> {
    /// Writes the state's files. A backup of a part of the keys holds their keyspaces alone.
    pub(super) async fn export_state(
        &self,
        scope: &Scope,
        claim: &Claim,
        archive: &Archive,
    ) -> Result<Vec<Listed>, BackupError> {
        let is_whole = *scope == Scope::all(self.api);
        let is_wanted = |row: &&KvPair| {
            is_whole || keyspace_of_row(&row.key).is_some_and(|id| scope.touches_keyspace(id))
        };
        let (mut files, mut request, mut keys) = (Vec::new(), Export::default(), 0);
        loop {
            let page = self.control(Task::Export(request)).await?;
            let mut bytes = Vec::new();
            for KvPair { key, value, .. } in page.rows.iter().filter(is_wanted) {
                Row { key, value, expiry_s: 0 }.append_to(&mut bytes);
                keys += usize::from(is_key(key));
            }
            let name = claim.file_name(Kind::Cluster, files.len() as u64 + 1);
            let file = archive.write(name, Kind::Cluster, Rows::appended(bytes)).await;
            files.extend(file.map_err(|why| BackupError(why.to_string()))?);
            page.notices.into_iter().for_each(|text| self.notice(text));
            if page.next.is_empty() || !is_whole {
                break;
            }
            request = Export { start: page.next, revision: page.revision };
        }
        self.tell_of_etcd(keys);
        let more = if is_whole { String::new() } else { format!("other keys, {OF_WHOLE}, ") };
        self.notice(format!("not in the backup: {more}{NEVER_HELD}"));
        Ok(files)
    }

    /// Has the cluster's timestamps go on above those that the backup's cluster may have given out.
    pub(super) async fn pass_timestamp(&self, taken: TimeStamp) -> Result<(), BackupError> {
        let page = Adopt { after_timestamp: taken.0.max(1), ..Adopt::default() };
        self.pass_on(self.control(Task::Adopt(page)).await?.notices);
        Ok(())
    }

    /// Gives the cluster the backup's keyspaces, and takes the ids of `used` keyspaces that have no
    /// name. A trial only looks for a reason to refuse.
    pub(super) async fn adopt_keyspaces(
        &self,
        rows: &[KvPair],
        used: &BTreeSet<u32>,
        is_trial: bool,
    ) -> Result<(), BackupError> {
        let named: BTreeSet<u32> = keyspaces_of_rows(rows).into_iter().map(|(id, _)| id).collect();
        let nameless: Vec<u32> = used.difference(&named).copied().collect();
        let nameless = nameless.chunks(PAGE_BYTES / ROW_WEIGHT / 4);
        let nameless = nameless.map(|ids| Adopt { keyspaces: ids.to_vec(), ..Adopt::default() });
        let pages: Vec<Adopt> = pages(rows.to_vec()).into_iter().chain(nameless).collect();
        let mut notices = Vec::new();
        for page in pages {
            notices.extend(self.control(Task::Adopt(Adopt { is_trial, ..page })).await?.notices);
        }
        if !is_trial {
            self.pass_on(notices);
        }
        Ok(())
    }

    /// Gives the cluster the state beside keyspaces. Rules and labels name keys, so they are left
    /// out where the keys are moved.
    pub(super) async fn adopt_state(
        &self,
        chain: &Chain,
        moves_keys: bool,
        replaces_placement: bool,
    ) -> Result<(), BackupError> {
        let (mut notices, mut keys) = (Vec::new(), 0);
        let wall_ms = self.runtime.wall_ms();
        for file in chain.state_files() {
            let mut rows = chain.state_rows(file).await?;
            skip_seen_revisions(&mut rows, wall_ms);
            keys += rows.iter().filter(|row| is_key(&row.key)).count();
            rows.retain(|row| keyspace_of_row(&row.key).is_none());
            let count = rows.len();
            rows.retain(|row| {
                !moves_keys
                    || !matches!(row_subject(&row.key), Some(Subject::Rules | Subject::Labels))
            });
            if rows.len() < count {
                self.notice(
                    "not restored, as they name keys of another API version: placement rules, \
                     region labels",
                );
            }
            if moves_keys && rows.iter().any(is_of_users) {
                self.notice(OF_OTHER_VERSION);
            }
            // The first file has all rows of placement.
            let (placement, rows): (Vec<_>, _) =
                rows.into_iter().partition(|row| is_of_placement(&row.key));
            let first = Some(Adopt { rows: placement, replaces_placement, ..Adopt::default() });
            for page in first.filter(|page| !page.rows.is_empty()).into_iter().chain(pages(rows)) {
                notices.extend(self.control(Task::Adopt(page)).await?.notices);
            }
        }
        self.pass_on(notices);
        self.tell_of_etcd(keys);
        Ok(())
    }

    /// The counts of rows and files leave etcd's keys out.
    fn tell_of_etcd(&self, keys: usize) {
        if keys > 0 {
            self.notice(format!("etcd's keys in the backup, beside its rows: {keys}"));
        }
    }

    /// Gives the cluster the backup's users and roles, and the keyspaces that the roles name: their
    /// ids must not be, or become, those of other keyspaces. Returns the notices.
    pub async fn restore_users(&self, chain: &Chain) -> Result<Vec<String>, BackupError> {
        let mut found = None;
        for file in chain.state_files() {
            found = chain.state_rows(file).await?.into_iter().find(is_of_users);
            if found.is_some() {
                break;
            }
        }
        let none = || BackupError(format!("{} has no users or roles", chain.place()));
        let mut rows = vec![found.ok_or_else(none)?];
        if self.api == ApiVersion::V2 {
            let named = keyspaces_of_roles(&rows[0]);
            // The row of the name alone: a keyspace's config stays as it is.
            let is_named = |row: &KvPair| {
                keyspaces_of_rows(std::slice::from_ref(row))
                    .iter()
                    .any(|(id, _)| named.contains(id))
            };
            rows.extend(chain.keyspace_rows().await?.into_iter().filter(is_named));
            if chain.head().api() != self.api {
                self.notice(OF_OTHER_VERSION);
            }
        }
        let page =
            |is_trial| Task::Adopt(Adopt { rows: rows.clone(), is_trial, ..Adopt::default() });
        if self.control(page(true)).await?.notices.iter().any(|it| it == USERS_NEED_ROOT) {
            return Err(BackupError("only root restores users and roles".to_owned()));
        }
        self.pass_on(self.control(page(false)).await?.notices);
        Ok(self.take_notices())
    }

    /// Fails unless the backup's placement can take the place of the cluster's.
    pub(super) fn check_placement(&self, chain: &Chain) -> Result<(), BackupError> {
        let why = if !chain.has_whole_state() {
            "has no placement, as it is of a part of the keys or of an earlier release"
        } else if self.api == ApiVersion::V2 && chain.head().api() != self.api {
            "is of another API version, whose keys its placement rules name"
        } else {
            return Ok(());
        };
        Err(BackupError(format!("nothing is restored: {} {why}", chain.place())))
    }

    /// Gives the cluster the backup's placement instead of its own, and nothing else. Returns the
    /// notices.
    pub async fn restore_placement(&self, chain: &Chain) -> Result<Vec<String>, BackupError> {
        self.check_placement(chain)?;
        let mut rows = chain.state_rows(chain.state_files()[0]).await?;
        rows.retain(|row| is_of_placement(&row.key));
        let page = Adopt { rows, replaces_placement: true, ..Adopt::default() };
        self.pass_on(self.control(Task::Adopt(page)).await?.notices);
        Ok(self.take_notices())
    }

    fn pass_on(&self, mut notices: Vec<String>) {
        let mut told = BTreeSet::new();
        notices.retain(|notice| told.insert(notice.clone()));
        let more = notices.len().saturating_sub(NOTICES_MAX);
        notices.into_iter().take(NOTICES_MAX).for_each(|text| self.notice(text));
        if more > 0 {
            self.notice(format!("and {more} more of this kind"));
        }
    }
}

fn is_of_users(row: &KvPair) -> bool {
    row_subject(&row.key) == Some(Subject::Users)
}

/// The placement driver refuses a row that cannot be read.
fn keyspaces_of_roles(users: &KvPair) -> BTreeSet<u32> {
    let roles = AccessTable::decode(users.value.clone()).unwrap_or_default().roles;
    let permissions = roles.iter().flat_map(|role| &role.key_permission);
    permissions.filter_map(access::keyspaces::holding).collect()
}

/// The rows in requests.
fn pages(rows: Vec<KvPair>) -> Vec<Adopt> {
    let mut pages = Vec::<Adopt>::new();
    let mut bytes = 0;
    for row in rows {
        let weight = row.key.len() + row.value.len() + ROW_WEIGHT;
        if pages.is_empty() || bytes + weight > PAGE_BYTES {
            pages.push(Adopt::default());
            bytes = 0;
        }
        bytes += weight;
        pages.last_mut().expect("a page is begun").rows.push(row);
    }
    pages
}
