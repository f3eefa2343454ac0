//! Files that come in beside the log. [`crate::import`] says why in this order.

use base::RegionId;
use storage::engine::EngineErrorKind;

use super::{Applier, ApplyOutbox, ApplyRegion};
use crate::import::{self, ImportDir, ImportedFile};
use crate::{Fatal, RegionError};

/// The files that an entry names.
pub(super) struct Import {
    files: Vec<ImportedFile>,
    /// Whether the region takes them. If not, they are of no use to anybody.
    taken: bool,
}

impl ApplyRegion {
    /// The files come in when all that stands before is written.
    pub(super) fn import(&mut self, files: Vec<ImportedFile>) -> Result<(), RegionError> {
        let checked = import::check(&self.region, &files);
        self.imports = Some(Import { files, taken: checked.is_ok() });
        checked
    }
}

impl Applier {
    /// Takes files in that lie in `folder`. Without it entries with files cannot be applied.
    pub fn with_imports(self, folder: ImportDir) -> Self {
        Self { folder: Some(folder), ..self }
    }

    /// Region `id` takes files in, with an entry of which nothing else is staged.
    pub(super) fn import(
        &mut self,
        id: RegionId,
        import: Import,
        out: &mut ApplyOutbox,
    ) -> Result<(), Fatal> {
        let Import { files, taken } = import;
        if taken {
            self.staged.push(id);
            self.write(out)?;
            self.engine.sync().map_err(|cause| Fatal::engine(&cause))?;
            let Some(folder) = &self.folder else {
                return Err(Fatal::files(id, &"this store has no folder for them"));
            };
            let taken = folder.take_in(&*self.engine, &files);
            let is_damage = taken.as_ref().is_err_and(|it| it.kind == EngineErrorKind::Corrupt);
            taken.map_err(|cause| Fatal::files(id, &cause).of_damage(is_damage))?;
            let newest = match folder.newest(&files) {
                Some(newest) => newest,
                None => import::newest_record(&*self.engine, &files)
                    .map_err(|cause| Fatal::engine(&cause))?,
            };
            let region = self.regions.get_mut(&id).expect("no entry has removed it");
            region.notice.newest_record = region.notice.newest_record.max(newest);
            region.notice.written_bytes += files.iter().map(|file| file.bytes).sum::<u64>();
            region.notice.written_keys += files.iter().map(|file| file.keys).sum::<u64>();
        }
        self.spent.extend(files);
        Ok(())
    }

    /// Removes the files that no entry needs any more, not even after a crash: the engine is synced
    /// behind those that took them in. One that stays for now is swept later.
    pub(super) fn remove_spent(&mut self) {
        let Some(folder) = &self.folder else { return self.spent.clear() };
        for file in self.spent.drain(..) {
            if let Err(error) = folder.remove(&file) {
                tracing::warn!(region = %file.region, %error, "a file that was taken in stays");
            }
        }
    }
}
