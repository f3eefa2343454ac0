//! The service `backup.Backup`: each store writes the regions that it leads into files, which the
//! client lists. BR and `BACKUP` of SQL use it.
//!
//! ```text
//!   Backup, to every store ──▶ pieces: regions led here, cut to the ranges asked for      pieces
//!                                │ a few at a time
//!                                ▼
//!                              newest changes up to a timestamp ──▶ files in the storage   tables
//!                                │
//!                                └──▶ an answer for each piece: its keys and files, or an error
//! ```
//!
//! The client puts the answers together, and asks all stores again for what is missing. So regions
//! that are led elsewhere are left out, and one that moves meanwhile comes with the next round. The
//! calls for snapshots of disks answer UNIMPLEMENTED.

mod pieces;
mod tables;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::{KeyRange, TimeStamp};
use futures_util::{StreamExt, stream};
use proto::backup as wire;
use proto::backup::backup_server::{Backup, BackupServer};
use proto::kvrpcpb::{CommandPri, Context};
use service::backup::{Backups, address};
use service::external::{Objects, Storage};
use service::txn::TxnService;
use storage::engine::Cf;
use tokio::sync::mpsc;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use txn::{ApiVersion, TxnError};

use self::pieces::{Form, Piece};
use self::tables::Tables;
use super::REQUEST_BYTES_MAX;
use crate::placement_link::PlacementLink;

/// Pieces at a time.
const AT_ONCE: usize = 2;

/// Files for a bucket are about as large: each is sent as a whole.
const OBJECT_BYTES: u64 = 64 << 20;

/// Answers that wait for a client that reads slowly.
const ANSWERS_MAX: usize = 16;

type Answer = wire::BackupResponse;

/// The service. Cheap to clone.
#[derive(Clone)]
pub(super) struct BackupService {
    backups: Backups,
    link: PlacementLink,
}

/// The service for a server.
pub(super) fn server(txn: &TxnService, link: &PlacementLink) -> BackupServer<BackupService> {
    // A request may name the ranges of very many tables.
    BackupServer::new(BackupService { backups: Backups::new(txn), link: link.clone() })
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// A client's backup request to the store.
struct Order {
    storage: Storage,
    /// The context of every read.
    context: Context,
    /// The timestamp after which changes count; 0: every key with a value.
    since: TimeStamp,
    until: TimeStamp,
    form: Form,
    /// As the client has them, in ascending order.
    ranges: Vec<KeyRange>,
    /// Also where this store does not lead.
    any_replica: bool,
    bytes_a_second: u64,
}

#[tonic::async_trait]
impl Backup for BackupService {
    async fn backup(
        &self,
        request: Request<wire::BackupRequest>,
    ) -> Result<Response<BoxStream<Answer>>, Status> {
        let request = request.into_inner();
        let (send, receive) = mpsc::channel(ANSWERS_MAX);
        match self.order(request)? {
            Ok(order) => {
                let service = self.clone();
                tokio::spawn(async move { service.fill(order, &send).await });
            }
            Err(why) => {
                // The new channel has room, and the client reads.
                let _ = send.send(Ok(failed(why))).await;
            }
        }
        let answers = stream::unfold(receive, |mut receive| async move {
            receive.recv().await.map(|answer| (answer, receive))
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

impl BackupService {
    /// The order, or why there is none: a text that the client shows.
    fn order(&self, request: wire::BackupRequest) -> Result<Result<Order, String>, Status> {
        let api = self.backups.store().api_version();
        if request.is_raw_kv && !["", Cf::Default.name()].contains(&&request.cf[..]) {
            return Err(Status::unknown(format!("invalid column family {:?}", request.cf)));
        }
        let bucket = |bucket: &_| self.link.network().bucket(bucket);
        let storage = match Storage::open(request.storage_backend.as_ref(), &bucket) {
            Ok(storage) => storage,
            Err(why) => return Ok(Err(why)),
        };
        if request.cipher_info.is_some_and(|cipher| cipher.cipher_type > 1) {
            return Ok(Err("stores write backups without encryption only".to_owned()));
        }
        let wanted = request.dst_api_version;
        if request.is_raw_kv && wanted != i32::from(api.number()) {
            let text =
                format!("invalid backup version: {wanted}, and the store has {}", api.name());
            return Ok(Err(text));
        }
        let mut ranges: Vec<_> = request
            .sub_ranges
            .into_iter()
            .map(|range| KeyRange::new(range.start_key, range.end_key))
            .collect();
        if ranges.is_empty() {
            ranges.push(KeyRange::new(request.start_key, request.end_key));
        }
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        let form = match (request.is_raw_kv, api) {
            (false, _) => Form::Txn,
            (true, ApiVersion::V2) => Form::EncodedRaw,
            (true, _) => Form::Raw,
        };
        // Backup reads have low priority and do not evict other reads' data from the cache.
        let context = Context {
            not_fill_cache: true,
            priority: CommandPri::Low.into(),
            replica_read: request.replica_read,
            ..request.context.unwrap_or_default()
        };
        let since = TimeStamp(request.start_version);
        let until = TimeStamp(request.end_version);
        let any_replica = request.replica_read;
        let bytes_a_second = request.rate_limit;
        Ok(Ok(Order { storage, context, since, until, form, ranges, any_replica, bytes_a_second }))
    }

    /// Answers for each piece, until the client goes away.
    async fn fill(&self, order: Order, answers: &mpsc::Sender<Result<Answer, Status>>) {
        let views = self.backups.store().views().all();
        let here = views.iter().filter(|view| order.any_replica || view.is_leader());
        let regions: Vec<_> = here.map(|view| view.region.clone()).collect();
        let order = Arc::new(order);
        let pieces = pieces::cut(&regions, &order.ranges, order.form);
        let found = pieces.into_iter().map(|piece| {
            let service = self.clone();
            let order = order.clone();
            async move { service.write(order, piece).await }
        });
        let mut found = stream::iter(found).buffer_unordered(AT_ONCE);
        while let Some(of_piece) = found.next().await {
            for answer in of_piece {
                let bytes: u64 = answer.files.iter().map(|file| file.size).sum();
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
                if order.bytes_a_second > 0 {
                    let seconds = bytes as f64 / order.bytes_a_second as f64;
                    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
                }
            }
        }
    }

    /// Writes the files of a piece to where they belong: into a bucket by way of a folder here.
    async fn write(&self, order: Arc<Order>, piece: Piece) -> Vec<Answer> {
        let Storage::Bucket(bucket) = &order.storage else {
            return self.write_files(&order, &order.storage, piece).await;
        };
        let folder = match self.backups.new_folder() {
            Ok(folder) => folder,
            Err(error) => return vec![failed(format!("the store's own disk: {error}"))],
        };
        let here = Storage::Folder(folder.clone());
        let mut answers = self.write_files(&order, &here, piece).await;
        for answer in &mut answers {
            if let Err(why) = send(&**bucket, &folder, &answer.files).await {
                *answer = failed(why);
            }
        }
        if let Err(error) = std::fs::remove_dir_all(&folder) {
            tracing::warn!(%error, path = %folder.display(), "a part of a backup stays");
        }
        answers
    }

    /// Writes the files of a piece into a storage that has folders.
    async fn write_files(&self, order: &Order, storage: &Storage, piece: Piece) -> Vec<Answer> {
        let store = self.backups.store();
        let context = address(&order.context, &piece.region, store);
        let mut tables = Tables::new(store, storage, &piece, (order.since, order.until));
        if matches!(order.storage, Storage::Bucket(_)) {
            tables.cut_at(OBJECT_BYTES);
        }
        let range = piece.range.clone();
        let until = order.until;
        let since = order.since;
        let written = match order.form {
            Form::Txn => {
                let bounds = range.clone();
                let read = self.backups.read_txn(&context, &range, until, move |reader, read| {
                    let written = reader.for_each_change(&bounds, since, read, |change| {
                        tables.add_change(&change).map_err(TxnError::from)
                    });
                    written.map(|()| tables)
                });
                read.await
            }
            Form::Raw | Form::EncodedRaw => {
                let read = self.backups.read_raw(&context, move |view| {
                    let mut outcome = Ok(());
                    view.for_each_row(
                        Cf::Default,
                        &range,
                        txn::raw::Pass::Uncached,
                        |key, value, expiry_s| {
                            outcome = tables.add_raw(view.api, key, value, expiry_s);
                            outcome.is_ok()
                        },
                    )?;
                    outcome?;
                    Ok(tables)
                });
                read.await
            }
        };
        let finished = match written {
            Ok(tables) => tokio::task::spawn_blocking(move || tables.finish()).await,
            Err(error) => return vec![Answer { error: Some(error), ..Answer::default() }],
        };
        let lost = |_| Err("the request was not finished".to_owned());
        finished.unwrap_or_else(lost).unwrap_or_else(|why| vec![failed(why)])
    }
}

fn failed(msg: String) -> Answer {
    let error = Some(wire::Error { msg, detail: None });
    Answer { error, ..Answer::default() }
}

/// Sends files of a folder to a bucket, one by one: each is in memory meanwhile.
async fn send(bucket: &dyn Objects, folder: &Path, files: &[wire::File]) -> Result<(), String> {
    for file in files {
        let path = folder.join(&file.name);
        let read = tokio::task::spawn_blocking(move || std::fs::read(path)).await;
        let bytes = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        bucket.write(file.name.clone(), bytes.into()).await?;
    }
    Ok(())
}
