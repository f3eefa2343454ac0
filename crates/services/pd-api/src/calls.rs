//! The ways in which calls are answered: from memory, at once or when enough is known, and by
//! writing.

use base::TimeStamp;
use node::PlacementHost;
use node::pd::host::HostError;
use node::pd::status::status;
use placement::{Change, Placement, PlacementError, Scan, Scanned};
use proto::pdpb::RequestHeader;
use tonic::{Response, Status};

use crate::PdService;
use crate::answer::{Header, answer};

impl PdService {
    /// Answers from memory; `refused` makes the answer that holds nothing but a header.
    pub(crate) fn read<R>(
        &self,
        read: impl FnOnce(&Placement) -> Result<R, PlacementError>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        let result = self.host.read(read).map_err(HostError::from);
        answer(&self.host, result.and_then(|reply| Ok(reply?)), refused)
    }

    /// The same for what there is only once the cluster is founded.
    pub(crate) async fn read_founded<R>(
        &self,
        read: impl FnOnce(&Placement) -> Result<R, PlacementError>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        self.host.wait_until_founded().await;
        self.read(read, refused)
    }

    /// The same for what is known once the leaders of regions have reported: that they did is for
    /// `enough` to say.
    pub(crate) async fn read_reported<R>(
        &self,
        enough: impl Fn(&Placement) -> bool,
        read: impl FnOnce(&Placement) -> Result<R, PlacementError>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        self.host.wait_until_heard(enough).await;
        self.read(read, refused)
    }

    /// The same for a scan of regions, whose reply is made without the placement driver's lock.
    pub(crate) async fn scan<R: From<Scanned>>(
        &self,
        scan: Scan<'_>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        let (header, key) = scan.start();
        note_key(&self.host, header, key);
        self.host.wait_until_heard(|placement| placement.can_scan(&scan)).await;
        let found = self.host.read(|placement| placement.scan(&scan)).map_err(HostError::from);
        answer(&self.host, found.and_then(|found| Ok(found?.into())), refused)
    }

    /// The same for a call that changes memory.
    pub(crate) fn update<R>(
        &self,
        update: impl FnOnce(&mut Placement) -> Result<R, PlacementError>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        let result = self.host.update(update).map_err(HostError::from);
        answer(&self.host, result.and_then(|reply| Ok(reply?)), refused)
    }

    /// Answers once the plan's rows are applied.
    pub(crate) async fn write<R>(
        &self,
        plan: impl FnOnce(&Placement) -> Result<Change<R>, PlacementError>,
        refused: impl FnOnce(Header) -> R,
    ) -> Result<Response<R>, Status> {
        answer(&self.host, self.host.write(plan).await, refused)
    }

    /// A timestamp of this moment.
    pub(crate) async fn present(&self) -> Result<TimeStamp, Status> {
        self.host.timestamps(1).await.map_err(|error| status(&error))
    }
}

/// Tells the placement driver which kind of key a client looks for.
pub(crate) fn note_key(host: &PlacementHost, header: Option<&RequestHeader>, key: &[u8]) {
    // Without a placement driver the call itself fails.
    let _ = host.update(|placement| placement.asked_for_key(header, key, host.now()));
}
