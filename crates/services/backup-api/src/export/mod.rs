//! The service `backup.Backup`: each store writes the regions that it leads into files, which the
//! client lists. BR and `BACKUP` of SQL use the service.
//!
//! ```text
//!   Backup, to every store ──▶ order: what the request asks for                           order
//!                              pieces: regions led here, cut to the ranges asked for      pieces
//!                                │ a few at a time
//!                                ▼
//!                              newest changes up to a timestamp ──▶ tables in memory      tables
//!                                │ at the pace asked for
//!                                └──▶ files in the storage, and an answer with their keys
//! ```
//!
//! The client puts the answers together, and asks all stores again for what is missing. So regions
//! that are led elsewhere are left out, and a region that moves meanwhile comes with the next
//! round. The calls for snapshots of disks answer UNIMPLEMENTED.

mod order;
mod pieces;
mod tables;

use std::sync::Arc;

use backup::rate_limit::RateLimiter;
use base::KeyRange;
use futures_util::{StreamExt, stream};
use node::PlacementLink;
use proto::backup as wire;
use proto::backup::backup_server::Backup;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use txn::TxnError;
use txn::raw::Pass;

use self::order::Order;
use self::pieces::{Form, Piece};
use self::tables::Tables;
use crate::regions::{Backups, address};

/// Pieces at a time.
const AT_ONCE: usize = 2;

/// Answers that wait for a client that reads slowly.
const ANSWERS_MAX: usize = 16;

type Answer = wire::BackupResponse;
type Answers = mpsc::Sender<Result<Answer, Status>>;

/// The service. Cheap to clone.
#[derive(Clone)]
pub struct ExportService {
    pub(crate) regions: Backups,
    pub(crate) link: PlacementLink,
}

#[tonic::async_trait]
impl Backup for ExportService {
    async fn backup(
        &self,
        request: Request<wire::BackupRequest>,
    ) -> Result<Response<BoxStream<Answer>>, Status> {
        let order = match Order::of(request.into_inner(), &self.link).await? {
            Ok(order) => Arc::new(order),
            Err(why) => return Ok(Response::new(Box::pin(stream::iter([Ok(failed(text(why)))])))),
        };
        let (send, receive) = mpsc::channel(ANSWERS_MAX);
        let service = self.clone();
        self.regions.store().runtime().spawn(async move {
            tokio::select! {
                biased;
                () = send.closed() => {}
                () = service.fill(&order, &send) => {}
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receive))))
    }
}

impl ExportService {
    /// Answers for each piece.
    async fn fill(&self, order: &Arc<Order>, answers: &Answers) {
        let store = self.regions.store();
        let views = store.views().all();
        let here = views.iter().filter(|view| order.context.replica_read || view.is_leader());
        let regions: Vec<_> = here.map(|view| view.region.clone()).collect();
        let pace = &RateLimiter::new(order.bytes_a_second, store.runtime());
        let pieces = stream::iter(pieces::cut(&regions, &order.ranges, order.form));
        let write = |piece| async move {
            if let Err(error) = self.write(order, piece, pace, answers).await {
                // A client that has gone ends the whole task.
                let _ = answers.send(Ok(failed(error))).await;
            }
        };
        pieces.for_each_concurrent(AT_ONCE, write).await;
    }

    /// Writes the files of a piece, and answers for each pair of files.
    async fn write(
        &self,
        order: &Arc<Order>,
        mut piece: Piece,
        pace: &RateLimiter,
        answers: &Answers,
    ) -> Result<(), wire::Error> {
        let store = self.regions.store();
        loop {
            let tables = self.read(order, &piece).await?;
            let (next, stem) = (tables.next(), tables::stem(store, &piece));
            let start = piece.plain.start.clone();
            let range = KeyRange::new(start, next.clone().unwrap_or(piece.plain.end.clone()));
            let finished = store.runtime().block(move || tables.finish(&stem, &range)).await;
            let (answer, files) = finished
                .ok_or("the request was not finished".to_owned())
                .flatten()
                .map_err(text)?;
            for (file, bytes) in answer.files.iter().zip(files) {
                pace.spend(file.size).await;
                let storage = order.storage.as_ref().expect("without a storage no file is made");
                let written = storage.put(&file.name, vec![bytes]).await;
                written.map_err(|why| text(format!("{}: {why}", file.name)))?;
            }
            let _ = answers.send(Ok(answer)).await;
            let Some(next) = next else { return Ok(()) };
            piece.plain.start = next;
            piece.range = order.form.encode(&piece.plain).intersect(&piece.region.range);
        }
    }

    /// Reads a piece from its start until the tables are full.
    async fn read(&self, order: &Arc<Order>, piece: &Piece) -> Result<Tables, wire::Error> {
        let context = address(&order.context, &piece.region, self.regions.store());
        let mut tables = Tables::new(order.clone());
        let (range, since, cf) = (piece.range.clone(), order.since, order.cf);
        if order.form != Form::Txn {
            let read = self.regions.read_raw(&context, move |view| {
                let add = |key: &[u8], value: &[u8], expiry_s| tables.add_raw(key, value, expiry_s);
                view.for_each_row(cf, &range, Pass::Uncached, add).map(|()| tables)
            });
            return read.await;
        }
        let read =
            self.regions.read_txn(&context, &piece.range, order.until, move |reader, read| {
                let add =
                    |change| tables.add_change(&change).then_some(()).ok_or(TxnError::Interrupted);
                match reader.for_each_change(&range, since, read, add) {
                    Err(error) if tables.next().is_none() => Err(error),
                    _ => Ok(tables),
                }
            });
        read.await
    }
}

fn text(msg: String) -> wire::Error {
    wire::Error { msg, detail: None }
}

fn failed(error: wire::Error) -> Answer {
    Answer { error: Some(error), ..Answer::default() }
}
