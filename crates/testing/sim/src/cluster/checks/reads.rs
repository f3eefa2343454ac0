//! A reader looks at its replica before and after the read. The two looks guarantee that the data
//! was not removed in between.
//!
//! Skipping the second look is usually harmless: the data read is at least as new as when the
//! reader was admitted. A reader misses data only if existing keys are removed or replaced
//! meanwhile. So the guarantee is checked directly.

use base::Instant;
use store::{Job, ReadPermit, RegionError, RegionView};

use crate::cluster::nodes::Core;

/// The permit of a reader, and the state of the store when the permit was given.
#[derive(Clone, Debug)]
pub(crate) struct FirstLook {
    permit: ReadPermit,
    /// How often keys were cleared on this store before.
    cleared: usize,
}

impl FirstLook {
    pub(crate) fn view(&self) -> &RegionView {
        self.permit.view()
    }
}

impl Core {
    /// The first look is done.
    pub(crate) fn first_look(&self, permit: ReadPermit) -> FirstLook {
        FirstLook { permit, cleared: self.cleared.len() }
    }

    /// The second look.
    pub(crate) fn look_again(&self, first: &FirstLook, now: Instant) -> Result<(), RegionError> {
        self.views.recheck(&first.permit, now)?;
        let range = &first.view().region.range;
        let lost = self.cleared[first.cleared..].iter().find(|cleared| cleared.overlaps(range));
        assert!(
            lost.is_none(),
            "who is let in twice has read whole data: {:?} lost {lost:?}",
            first.view()
        );
        Ok(())
    }

    /// The job begins: it may clear keys.
    pub(crate) fn clears(&mut self, job: &Job) {
        match job {
            Job::DestroyData(destroy) if !destroy.region.is_system() => {
                self.cleared.push(destroy.range.clone());
            }
            Job::InstallSnapshot(install) if !install.region.id.is_system() => {
                self.cleared.push(install.region.range.clone());
                self.cleared.extend(install.old_range.clone());
            }
            _ => {}
        }
    }
}
