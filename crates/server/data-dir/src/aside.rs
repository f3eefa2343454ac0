//! Moves the data of a damaged store into a subdirectory: the data directory itself may be a mount
//! point.
//!
//! ```text
//!   mkdir damaged-4.part ─ move engine, log, snap ─ copy PONTOON, KEYS ─ rename to damaged-4
//! ```
//!
//! The first step decides. Every start finishes the other steps before it opens the engine. The
//! state is in names alone, so no damaged file can misstate it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::StoreId;
use config::data_files::{ENGINE, LOG, SNAPSHOTS};
use storage::encrypted::key_file;

use crate::MARKER;

const PREFIX: &str = "damaged-";
const UNFINISHED: &str = "part";
const MOVED: [&str; 3] = [ENGINE, LOG, SNAPSHOTS];

/// Each step may be repeated.
#[derive(Clone, Copy)]
enum Step {
    Move(&'static str),
    Copy(&'static str),
    Rename,
}

const STEPS: [Step; 6] = [
    Step::Move(ENGINE),
    Step::Move(LOG),
    Step::Move(SNAPSHOTS),
    Step::Copy(MARKER),
    Step::Copy(key_file::NAME),
    Step::Rename,
];

fn place(folder: &Path, store: StoreId) -> PathBuf {
    folder.join(format!("{PREFIX}{store}"))
}

/// Whether the data of this store have been set aside.
pub fn is_done(folder: &Path, store: StoreId) -> bool {
    base::may_wait();
    place(folder, store).exists()
}

/// Whether the data of this store are, or will be, set aside.
pub fn is_begun(folder: &Path, store: StoreId) -> bool {
    base::may_wait();
    place(folder, store).with_extension(UNFINISHED).exists() || is_done(folder, store)
}

/// The subdirectories with data that were set aside, finished or not.
pub fn places(folder: &Path) -> io::Result<Vec<PathBuf>> {
    base::may_wait();
    let is_place = |path: &PathBuf| {
        let stem = path.file_stem().and_then(|stem| stem.to_str()?.strip_prefix(PREFIX));
        stem.is_some_and(|store| store.parse::<u64>().is_ok()) && path.is_dir()
    };
    let paths: io::Result<Vec<_>> = fs::read_dir(folder)?.map(|it| Ok(it?.path())).collect();
    Ok(paths?.into_iter().filter(is_place).collect())
}

/// A subdirectory that a rename would not move, because it is a link or a mount point.
pub fn immovable(folder: &Path) -> Option<PathBuf> {
    base::may_wait();
    let device = fs::metadata(folder).ok()?.dev();
    let is_elsewhere = |it: fs::Metadata| it.is_symlink() || it.dev() != device;
    let mut paths = MOVED.iter().map(|name| folder.join(name));
    paths.find(|path| fs::symlink_metadata(path).is_ok_and(is_elsewhere))
}

/// Decides that the store's data go aside. The next start moves them.
pub fn begin(folder: &Path, store: StoreId) -> io::Result<()> {
    base::may_wait();
    fs::create_dir_all(place(folder, store).with_extension(UNFINISHED))?;
    sync(folder)
}

/// Finishes what [`begin`] has decided, if anything. The caller holds the directory's lock.
pub(crate) fn finish(folder: &Path) -> io::Result<()> {
    let is_unfinished = |path: &PathBuf| path.extension().is_some_and(|it| it == UNFINISHED);
    for part in places(folder)?.into_iter().filter(is_unfinished) {
        STEPS.iter().try_for_each(|step| take(*step, folder, &part))?;
        tracing::warn!(
            directory = %part.with_extension("").display(),
            "the damaged data are set aside: delete that directory once the cluster is healthy"
        );
    }
    Ok(())
}

fn take(step: Step, folder: &Path, part: &Path) -> io::Result<()> {
    base::may_wait();
    let unless_absent = |result: io::Result<()>| match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    };
    match step {
        Step::Move(name) => unless_absent(fs::rename(folder.join(name), part.join(name))),
        Step::Copy(name) => {
            let copy = part.join(name);
            unless_absent(fs::copy(folder.join(name), &copy).and_then(|_| sync(&copy)))
        }
        Step::Rename => {
            sync(part)?;
            sync(folder)?;
            fs::rename(part, part.with_extension(""))?;
            sync(folder)
        }
    }
}

fn sync(path: &Path) -> io::Result<()> {
    base::may_wait();
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_finishes_the_move_after_a_crash_at_any_step() {
        for taken in 0..=STEPS.len() {
            let root = tempfile::tempdir().unwrap();
            let (folder, store) = (root.path(), StoreId(4));
            let files = ["engine/CURRENT", "log/1", "snap/2", MARKER, key_file::NAME];
            MOVED.iter().for_each(|name| fs::create_dir(folder.join(name)).unwrap());
            files.iter().for_each(|name| fs::write(folder.join(name), name).unwrap());
            begin(folder, store).unwrap();
            let part = folder.join("damaged-4.part");
            fs::write(part.join(key_file::NAME), "a torn copy").unwrap();
            STEPS[..taken].iter().for_each(|step| take(*step, folder, &part).unwrap());
            assert_eq!(places(folder).unwrap().len(), 1, "after {taken} steps");

            finish(folder).unwrap();
            assert!(MOVED.iter().all(|name| !folder.join(name).exists()));
            fs::create_dir(folder.join(ENGINE)).unwrap();
            finish(folder).unwrap();
            assert!(folder.join(ENGINE).exists(), "the new store's engine stays");
            assert!(is_done(folder, store) && folder.join(key_file::NAME).exists());
            assert_eq!(places(folder).unwrap(), [place(folder, store)]);
            for name in files {
                assert_eq!(fs::read_to_string(place(folder, store).join(name)).unwrap(), name);
            }
        }
    }

    #[test]
    fn a_linked_subdirectory_cannot_be_moved() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join(ENGINE)).unwrap();
        assert_eq!(immovable(root.path()), None);
        std::os::unix::fs::symlink(ENGINE, root.path().join(LOG)).unwrap();
        assert_eq!(immovable(root.path()), Some(root.path().join(LOG)));
    }
}
