//! The host's part in reading and writing etcd's keys.

use base::Term;
use placement::Placement;
use tokio::sync::watch;

use super::{HostError, NotPlacementLeader, PlacementHost};

impl PlacementHost {
    /// Is told whenever keys may have changed.
    pub(crate) fn keys_changed(&self) -> watch::Sender<()> {
        self.0.keys_changed.clone()
    }

    /// Answers from memory, and tells whose term it is.
    pub(crate) fn read_in_term<R>(
        &self,
        read: impl FnOnce(&Placement) -> R,
    ) -> Result<(Term, R), NotPlacementLeader> {
        let led = self.led();
        let led = led.as_ref().ok_or(NotPlacementLeader)?;
        Ok((led.term, read(&led.placement)))
    }

    /// Converts the global config left by an older version, if any, into keys. Global config calls
    /// wait for the conversion.
    pub async fn move_old_config(&self) -> Result<(), HostError> {
        self.wait_until_loaded().await;
        while self.read(Placement::has_old_config)? {
            self.write(|placement| Ok(placement.plan_config_move())).await?;
        }
        Ok(())
    }

    /// Makes sure that this node still leads in `term`.
    pub(crate) async fn confirm_term(&self, term: Term) -> Result<(), HostError> {
        if !self.has_lease_in(term) {
            self.confirm().await?;
        }
        let (now, ()) = self.read_in_term(|_| ())?;
        if now == term { Ok(()) } else { Err(NotPlacementLeader.into()) }
    }
}
