//! Encrypted disks: a node reads its keys at each start, and rotates them under all faults. The
//! checks of every seed then show a file that has lost its key, or was read with another key.

use std::io;
use std::path::Path;

use base::Prng;
use encryption::{MasterKey, Method};
use storage::disk::Disk;
use storage::encrypted::key_file;

use super::World;
use crate::cluster::plan::options::Options;
use crate::cluster::platform::Slot;
use crate::cluster::platform::machine::Machine;

/// Earlier seeds stay as they were: scenarios and the hunts of mutations name them.
const FIRST_DRAWN_SEED: u64 = 400;

/// A running node rotates its key at one look at its disk in so many.
const LOOKS_PER_ROTATION: u64 = 10;

const FOLDER: &str = "keys";

/// The random numbers for the keys of a seed, if its disks are encrypted.
pub(crate) fn draw(seed: u64, options: &Options) -> Option<Prng> {
    let mut prng = Prng::new(seed ^ u64::from_be_bytes(*b"key file"));
    let drawn = prng.one_in(3) && seed >= FIRST_DRAWN_SEED;
    options.encryption.unwrap_or(drawn).then_some(prng)
}

fn master() -> MasterKey {
    MasterKey { secret: [7; 32], wrapped: Vec::new() }
}

impl World {
    /// A starting process has only the keys that the disk has kept, and may get other settings.
    pub(crate) fn read_keys(&mut self, slot: Slot) -> io::Result<()> {
        let Some(prng) = &mut self.key_prng else { return Ok(()) };
        let Machine { disk, keys, .. } = &self.nodes[slot].machine;
        let folder = Path::new(FOLDER);
        disk.create_dir(folder)?;
        let file = key_file::read(disk, folder).expect("no key file is damaged by a crash");
        let list = file.map(|file| file.open(&master()).expect("the master key stays"));
        key_file::adopt(disk, folder, list.unwrap_or_default(), keys)?;
        if keys.count() == 0 || prng.one_in(3) {
            self.rotate_key(slot);
        }
        Ok(())
    }

    /// A look at the disk of a running node.
    pub(crate) fn look_at_key(&mut self, slot: Slot) {
        if self.key_prng.as_mut().is_some_and(|prng| prng.one_in(LOOKS_PER_ROTATION)) {
            self.rotate_key(slot);
        }
    }

    /// The method is drawn, so plain and encrypted files alternate. A node goes on after a
    /// rotation that failed.
    fn rotate_key(&mut self, slot: Slot) {
        let prng = self.key_prng.as_mut().expect("the seed has keys");
        let method = Method::ALL[prng.below(Method::ALL.len() as u64) as usize];
        let Machine { disk, keys, .. } = &self.nodes[slot].machine;
        let list = keys.rotated(method, 0);
        let outcome = key_file::replace(disk, Path::new(FOLDER), (list, &master()), keys);
        self.trace.line(self.now(), Some(slot), None, "key", || format!("{method:?} {outcome:?}"));
    }
}
